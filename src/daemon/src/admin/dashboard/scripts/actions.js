// The actions of the dashboard, as requests of the public API. The member enforces every rule.
//
// An action has a `label`, perhaps the `fields` of its form, and `plan(subject, values)`. That changes nothing, and
// returns the `request` to send, the `preview` to show, and the `label` of the button that confirms it. Its
// `namedAt` changes when one of the names passes to another node. It may also have `isDestructive`, and the `nodes` that
// the request names and the `exceptions` for its result, if it skips others.

import { ApiError, BMC_DEADLINE_MS, send, sendChange, sleep } from "./api.js";
import { element, note, warning } from "./dom.js";
import { drawNodes, drawResults, drawState, readJob } from "./jobs.js";
import { drawNames, fold, withDashes } from "./names.js";
import { describeReservation, previewReservations, readReservations } from "./reservations.js";

const HOUR_MS = 3_600_000;
const DURATIONS = { "1 hour": 1, "4 hours": 4, "1 day": 24, "1 week": 168 };
const POWER_COMMANDS = { "Power on": "on", "Shut down": "shutdown", "Power off": "off", Reset: "reset", "Power cycle": "cycle" };
// The commands that interrupt whatever runs on a node, with their effects.
const DESTRUCTIVE = {
  "Shut down": "The operating system is asked to shut down, which ends all running work.",
  "Power off": "The power is cut immediately, without shutting down the operating system.",
  Reset: "The node restarts immediately, without shutting down the operating system.",
  "Power cycle": "The power is cut immediately, without shutting down the operating system, and then restored.",
};
const PROGRESS_MS = 1000;
// The time that an action gets for each node, beyond that for the first.
const NODE_DEADLINE_MS = 300;
const RETRY_EFFECT =
  "The job starts again on the nodes that are listed as failed, and continues with the waiting nodes. " +
  "A failed node may have been power cycled already, so check it first. Nodes that are listed as unknown are left alone.";

// Resolves the names of nodes. The name of a removed node could now mean a group or a range.
async function expand(subject) {
  let found;
  try {
    found = await send({ request: "expand", expression: subject });
  } catch (error) {
    if (error.code === "not_found") requireNodes(subject, await send({ request: "expand", expression: "everything" }));
    throw error;
  }
  requireNodes(subject, found);
  return found;
}

function requireNodes(subject, { nodes }) {
  const existing = new Set(nodes);
  const missing = subject.split(",").filter((node) => !existing.has(node));
  if (missing.length === 0) return;
  // They have no checkbox any more.
  dispatchEvent(new CustomEvent("nodes-gone", { detail: missing }));
  throw new ApiError({ message: `No longer a node: ${fold(missing)}`, hint: "Close this dialog to continue with any other selected nodes." });
}

function drawDone(done) {
  const lines = new Set([done.message, ...(done.changes ?? [])].filter(Boolean));
  return [[...lines].map((line) => element("p", withDashes(line))), drawNotes(done)];
}

// Behind a proxy, the response may come from a member of the previous release, which sends only the printed lines.
function drawNotes({ note_details: details, notes = [], warnings = [] }) {
  const texts = details?.map(({ text, command }) => (command ? `${text}: ${command}` : text)) ?? [...notes, ...warnings];
  return [...new Set(texts)].map(withDashes).map(warning);
}

async function preview(question) {
  return drawDone(await send({ request: "preview", question }));
}

async function reservationsOf(nodes) {
  return (await readReservations(nodes)).map(describeReservation).map(warning);
}

function skipped({ not_machines: nodes = [] }) {
  return nodes.length > 0 && warning(`Skipped, because they only carry a service: ${fold(nodes)}`);
}

// Returns the `nodes` that get a command, and their noderange as `folded`. It names no node that is shown as skipped.
async function withoutSkipped(found, reserved = []) {
  const leftOut = new Set([...reserved, ...(found.not_machines ?? [])]);
  if (leftOut.size === 0) return found;
  const nodes = found.nodes.filter((node) => !leftOut.has(node));
  return { nodes, folded: nodes.length > 0 ? (await expand(nodes.join(","))).folded : "" };
}

// As on the command line, only a power cycle is a job, so that no failure leaves its node off. Other commands are not,
// because a job repeats some steps with an unknown outcome, and cannot power off a node that another job holds.
async function planPower(subject, { command, anyway }) {
  const found = await expand(subject);
  const call = { action: "power", arguments: [POWER_COMMANDS[command]] };
  // Reading the reservations needs a lesser right, which is not the one that the user should ask for.
  await send({ request: "may", question: { request: "run", nodes: found.folded, ...call } });
  const reservations = await previewReservations(found.folded, Boolean(anyway));
  const { nodes, folded } = await withoutSkipped(found, reservations.refusing);
  const exceptions = [reservations.warnings, skipped(found)];

  // If all nodes are skipped, the preview still finds out whether the member would refuse anyway.
  const target = { nodes: folded || found.folded, anyway: Boolean(anyway) };
  const asJob = { request: "submit-job", job: { ...target, named_at: found.named_at, run: call } };
  // The API previews only jobs. Their checks and warnings apply to a direct call too, but they ignore reservations.
  const planned = await send({ request: "preview", question: asJob });
  if (nodes.length === 0) return { nodes, label: command, preview: [element("p.effect", "No node is changed."), exceptions] };
  return {
    request: POWER_COMMANDS[command] === "cycle" ? asJob : { request: "run", ...target, ...call },
    namedAt: found.named_at,
    nodes,
    exceptions: reservations.refusing.length > 0 && warning(`Not changed, because they are reserved: ${fold(reservations.refusing)}`),
    label: command,
    isDestructive: command in DESTRUCTIVE,
    preview: [
      element("p.effect", `${fold(nodes)}: power ${POWER_COMMANDS[command]}`),
      command in DESTRUCTIVE && element("p.message.critical", DESTRUCTIVE[command]),
      exceptions,
      drawNotes(planned),
    ],
  };
}

async function planIdentify(subject, { led }) {
  const found = await expand(subject);
  const { nodes, folded } = await withoutSkipped(found);
  const request = { request: "run", nodes: folded, action: "identify", arguments: [led.toLowerCase()] };
  await send({ request: "may", question: request });
  return { request, namedAt: found.named_at, nodes, preview: [skipped(found)] };
}

async function planReserve(subject, { duration, reason }) {
  const found = await expand(subject);
  const request = { request: "reserve", nodes: found.folded, for_ms: DURATIONS[duration] * HOUR_MS, reason };
  return { request, namedAt: found.named_at, preview: [await preview(request), await reservationsOf(found.folded)] };
}

async function planRelease(subject, { anyway }) {
  const found = await expand(subject);
  const request = { request: "release", nodes: found.folded, anyway: Boolean(anyway) };
  return { request, namedAt: found.named_at, preview: [await preview(request), await reservationsOf(found.folded)] };
}

// `state` is the one that the job has after the order.
function jobAction(label, order, state, effect) {
  async function plan(job) {
    const request = { request: "control-job", job, order };
    await send({ request: "may", question: request });
    const found = await readJob(job);
    const preview = [drawState(found, state), note(effect), element("h3", "Its nodes at this moment"), drawNodes(found)];
    return { request, isDestructive: order === "cancel", preview };
  }
  return { label, plan };
}

function memberAction(label, drain) {
  async function plan(member) {
    const request = { request: "drain", member, drain };
    const planned = await preview(request);
    if (!drain) return { request, preview: planned };
    const managers = await send({ request: "managers" });
    const nodes = managers.nodes.filter((node) => node.manager === member).map((node) => node.node);
    const names = nodes.length > 0 ? [note("It manages these nodes:"), drawNames(nodes)] : note("It manages no nodes.");
    return { request, preview: [planned, names] };
  }
  return { label, plan };
}

export const ACTIONS = {
  power: {
    label: "Power",
    fields: [
      { name: "command", type: "radio", label: "Command", choices: Object.keys(POWER_COMMANDS), destructive: Object.keys(DESTRUCTIVE) },
      { name: "anyway", type: "checkbox", label: "Override reservations and running actions" },
    ],
    plan: planPower,
  },
  identify: {
    label: "Identify",
    fields: [{ name: "led", type: "radio", label: "Identify LED", choices: ["On", "Blink", "Off"], initial: "On" }],
    plan: planIdentify,
  },
  reserve: {
    label: "Reserve",
    fields: [
      { name: "reason", type: "text", label: "Reason" },
      { name: "duration", type: "radio", label: "Duration", choices: Object.keys(DURATIONS), initial: "4 hours" },
    ],
    plan: planReserve,
  },
  release: {
    label: "Release",
    fields: [{ name: "anyway", type: "checkbox", label: "Also end the reservations of other users" }],
    plan: planRelease,
  },
  pause: jobAction("Pause job", "pause", "paused", "No further node begins until the job is resumed."),
  resume: jobAction("Resume job", "resume", "running", "The job continues with the waiting nodes."),
  retry: jobAction("Retry job", "retry", "running", RETRY_EFFECT),
  cancel: jobAction("Cancel job", "cancel", "cancelled", "The waiting nodes will never begin. Nodes in progress finish."),
  drain: memberAction("Drain", true),
  undrain: memberAction("Undrain", false),
};

function resultOf({ node, status, output, error, token }) {
  // With a fencing token, the action had started when its manager lost quorum.
  const mayHaveRun = ["indeterminate", "timed_out"].includes(error?.code) || (error?.code === "no_quorum" && token);
  if (error) return { node, state: mayHaveRun ? "unknown" : "failed", message: error.message };
  return { node, state: status === 0 ? "done" : "failed", message: output.join("\n") };
}

// Reports how many nodes have finished a run, until the signal is aborted.
async function watchRun(number, signal, onProgress) {
  let finished = 0;
  await sleep(PROGRESS_MS);
  while (!signal.aborted) {
    // The run reports its own errors, and a proxy may have sent this request to another member.
    const found = await send({ request: "run-so-far", number, after: finished }, { signal }).catch(() => null);
    if (found && !signal.aborted) {
      finished += found.results.length;
      onProgress(finished, finished + found.left);
    }
    await sleep(PROGRESS_MS);
  }
}

async function run(request, state, onProgress) {
  const deadlineMs = BMC_DEADLINE_MS + state.subject.split(",").length * NODE_DEADLINE_MS;
  const number = Math.floor(Math.random() * Number.MAX_SAFE_INTEGER);
  const watching = new AbortController();
  watchRun(number, watching.signal, onProgress);
  try {
    return await sendChange({ ...request, number }, state, deadlineMs);
  } finally {
    watching.abort();
  }
}

// Sends a planned request. Returns the `content` to show, and the ID of a `job` to follow.
export async function execute(request, state, onProgress) {
  switch (request.request) {
    case "submit-job": {
      const submitted = await sendChange({ ...request, idempotency_key: state.key }, state);
      return { job: submitted.jobs[0].id, content: drawNotes(submitted) };
    }
    case "control-job": {
      const done = await sendChange(request, state);
      return { job: request.job, content: drawNotes(done) };
    }
    case "run": {
      const ran = await run(request, state, onProgress);
      return { content: [drawNotes(ran), drawResults(ran.results.map(resultOf))] };
    }
    default:
      return { content: element("div.message.good", drawDone(await sendChange(request, state))) };
  }
}
