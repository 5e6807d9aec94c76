// Builds elements. Strings only ever become text nodes, so no response can inject markup.

// Characters that are invisible, or that reverse the text around them.
const CONTROLS = /[\x00-\x08\x0b-\x1f\x7f-\x9f\u202a-\u202e\u2066-\u2069]/g;

// The errors whose hints name the options of a command, which the dashboard does not have.
const ABOUT_OPTIONS = ["usage", "needs_force"];

function escapeControls(text) {
  return text.replace(CONTROLS, (letter) => `\\u{${letter.codePointAt(0).toString(16)}}`);
}

// Replaces the children of an element. Lists are flattened, and empty values are left out.
export function fill(parent, ...children) {
  const present = children.flat(Infinity).filter(Boolean);
  parent.replaceChildren(...present.map((child) => (typeof child === "string" ? escapeControls(child) : child)));
  return parent;
}

// Creates an element from a name such as "p.note".
export function element(name, ...children) {
  const [tag, ...classes] = name.split(".");
  const created = document.createElement(tag);
  created.classList.add(...classes);
  return fill(created, children);
}

export function button(label, onClick) {
  const created = element("button", label);
  created.type = "button";
  created.addEventListener("click", onClick);
  return created;
}

export function table(headings, rows) {
  const head = element("tr", headings.map((heading) => element("th", heading)));
  return element("table", head, rows.map((cells) => element("tr", cells.map((cell) => element("td", cell)))));
}

export function note(text) {
  return element("p.note", text);
}

export function warning(text) {
  return element("p.message.warning", text);
}

export function problem(error) {
  const hint = !ABOUT_OPTIONS.includes(error.code) && error.hint;
  return element("p.message.critical", error.message, hint && element("small", hint));
}

export function nodeCount(count) {
  return `${count.toLocaleString("en")} ${count === 1 ? "node" : "nodes"}`;
}

// Draws how many nodes have finished. Without numbers, it only shows that something is going on.
export function progress(finished, all) {
  const bar = element("progress");
  if (all) Object.assign(bar, { max: all, value: finished });
  return element("label.progress", bar, all && `${finished.toLocaleString("en")} of ${nodeCount(all)} finished`);
}

export function time(rfc3339) {
  return rfc3339.slice(0, 19).replace("T", " ");
}
