// Shows a selection of nodes as the command line does: with folded names, and counted by room and rack.

import { send } from "./api.js";
import { element, nodeCount, note } from "./dom.js";

// How many rooms or racks are named.
const NAMED_MAX = 12;

export const compareNames = new Intl.Collator("en", { numeric: true }).compare;

// Returns numbers such as ["08", "09", "10", "12"] as "[08-10,12]".
function foldNumbers(numbers) {
  const runs = [];
  for (const number of numbers) {
    const run = runs.at(-1);
    if (run && number === String(BigInt(run.last) + 1n).padStart(run.first.length, "0")) run.last = number;
    else runs.push({ first: number, last: number });
  }
  const texts = runs.map(({ first, last }) => (first === last ? first : `${first}-${last}`));
  return numbers.length === 1 ? numbers[0] : `[${texts.join(",")}]`;
}

// Merges the names that differ only in the number at one index of their parts.
function foldAt(names, index) {
  const families = new Map();
  for (const parts of names) {
    const key = (index < parts.length ? parts.with(index, "#") : parts).join("");
    if (!families.has(key)) families.set(key, { parts, numbers: [] });
    families.get(key).numbers.push(parts[index]);
  }
  return [...families.values()].map(({ parts, numbers }) => (index < parts.length ? parts.with(index, foldNumbers(numbers)) : parts));
}

// Returns names as a noderange, such as "r[1-2]n[01-40], store1".
export function fold(nodes) {
  // Each name becomes a list in which text and numbers alternate.
  let names = nodes.toSorted(compareNames).map((name) => name.split(/(\d+)/));
  const longest = names.reduce((length, parts) => Math.max(length, parts.length), 0);
  for (let index = longest - 2; index > 0; index -= 2) names = foldAt(names, index);
  return names.map((parts) => parts.join("")).join(", ");
}

// Returns a text of the member with its noderanges in the notation of `fold`: n[7:8] becomes n[7-8].
export function withDashes(text) {
  return text.replace(/(?<![/@])\[\d+(:\d+)?(,\d+(:\d+)?)*\]/g, (range) => range.replaceAll(":", "-"));
}

export function drawNames(nodes) {
  return element("div.names", fold(nodes));
}

// Counts equal places, each of which is a list of names. The most frequent one comes first.
function countPlaces(places) {
  const counts = new Map();
  for (const place of places) {
    const key = JSON.stringify(place);
    counts.set(key, { place, count: (counts.get(key)?.count ?? 0) + 1 });
  }
  return [...counts.values()].sort((one, other) => other.count - one.count || compareNames(one.place.join(), other.place.join()));
}

// Draws how many rooms or racks there are, and the nodes in each. A place whose last name is empty does not count.
function drawCounts(kind, places, labelOf) {
  const named = places.filter((place) => place.at(-1));
  const counts = countPlaces(named);
  if (counts.length === 0) return null;
  const labels = counts.slice(0, NAMED_MAX).map(({ place, count }) => `${labelOf(place)} (${count})`);
  if (counts.length > NAMED_MAX) labels.push(`and ${counts.length - NAMED_MAX} more`);
  const others = named.length < places.length && `; ${nodeCount(places.length - named.length)} in no ${kind}`;
  const list = labels.map((label, index) => [index > 0 && " ", element("span.whole", label, index < labels.length - 1 && ",")]);
  return element("p.places", element("strong", `${counts.length} ${kind}${counts.length === 1 ? "" : "s"}: `), list, others);
}

// Counts nodes by their rooms and racks. A rack is its room, row and name, because names repeat.
export async function drawPlaces(noderange) {
  const names = ["location.room", "location.row", "location.rack"];
  let found;
  try {
    found = await send({ request: "attributes", target: { nodes: noderange }, names, stale: true });
  } catch {
    // The preview reports the cause.
    return note("The racks of these nodes could not be read.");
  }
  const racks = found.nodes.map(({ attributes }) => names.map((name) => attributes[name]?.value ?? ""));
  const rooms = racks.map(([room]) => [room]);
  // The line above already names a room that all nodes share.
  const hasOneRoom = countPlaces(rooms).length === 1;
  const labelOfRack = ([room, row, name]) => [!hasOneRoom && room, row && `Row ${row}`, name].filter(Boolean).join(" · ");
  return [drawCounts("room", rooms, ([room]) => room), drawCounts("rack", racks, labelOfRack)];
}
