// Draws the overview every two seconds, while the page is visible.

import { age, count, fill, get, h, link, logIn, size } from "./common.js";
import { browse, markDown } from "./files.js";

const speed = (bytes) => `${size(bytes)}/s`;
const orElse = (rows, text) => (rows.length ? rows : h("p.quiet", text));
const load = (busy) => h("small", busy ? [`${count(busy.operations)} ops/s`, busy.written && ` · ${speed(busy.written)}`] : "idle");
const file = ({ path, inode }) => (path ? link(path.split("/").map(encodeURIComponent).join("/"), path) : h("span", `inode ${inode}`));

function drawHealth(state, sentence, problems) {
  document.title = `Baton: ${sentence}`;
  document.getElementById("health").className = state;
  fill("health", h("h1", h("span.dot"), sentence), problems.map((line) => h("p", line)));
}

function svg(tag, attributes, ...children) {
  const element = document.createElementNS("http://www.w3.org/2000/svg", tag);
  for (const [name, value] of Object.entries(attributes)) element.setAttribute(name, value);
  element.append(...children);
  return element;
}

function card(title, values, unit, note = values.some(Boolean) ? `peak ${unit(Math.max(...values))}` : "idle") {
  // A narrow chart has room for 100 points, so each is the peak of a few seconds.
  const step = Math.ceil(values.length / 100);
  const peaks = values.flatMap((_, at) => (at % step ? [] : Math.max(...values.slice(at, at + step))));
  const [most, last] = [Math.max(1, ...peaks), Math.max(1, peaks.length - 1)];
  const points = peaks.map((value, at) => `${at},${(100 - (100 * value) / most).toFixed(1)}`).join(" ");
  const frame = { viewBox: `0 0 ${last} 100`, preserveAspectRatio: "none", "aria-hidden": true };
  const chart = svg("svg", frame, svg("polygon", { points: `0,100 ${points} ${last},100` }), svg("polyline", { points }));
  const axis = h(".row", h("small", `${age(values.length)} ago`), h("small", "now"));
  return h("section", h("h2", title), h("b", unit(values.at(-1) ?? 0)), h("small", note), chart, axis);
}

function drawRates({ series, room }) {
  fill(
    "rates",
    card("File data", series.allocated, size, `room for ${size(room)} more`),
    card("Read", series.read, speed),
    card("Written", series.written, speed),
    card("Operations", series.operations, (number) => `${count(number)}/s`),
    card("Latency of changes, p99", series.p99_us, (us) => (us ? `${(us / 1000).toFixed(1)} ms` : "–")),
  );
}

/** Draws the tree along which tokens travel. Nodes outside the tree follow it. */
function drawNodes({ status, mounts }) {
  const mount = ({ client, session }) => h(".row", h("span", client), load(mounts.find((busy) => busy.session === session)));
  const mountsOf = (id) => status.mounts.filter(({ node }) => node === id).map(mount);
  const branch = (node) => {
    const problem = (!node.reachable && "unreachable") || (node.leaves && "being removed") || ((node.away || node.lag) && "catching up");
    const state = node.reachable ? (problem ? "degraded" : "well") : "down";
    const tags = [node.role !== "voter" && node.role, node.region].map((tag) => tag && h("span.tag", tag));
    const name = h("span", h(`span.dot.${state}`), h("b", `node ${node.id}`), tags, problem && h(`span.tag.${state}`, problem));
    const hasDisk = node.reachable && node.disk_total;
    const used = hasDisk && Object.assign(h("meter"), { value: (1 - node.disk_free / node.disk_total).toFixed(2), high: 0.9, title: "disk" });
    const facts = h(".row", h("small", node.address), h("small", hasDisk && `${size(node.disk_free)} free`));
    const below = status.nodes.filter(({ parent }) => parent === node.id);
    return h("li", h(".row", name, h("span", used)), h(".details", facts, mountsOf(node.id)), below.length && h("ul", below.map(branch)));
  };
  const roots = status.nodes.filter(({ parent }) => !status.nodes.some(({ id }) => id === parent));
  fill(
    "nodes",
    h("ul", roots.sort((one, other) => other.in_tree - one.in_tree).map(branch)),
    mountsOf(0).length && [h("h2", "Mounts without a node"), mountsOf(0)],
    !status.mounts.length && h("p.quiet", "Nothing is mounted yet: ", h("code", `baton mount ${status.nodes[0].address} DIR`)),
  );
}

function wait(row) {
  const party = (role, name) => h("p", h("span.quiet", role), name);
  return h(".wait", h(".row", file(row), h("b.state.degraded", age(row.ms / 1000))), party("wanted by ", row.waiter), party("held by ", row.holder));
}

function draw(overview) {
  const { status, health, sentence, waits, files } = overview;
  fill("about", `cluster ${status.cluster?.slice(0, 8) ?? "not formed yet"} · version ${status.version}`);
  drawHealth(health, sentence, status.health);
  drawRates(overview);
  drawNodes(overview);
  fill("waits", orElse(waits.map(wait), health === "down" ? "Every change waits for a leader." : "Nobody waits for anybody."));
  fill("busy", orElse(files.slice(0, 5).map((busy) => h(".row", file(busy), load(busy))), "No file was used in the last second."));
  markDown(status.nodes.filter((node) => !node.reachable).map((node) => node.id));
}

async function refresh() {
  if (!document.hidden) {
    const error = await get("overview").then(draw).catch((error) => error);
    if (error) drawHealth("down", "This node does not answer.", ["The figures below are old. Try the page of another node.", error.message]);
    document.querySelector("main").classList.toggle("stale", Boolean(error));
  }
  setTimeout(refresh, 2000);
}

addEventListener("hashchange", async () => {
  logIn();
  await browse();
  if (location.hash) document.getElementById("browser").scrollIntoView({ block: "nearest" });
});
logIn();
refresh();
browse();
