// Finds out what reservations and running actions mean for a power command. The managers enforce them.

import { send } from "./api.js";
import { time, warning } from "./dom.js";
import { withDashes } from "./names.js";

// A member that hangs must not hold up the preview.
const MEMBER_DEADLINE_MS = 3000;

// A reservation belongs to its user on all members, so the member after the @ does not count.
function isOwn({ by }) {
  return by.split("@")[0] === `token/${document.getElementById("token-name").textContent}`;
}

export async function readReservations(nodes) {
  return (await send({ request: "machines", nodes })).summary.reserved;
}

export function describeReservation(found) {
  const { by, until, reason } = found.reservation;
  return `${withDashes(found.folded)}: reserved by ${by}${until ? ` until ${time(until)} UTC` : ""}: ${reason}`;
}

// Each member knows only the actions on its own nodes.
async function readRunningActions(nodes) {
  const { members } = await send({ request: "members" });
  const question = { request: "changing", nodes };
  const alive = members.filter((member) => member.state === "alive").map((member) => member.name);
  const answers = await Promise.allSettled(alive.map((member) => send({ request: "at", member, question }, { deadlineMs: MEMBER_DEADLINE_MS })));
  return {
    busy: answers.flatMap((answer) => answer.value?.summary.reserved ?? []),
    silent: alive.filter((_, index) => answers[index].status === "rejected" && answers[index].reason.code !== "permission"),
  };
}

function effectOf(reservation, anyway) {
  if (isOwn(reservation)) return "Your own reservation does not block the command.";
  return anyway ? "The reservation will be overridden." : "Skipped: the command is not sent there, unless you choose Override.";
}

// Returns the names of the nodes that will refuse the command, and the `warnings` to show.
export async function previewReservations(nodes, anyway) {
  const [reserved, { busy, silent }] = await Promise.all([readReservations(nodes), readRunningActions(nodes)]);
  const blocking = anyway ? [] : reserved.filter(({ reservation }) => !isOwn(reservation));
  const expression = blocking.map(({ folded }) => folded).join(",");
  const refusing = expression ? (await send({ request: "expand", expression })).nodes : [];

  const ifBusy = anyway ? "That will be overridden, unless it is a firmware update." : "While that lasts, the command may be refused there.";
  const warnings = [
    ...reserved.map((found) => warning(`${describeReservation(found)}\n${effectOf(found.reservation, anyway)}`)),
    ...busy.map((found) => warning(`${withDashes(found.folded)}: ${found.reservation.reason} is running, started by ${found.reservation.by}\n${ifBusy}`)),
  ];
  if (silent.length > 0) warnings.push(warning(`Running actions may be missing: no response from ${silent.join(", ")}.`));
  return { refusing, warnings };
}
