// Shows a selection of nodes as the command line does: with folded names, and counted by room and rack.

import { send } from "./api.js";
import { element, note } from "./dom.js";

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

export function drawNames(nodes) {
  return element("div.names", fold(nodes));
}

function countBy(nodes, attribute) {
  const counts = new Map();
  for (const { attributes } of nodes) {
    const place = attributes[attribute]?.value || "none";
    counts.set(place, (counts.get(place) ?? 0) + 1);
  }
  return [...counts].sort(([one, ofOne], [other, ofOther]) => ofOther - ofOne || compareNames(one, other));
}

function drawCounts(word, counts) {
  const named = counts.slice(0, NAMED_MAX).map(([place, count]) => `${place}\u00a0(${count})`);
  if (counts.length > NAMED_MAX) named.push(`and ${counts.length - NAMED_MAX} more`);
  const places = counts.filter(([place]) => place !== "none").length;
  return places > 0 && element("p.places", element("strong", `${places} ${word}${places === 1 ? "" : "s"}: `), named.join(", "));
}

// Counts nodes by their rooms and racks.
export async function drawPlaces(noderange) {
  const names = ["location.room", "location.rack"];
  try {
    const { nodes } = await send({ request: "attributes", target: { nodes: noderange }, names, stale: true });
    return [drawCounts("room", countBy(nodes, names[0])), drawCounts("rack", countBy(nodes, names[1]))];
  } catch {
    // The preview reports the cause.
    return note("The racks of these nodes could not be read.");
  }
}
