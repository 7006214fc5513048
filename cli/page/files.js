// The file browser. The address after "#" is the path, percent-encoded.

import { fill, get, h, link, size } from "./common.js";

let down = [];
let redraw = () => {};

/** Marks the replicas on these nodes as unreachable. */
export function markDown(nodes) {
  if (`${nodes}` === `${down}`) return;
  down = nodes;
  redraw();
}

const tag = (id, text) => h(down.includes(Number(id)) ? "span.tag.down" : "span.tag", text);
const date = (seconds) => new Date(seconds * 1000).toLocaleString(undefined, { dateStyle: "medium", timeStyle: "short" });
/** Decodes a name. Unlike decodeURIComponent, this takes bytes that are no UTF-8. */
const decoded = (part) => new URLSearchParams(`name=${part}`).get("name");

function replicas({ on, everywhere, unseen }) {
  const nodes = Object.keys(on).map((id) => tag(id, id));
  return [nodes.length ? nodes : everywhere && h("span.tag", "all"), unseen && "…"];
}

function folder(path, { entries, after }) {
  if (!entries.length) return h("p.quiet", "This folder is empty.");
  const row = (entry) => h(
    "tr",
    h("td", link(`${path}/${entry.link}`, entry.name + (entry.folder ? "/" : ""))),
    h("td", !entry.folder && size(entry.size)),
    h("td.quiet", date(entry.changed)),
    h("td", replicas(entry)),
  );
  entries.sort((one, other) => other.folder - one.folder || one.name.localeCompare(other.name));
  const head = h("tr", ["Name", "Size", "Changed", "On nodes"].map((title) => h("th", title)));
  const more = after && Object.assign(h("button", "Show more"), { onclick: () => browse(after, entries) });
  return [h("table", head, entries.map(row)), more];
}

function details({ file, users }) {
  const places = [
    ...Object.entries(file.on).map(([id, bytes]) => h("p", tag(id, `node ${id}`), size(bytes))),
    file.everywhere && h("p", h("span.tag", "all nodes"), size(file.everywhere)),
    file.unseen && h("p.quiet", `${size(file.unseen)} were not looked at; baton where shows all.`),
  ].filter(Boolean);
  return [
    h("p.quiet", `${file.kind} of ${size(file.size)} · changed ${date(file.changed)} · inode ${file.inode}`),
    places.length && [h("h2", "Replicas"), ...places],
    h("h2", "In use"),
    users.length ? users.map((line) => h("p", line)) : h("p.quiet", "Nobody has it open or locked."),
  ];
}

/** Shows the object that the address names. The arguments continue a long listing. */
export async function browse(after = 0, before = []) {
  const asked = location.hash;
  const parts = asked.slice(1).split("/").filter(Boolean);
  const upTo = (end) => ["", ...parts.slice(0, end)].join("/");
  const answer = await get(`files/${parts.join("/")}?after=${after}`).catch((error) => error);
  if (asked !== location.hash) return;
  answer.entries &&= answer.entries.concat(before);
  redraw = () => {
    const crumbs = h("nav", link("/", "root"), parts.map((part, at) => [" / ", link(upTo(at + 1), decoded(part))]));
    if (answer.status === 401) fill("files", h("p.quiet", "Only operators see the names of files. Open the link that ", h("code", "baton page"), " prints."));
    else if (answer instanceof Error) fill("files", crumbs, h("p.state.down", answer.message));
    else fill("files", crumbs, answer.file ? details(answer) : folder(upTo(), answer));
  };
  redraw();
}
