// The selected nodes. They stay selected across refreshes, filters and pages of the table.

import { describeFailure, fetchPage } from "./api.js";
import { openMessage, openQuestion } from "./dialog.js";
import { nodeCount } from "./dom.js";
import { compareNames } from "./names.js";
import { load, store } from "./session.js";

const selected = new Set(load("selection"));

export function selectedNodes() {
  return [...selected].sort(compareNames);
}

function checkboxes() {
  return [...document.querySelectorAll("[data-select]")];
}

function draw() {
  const boxes = checkboxes();
  for (const box of boxes) box.checked = selected.has(box.dataset.select);
  const wholePage = document.getElementById("select-page");
  if (wholePage) {
    wholePage.checked = boxes.every((box) => box.checked);
    wholePage.indeterminate = !wholePage.checked && boxes.some((box) => box.checked);
  }
  const bar = document.getElementById("selection");
  const label = `${nodeCount(selected.size)} selected`;
  bar.hidden = selected.size === 0;
  // A screen reader announces every assignment.
  if (bar.firstElementChild.textContent !== label) bar.firstElementChild.textContent = label;
}

function setSelected(nodes, isSelected) {
  for (const node of nodes) {
    if (isSelected) selected.add(node);
    else selected.delete(node);
  }
  store("selection", [...selected]);
  draw();
}

// The page has only 50 rows, so the member names the others.
async function selectMatching(shownCount) {
  const url = new URL(location);
  url.searchParams.set("names", "all");
  try {
    const page = await fetchPage(url);
    const nodes = page.getElementById("select-matching")?.dataset.nodes.split(",") ?? [];
    // The button may be older than the last keystroke in the filter.
    if (nodes.length !== shownCount) {
      return openMessage("Nothing was selected", `The filter now matches ${nodeCount(nodes.length)}. Check the table, and select again.`);
    }
    const slips = [...page.querySelectorAll("#rows .message.warning")].map((slip) => slip.textContent);
    if (slips.length === 0) setSelected(nodes, true);
    else openQuestion("Check the exclusion", slips, `Select ${nodeCount(nodes.length)} anyway`, () => setSelected(nodes, true));
  } catch (error) {
    openMessage("Nothing was selected", describeFailure(error));
  }
}

function selectRack(nodes) {
  setSelected(nodes, true);
  // On a phone, the panel covers the actions.
  dashboard.navigate("./");
  document.getElementById("selection-power").focus({ preventScroll: true });
}

function onClick({ target }) {
  if (target.dataset.select) setSelected([target.dataset.select], target.checked);
  else if (target.id === "select-page") setSelected(checkboxes().map((box) => box.dataset.select), target.checked);
  else if (target.id === "select-matching") selectMatching(Number(target.dataset.count));
  else if (target.id === "select-rack") selectRack(target.dataset.nodes.split(","));
  else if (target.id === "clear-selection") setSelected(selectedNodes(), false);
}

export function startSelection() {
  addEventListener("click", onClick);
  addEventListener("refreshed", draw);
  addEventListener("nodes-gone", (event) => setSelected(event.detail, false));
  draw();
}
