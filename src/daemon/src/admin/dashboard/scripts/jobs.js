// Reads jobs, and draws the results of their nodes.

import { ApiError, send } from "./api.js";
import { button, element, nodeCount, note, table, time, warning } from "./dom.js";
import { drawNames, withDashes } from "./names.js";

// The tone of each state of a node, the most urgent one first.
const TONES = { unknown: "warning", failed: "critical", running: "busy", waiting: "waiting", skipped: "waiting", done: "good" };
// The number of different messages beyond which nodes are grouped by their state alone.
const MESSAGES_MAX = 200;

export const UNKNOWN = "The action may or may not have been carried out, and is not repeated. Check before you act again.";

export async function readJob(id) {
  const { jobs, stale } = await send({ request: "jobs", job: id, nodes: true, stale: true });
  if (jobs.length === 0) throw new ApiError({ message: `This token may not read job ${id}.` }, 403);
  return { nodes: [], ...jobs[0], stale };
}

export function isAtRest(job) {
  return job.state !== "running" && job.counts.running === 0 && !job.pending;
}

// Draws results of the form {node, state, message}. Nodes with the same result share a row.
export function drawResults(results) {
  const states = Object.keys(TONES);
  const groups = new Map();
  for (const result of results.toSorted((one, other) => states.indexOf(one.state) - states.indexOf(other.state))) {
    let message = result.message ?? "";
    if (message && groups.size >= MESSAGES_MAX) message = "For the messages of these nodes, see their history.";
    const key = `${result.state} ${message}`;
    if (!groups.has(key)) groups.set(key, { state: result.state, message, nodes: [] });
    groups.get(key).nodes.push(result.node);
  }
  const rows = [...groups.values()].map(({ state, message, nodes }) => [
    [element(`span.state.${TONES[state]}`, state), nodes.length > 1 && element("small", nodeCount(nodes.length))],
    [drawNames(nodes), element("small", message)],
  ]);
  return [table(["Result", "Nodes"], rows), results.some((result) => result.state === "unknown") && warning(UNKNOWN)];
}

// The arguments of other actions may be long, or secret.
function operationOf({ run, deploy }) {
  if (deploy) return `deploy ${deploy.profile}`;
  return run.action === "power" ? ["power", ...(run.arguments ?? [])].join(" ") : run.action;
}

export function drawState(job, state) {
  return element("p", `Job ${job.id} (${operationOf(job.spec)}, by ${job.owner}): `, element("strong", state));
}

export function drawNodes(job) {
  const nodes = job.nodes.map((node) => ({ ...node, state: stateIn(job, node.state) }));
  return [job.stale && warning("The job may have advanced behind a partition."), drawResults(nodes)];
}

// The waiting nodes of a cancelled job will never begin.
function stateIn(job, state) {
  return job.state === "cancelled" && state === "waiting" ? "skipped" : state;
}

// `order` is the one that the user has given, which may have come too late.
export function drawJob(job, order) {
  const state = job.pending ? `${job.state}, ${job.pending} pending` : job.state;
  const wasTooLate = ["pause", "cancel"].includes(order) && job.state === "done";
  return [wasTooLate && warning(`It was too late to ${order} the job, which has finished on all its nodes.`), drawState(job, state), job.reason && note(withDashes(job.reason)), drawNodes(job)];
}

function ordersFor({ state, counts }) {
  const orders = [
    state === "running" && "Pause",
    state === "paused" && "Resume",
    state !== "cancelled" && counts.failed > 0 && "Retry",
    ["running", "paused", "failed"].includes(state) && "Cancel",
  ];
  return orders.filter(Boolean);
}

function jobRow(job, onShow) {
  const buttons = [button("Show", () => onShow(job.id))];
  for (const label of ordersFor(job)) {
    const control = element("button", label);
    Object.assign(control.dataset, { action: label.toLowerCase(), subject: job.id });
    buttons.push(control);
  }
  for (const control of buttons) control.setAttribute("aria-label", `${control.textContent} ${job.id}`);
  const counts = Object.keys(TONES).filter((state) => job.counts[state] > 0).map((state) => `${job.counts[state]} ${stateIn(job, state)}`);
  return [
    element(`span.state.${TONES[job.state] ?? "warning"}`, job.state),
    [
      element("strong", operationOf(job.spec)),
      ` ${withDashes(job.spec.nodes)}: ${counts.join(", ")}`,
      element("small", `${job.id}, by ${job.owner}, ${time(job.submitted)} UTC`),
      element("div.buttons.compact", buttons),
    ],
  ];
}

// Lists the jobs that the token may see: the unfinished ones first, and then the latest.
export async function listJobs(onShow) {
  const { jobs } = await send({ request: "jobs", stale: true });
  const isUnfinished = (job) => ["running", "paused"].includes(job.state);
  jobs.reverse().sort((one, other) => isUnfinished(other) - isUnfinished(one));
  if (jobs.length === 0) return note("There are no jobs that this token may see.");
  return table(["State", "Job"], jobs.map((job) => jobRow(job, onShow)));
}
