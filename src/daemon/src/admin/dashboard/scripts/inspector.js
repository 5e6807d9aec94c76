// The tabs of a node's panel. A tab is read when it is opened, and not at each refresh, because some query the BMC.

import { BMC_DEADLINE_MS, send } from "./api.js";
import { button, element, fill, note, problem, table, time, warning } from "./dom.js";

const CONSOLE_LINES = 200;
const OUTPUT_LINES = 1000;
const HISTORY_ROWS = 100;
const AUDIT_RECORDS = 1000;
const STALE = "This may be outdated: this member has no quorum, or cannot reach the node's site.";

const TABS = {
  Sensors: readSensors,
  "Event log": readEventLog,
  Console: readConsole,
  Attributes: readAttributes,
  Revision: readRevision,
  History: readHistory,
};

let shownNode;
let shownTab = "Sensors";
let reading;

function output(lines, kind = "pre") {
  const block = element(kind, element("samp", lines.join("\n")));
  block.tabIndex = 0;
  return block;
}

// Runs a read-only action, and draws its standard output with `draw`.
async function readBmc(node, action, signal, draw) {
  const { results } = await send({ request: "run", nodes: node, action }, { signal, deadlineMs: BMC_DEADLINE_MS });
  const result = results.find((one) => one.node === node);
  if (!result) return note("This node has no BMC.");
  const stderr = new Set(result.stderr);
  const lines = result.output.filter((_, index) => !stderr.has(index));
  const errors = result.output.filter((_, index) => stderr.has(index)).join("\n");
  const failure = result.error ?? (result.status !== 0 && { message: errors || `exit status ${result.status}` });
  return [
    failure ? problem(failure) : errors && warning(errors),
    lines.length > 0 ? draw(lines.slice(-OUTPUT_LINES)) : !failure && note("The BMC reports no entries."),
    lines.length > OUTPUT_LINES && note(`Only the last ${OUTPUT_LINES} of ${lines.length} lines are shown.`),
  ];
}

function sensorRow(line) {
  const [name, ...rest] = line.split(": ");
  const reading = rest.join(": ");
  const severity = reading.match(/\((warning|critical)\b/)?.[1];
  return [name, severity ? element(`span.state.${severity}`, reading) : reading];
}

function readSensors(node, signal) {
  return readBmc(node, "sensors", signal, (lines) => table(["Sensor", "Reading"], lines.map(sensorRow)));
}

function readEventLog(node, signal) {
  return readBmc(node, "eventlog", signal, output);
}

// Returns the lines that one member has recorded, or null if it cannot be asked.
async function recordedBy(member, node, signal) {
  if (member.state !== "alive") return null;
  const question = { request: "console-log", node, last: CONSOLE_LINES };
  try {
    return (await send({ request: "at", member: member.name, question }, { signal })).lines;
  } catch (error) {
    if (error.code === "permission") throw error;
    return null;
  }
}

// Each member keeps what it recorded while it was the manager.
async function readConsole(node, signal) {
  const { members } = await send({ request: "members" }, { signal });
  const recordings = await Promise.all(members.map((member) => recordedBy(member, node, signal)));
  const silent = members.filter((_, index) => !recordings[index]).map((member) => member.name);
  const lines = recordings.flatMap((recorded) => recorded ?? []);
  lines.sort((one, other) => Date.parse(one.at) - Date.parse(other.at));
  const age = lines.length > 0 ? `The last line is from ${time(lines.at(-1).at)} UTC.` : "No output was found.";
  return [
    incomplete(silent),
    lines.length > 0 && output(lines.slice(-CONSOLE_LINES).map((line) => line.text), "pre.console"),
    note(`${age} A console is recorded while it is open, or always with console.logging=full.`),
  ];
}

function incomplete(silentMembers) {
  return silentMembers.length > 0 && warning(`Incomplete: no response from ${silentMembers.join(", ")}.`);
}

// Lets the name of an attribute wrap after its dots.
function attributeName(name) {
  return name.split(/(?<=\.)/).map((part) => [part, element("wbr")]);
}

function attributeRow([name, found]) {
  const origin = [
    found.inherited_from ? `from group ${found.inherited_from}` : "set on the node",
    found.expression && `computed from ${found.expression}`,
  ];
  const author = found.written_at && `${found.written_by}, ${time(found.written_at)}`;
  const value = found.problem ? element("span.state.critical", found.problem) : found.value;
  return [attributeName(name), [value, element("small", origin.filter(Boolean).join(", ")), element("small", author)]];
}

// The member masks secrets in this response. The page never sends `reveal`.
async function readAttributes(node, signal) {
  const found = await send({ request: "attributes", target: { nodes: node }, blame: true, stale: true }, { signal });
  const attributes = Object.entries(found.nodes[0].attributes).filter(([, one]) => one.value || one.problem);
  return [found.stale && warning(STALE), table(["Attribute", "Value and origin"], attributes.map(attributeRow))];
}

async function readRevision(node, signal) {
  const found = await send({ request: "revisions", nodes: node }, { signal });
  const labels = { assigned: "Assigned", running: "Running", good: "Last good", reason: "Reason" };
  const revisions = found.nodes[0];
  const rows = Object.entries(labels).map(([name, label]) => [label, revisions?.[name] ?? "–"]);
  return [found.stale && warning(STALE), revisions ? table(["Revision", ""], rows) : note("No OS revision is assigned.")];
}

function latest(entries, heading, row) {
  if (entries.length === 0) return note("No entries.");
  return [
    table(["Time (UTC)", heading], entries.slice(-HISTORY_ROWS).reverse().map(row)),
    entries.length > HISTORY_ROWS && note(`Only the latest ${HISTORY_ROWS} entries are shown.`),
  ];
}

// The command of such a line begins with the name of the monitor.
function stateRow(line) {
  const [monitor] = line.command.split(" ");
  return [element("time", time(line.time)), [`${monitor}: ${line.result}`, element("small", "reported by its monitor")]];
}

function auditRow(line) {
  if (line.kind === "state") return stateRow(line);
  // An outage concerns a member, and not the node.
  const words = [line.command, line.kind === "member" && line.target, ...line.arguments].filter(Boolean);
  const details = [line.result, line.user && `by ${line.user}`].filter(Boolean).join(", ");
  return [element("time", time(line.time)), [words.join(" "), element("small", details)]];
}

function changeRow(change) {
  const text = change.value === null ? `${change.attribute} cleared` : `${change.attribute} = ${change.value}`;
  return [element("time", time(change.written_at)), [text, element("small", `by ${change.user ?? change.written_by}`)]];
}

async function readAuditLog(node, signal) {
  const log = await send({ request: "log", nodes: node, last: AUDIT_RECORDS, filter: { lines_only: true } }, { signal });
  return [incomplete(log.silent ?? []), latest(log.lines, "Operation", auditRow)];
}

async function readChanges(node, signal) {
  const history = await send({ request: "history", target: { nodes: node }, stale: true }, { signal });
  return [history.stale && warning(STALE), latest(history.written, "Change", changeRow)];
}

async function readHistory(node, signal) {
  const [log, changes] = await Promise.all([readAuditLog(node, signal).catch(problem), readChanges(node, signal).catch(problem)]);
  return [element("h3", "Audit log"), log, element("h3", "Attribute changes"), changes];
}

async function showTab(name) {
  reading?.abort();
  reading = new AbortController();
  const { signal } = reading;
  shownTab = name;
  const [tabs, content, footer] = document.getElementById("inspector").children;
  for (const tab of tabs.children) tab.setAttribute("aria-pressed", tab.textContent === name);
  fill(content, note("Loading…"));
  fill(footer.firstElementChild);
  const parts = await TABS[name](shownNode, signal).catch(problem);
  if (signal.aborted) return;
  fill(content, parts);
  fill(footer.firstElementChild, `Read at ${time(new Date().toISOString())} UTC`);
  for (const block of content.querySelectorAll("pre")) block.scrollTop = block.scrollHeight;
}

// Reads the open tab again if an action may have added to it.
export function updateHistory() {
  if (shownNode && shownTab === "History") showTab(shownTab);
}

// Follows the node that the details panel shows.
export function updateInspector() {
  const node = document.querySelector("#summary [data-node]")?.dataset.node;
  if (node === shownNode) return;
  shownNode = node;
  reading?.abort();
  const inspector = fill(document.getElementById("inspector"));
  if (!node) return;
  fill(
    inspector,
    element("nav.tabs", Object.keys(TABS).map((name) => button(name, () => showTab(name)))),
    element("div.content"),
    element("footer.compact", element("small"), button("Read again", () => showTab(shownTab))),
  );
  showTab(shownTab);
}
