// The selected nodes. They stay selected across refreshes, views, filters and pages of the table.

import { describeFailure, fetchPage } from "./api.js";
import { openMessage, openQuestion } from "./dialog.js";
import { fill, nodeCount } from "./dom.js";
import { compareNames, fold } from "./names.js";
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
  const hidden = selected.size - boxes.filter((box) => box.checked).length;
  // The overview has no table from which nodes could be missing.
  const hasHidden = hidden > 0 && document.getElementById("nodes");
  const label = `${nodeCount(selected.size)} selected${hasHidden ? `, ${hidden.toLocaleString("en")} not shown` : ""}`;
  bar.hidden = selected.size === 0;
  // A screen reader announces every assignment.
  if (bar.firstElementChild.textContent !== label) bar.firstElementChild.textContent = label;
}

// The names change only with the selection, and folding thousands is too slow for each refresh.
function drawSelectedNames() {
  fill(document.querySelector("#selection .selected"), fold([...selected]));
}

function setSelected(nodes, isSelected) {
  for (const node of nodes) {
    if (isSelected) selected.add(node);
    else selected.delete(node);
  }
  store("selection", [...selected]);
  drawSelectedNames();
  draw();
}

// Selects nodes that a page lists. If its filter has an exclusion that is probably mistyped, the user is asked first.
function selectFiltered(nodes, page) {
  const slips = [...page.querySelectorAll("#rows .message.warning")].map((slip) => slip.textContent);
  if (slips.length === 0) return setSelected(nodes, true);
  // The checkbox in the heading must stay clear if the user declines.
  draw();
  openQuestion("Check the exclusion", slips, `Select ${nodeCount(nodes.length)} anyway`, () => setSelected(nodes, true));
}

function selectPage(isSelected) {
  const nodes = checkboxes().map((box) => box.dataset.select);
  if (isSelected) selectFiltered(nodes, document);
  else setSelected(nodes, false);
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
    selectFiltered(nodes, page);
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

function clearSelection() {
  setSelected(selectedNodes(), false);
  // The bar with the button that had the focus is hidden now.
  (document.getElementById("nodes") ?? document.getElementById("list-jobs")).focus({ preventScroll: true });
}

function onClick({ target }) {
  if (target.dataset.select) setSelected([target.dataset.select], target.checked);
  else if (target.id === "select-page") selectPage(target.checked);
  else if (target.id === "select-matching") selectMatching(Number(target.dataset.count));
  else if (target.id === "select-rack") selectRack(target.dataset.nodes.split(","));
  else if (target.id === "clear-selection") clearSelection();
}

export function startSelection() {
  addEventListener("click", onClick);
  addEventListener("refreshed", draw);
  addEventListener("nodes-gone", (event) => setSelected(event.detail, false));
  drawSelectedNames();
  draw();
}
