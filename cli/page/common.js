// Requests, elements and units. Text from the cluster only ever becomes a text node, never HTML.

/** Moves the key of a login link out of the address bar. A cookie would also go to the other ports of this host. */
export function logIn() {
  if (!location.hash.startsWith("#key=")) return;
  sessionStorage.key = location.hash.slice("#key=".length);
  history.replaceState(null, "", location.pathname);
}

export async function get(path) {
  const headers = sessionStorage.key ? { authorization: `Bearer ${sessionStorage.key}` } : {};
  const response = await fetch(`api/${path}`, { headers, signal: AbortSignal.timeout(10_000) });
  if (!response.ok) throw Object.assign(new Error(await response.text()), { status: response.status });
  return response.json();
}

/** Makes an element from "tag.class.class" and its children. Children that are false or empty are left out. */
export function h(selector, ...children) {
  const [tag, ...classes] = selector.split(".");
  const element = document.createElement(tag || "div");
  element.classList.add(...classes);
  element.append(...children.flat(2).filter(Boolean));
  return element;
}

/** Fills a part of the page. An unchanged part is left alone, and keeps its focus and selection. */
export function fill(id, ...children) {
  const [part, fresh] = [document.getElementById(id), h("", ...children)];
  if (part.innerHTML !== fresh.innerHTML) part.replaceChildren(...fresh.childNodes);
}

export const link = (path, text) => Object.assign(h("a", text), { href: `#${path}` });
export const count = (number) => number.toLocaleString("en");

export function size(bytes) {
  const power = Math.floor(Math.log2(Math.max(bytes, 1)) / 10);
  const value = bytes / 1024 ** power;
  return `${value.toFixed(power && value < 100 ? 1 : 0)} ${["B", "KiB", "MiB", "GiB", "TiB", "PiB", "EiB"][power]}`;
}

export function age(seconds) {
  if (seconds < 1) return "< 1 s";
  if (seconds < 120) return `${Math.round(seconds)} s`;
  return seconds < 7200 ? `${Math.round(seconds / 60)} min` : `${Math.round(seconds / 3600)} h`;
}
