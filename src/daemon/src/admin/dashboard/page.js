// Keeps the dashboard current without reloading it, and marks it as stale if that fails.
// The modules in scripts/ extend it through the object `dashboard` and the event "refreshed".
"use strict";

const REFRESH_MS = 5000;
// The interval while a part of the page is still loading.
const LOADING_MS = 1000;
// A member that hangs must not look healthy.
const TIMEOUT_MS = 4000;
const STALE_MS = 15000;
// The pause before the page is reloaded because one of its files is missing.
const RELOAD_MS = 3000;
// The pause in typing after which the node table is filtered.
const TYPING_MS = 200;
// The parameters of the node table. Any of them selects the view of the nodes.
const TABLE = ["filter", "status", "sort", "page"];
// The parameters that open the details panel.
const DETAILS = ["node", "find", "rack"];

const root = document.documentElement;
let updatedAt = Date.now();
// Why the last refresh has failed; empty if it has succeeded.
let failure = "";
// When the oldest refresh without a result began.
let askedAt;
let isStarted = false;
let request;
let timer;
let typing;
// The selector of the element that gets the focus back when the details panel closes.
let detailsOpener;

const dashboard = { start, refresh, navigate, parsePage, fetchPage, otherMembers, urlOfMember, describeFailure: () => "This member is not responding." };

async function fetchPage(url, signal) {
  const request = new AbortController();
  signal.addEventListener("abort", () => request.abort());
  setTimeout(() => request.abort(), TIMEOUT_MS);
  const response = await fetch(url, { signal: request.signal });
  return parsePage(await response.text());
}

function parsePage(text) {
  const page = new DOMParser().parseFromString(text, "text/html");
  if (!page.getElementById("views")) throw new Error("the response is not the dashboard");
  return page;
}

// Returns a selector that finds a link or a control again after it has been replaced.
function selectorOf(element) {
  return element.id ? `#${CSS.escape(element.id)}` : `a[href="${CSS.escape(element.getAttribute("href"))}"]`;
}

// Storage throws if the browser blocks cookies; the theme then lasts until the page is reloaded.
function storedTheme(theme) {
  try {
    if (theme) localStorage.setItem("theme", theme);
    return localStorage.getItem("theme");
  } catch {
    return null;
  }
}

function toggleTheme() {
  root.dataset.theme = root.dataset.theme === "dark" ? "light" : "dark";
  storedTheme(root.dataset.theme);
  // The theme in the address would override the choice at the next reload.
  const url = new URL(location);
  url.searchParams.delete("theme");
  history.replaceState(null, "", url);
}

// Adds an entry to the history. Links do not name the theme, so it is carried over.
function pushAddress(url) {
  const theme = new URLSearchParams(location.search).get("theme");
  if (theme) url.searchParams.set("theme", theme);
  history.pushState(null, "", url);
}

// Replaces the parts that changed. The parts themselves stay, and so do their scroll positions.
function apply(page) {
  const view = page.querySelector("main");
  if (view.id !== document.querySelector("main").id) document.querySelector("main").replaceWith(view);
  for (const part of document.querySelectorAll("[data-live]")) {
    const next = page.getElementById(part.id);
    if (!next || part.isEqualNode(next)) continue;
    const focused = part.contains(document.activeElement) && selectorOf(document.activeElement);
    const top = part.scrollTop;
    part.className = next.className;
    part.replaceChildren(...next.childNodes);
    part.scrollTop = top;
    // A control that is gone leaves the focus to another one of its part.
    if (focused) (part.querySelector(focused) ?? part.querySelector("button, a"))?.focus({ preventScroll: true });
  }
  document.title = page.title;
  dispatchEvent(new Event("refreshed"));
}

function otherMembers() {
  return document.getElementById("other-members").dataset.names.split(",").filter(Boolean);
}

// The open page knows only the names of members, so it assumes that they have the same domain and port as this one.
function urlOfMember(member) {
  const { me } = document.getElementById("other-members").dataset;
  const domain = location.hostname.startsWith(`${me}.`) ? location.hostname.slice(me.length) : "";
  const url = new URL("/", location);
  url.hostname = member + domain;
  return url.href;
}

function linkOtherMembers() {
  const links = [];
  for (const member of otherMembers()) {
    const href = dashboard.urlOfMember(member);
    if (href) links.push(" ", Object.assign(document.createElement("a"), { href, textContent: member }));
  }
  document.getElementById("others").replaceChildren(...(links.length > 0 ? ["Try another member:", ...links] : []));
}

function showAge() {
  const age = Date.now() - updatedAt;
  // The signed-in page waits longer for a response, because that may name the cause.
  const isOverdue = Date.now() - askedAt > TIMEOUT_MS;
  const isStale = failure !== "" || isOverdue || age > STALE_MS;
  const banner = document.getElementById("stale");
  const seconds = Math.round(age / 1000);
  const ago = seconds < 120 ? `${seconds} s` : `${Math.round(seconds / 60)} min`;
  const cause = failure || (isOverdue ? "This member is not responding." : "Updates are paused.");
  if (isStale && banner.hidden) linkOtherMembers();
  banner.hidden = !isStale;
  document.getElementById("stale-cause").textContent = `${cause} Last update ${ago} ago.`;
  root.classList.toggle("stale", isStale);
  if (isStale) document.title = "Stale data – Collective";
}

async function refresh() {
  clearTimeout(timer);
  request?.abort();
  const own = (request = new AbortController());
  askedAt ??= Date.now();
  try {
    apply(await dashboard.fetchPage(location.href, own.signal));
    updatedAt = Date.now();
    failure = "";
  } catch (error) {
    if (own === request) failure = dashboard.describeFailure(error);
  }
  if (own !== request) return;
  askedAt = undefined;
  showAge();
  schedule();
}

function schedule() {
  timer = setTimeout(() => {
    // An update would clear selected text or swallow a click, but a forgotten selection must not freeze the page.
    const isSelecting = (!getSelection().isCollapsed || root.matches(":active")) && Date.now() - updatedAt < 2 * REFRESH_MS;
    if (document.hidden || isSelecting) schedule();
    else refresh();
  }, document.querySelector(".loading") ? LOADING_MS : REFRESH_MS);
}

// Opens or closes the details panel. The view and its table stay as they are.
async function navigate(address) {
  const url = new URL(address, location);
  const opens = url.search !== "";
  for (const [name, value] of new URLSearchParams(location.search)) {
    if (TABLE.includes(name)) url.searchParams.set(name, value);
  }
  pushAddress(url);
  if (!opens) closeDetails();
  else if (!document.activeElement.closest("#details")) detailsOpener = locate(document.activeElement);
  await refresh();
  if (opens) document.getElementById("details").focus({ preventScroll: true });
}

function locate(element) {
  const part = element.closest("[data-live]");
  return part ? `#${part.id} ${selectorOf(element)}` : selectorOf(element);
}

function closeDetails() {
  document.querySelector("#details .close")?.parentElement.replaceChildren();
  if (detailsOpener) document.querySelector(detailsOpener)?.focus({ preventScroll: true });
  dispatchEvent(new Event("refreshed"));
}

// Follows a link to a view, or to another selection of the table.
async function showView(url) {
  // The links that sort, page or select a status have the filter of the last refresh, and more may have been typed since.
  const typed = document.forms.filter?.filter.value;
  if (url.searchParams.has("sort") && typed !== undefined && typed !== url.searchParams.get("filter")) {
    url.searchParams.set("filter", typed);
    url.searchParams.delete("page");
  }
  pushAddress(url);
  await restore();
  // The link may be gone.
  if (document.activeElement === document.body) document.getElementById("nodes")?.focus({ preventScroll: true });
  scrollTo(0, 0);
}

// Shows what the address selects.
function restore() {
  clearTimeout(typing);
  resolveFragment();
  const field = document.forms.filter?.filter;
  if (field) field.value = new URLSearchParams(location.search).get("filter") ?? "";
  return refresh();
}

function hasAny(url, parameters) {
  return parameters.some((name) => url.searchParams.has(name));
}

// `#nodes` also selects the view of the nodes, but the member cannot see it. Returns whether it was resolved.
function resolveFragment() {
  const url = new URL(location);
  if (url.hash !== "#nodes" || hasAny(url, TABLE)) return false;
  url.searchParams.set("filter", "");
  url.hash = "";
  history.replaceState(null, "", url);
  return true;
}

function applyFilter(text) {
  const url = new URL(location);
  url.searchParams.set("filter", text);
  url.searchParams.delete("page");
  history.replaceState(null, "", url);
  refresh();
}

function onInput(event) {
  if (event.target.form?.id !== "filter") return;
  clearTimeout(typing);
  typing = setTimeout(applyFilter, TYPING_MS, event.target.value);
}

function onClick(event) {
  const link = event.target.closest("a[href]");
  if (!link || link.origin !== location.origin || event.ctrlKey || event.metaKey || event.shiftKey) return;
  event.preventDefault();
  if (link.matches(".close") || hasAny(new URL(link.href), DETAILS)) navigate(link.href);
  else showView(new URL(link.href));
}

function onSubmit(event) {
  event.preventDefault();
  if (event.target === document.forms.filter) applyFilter(event.target.filter.value);
  else if (event.target.matches("[role=search]")) navigate(`?${new URLSearchParams(new FormData(event.target))}`);
}

function onKey(event) {
  if (event.key !== "Escape" || document.querySelector("dialog[open]")) return;
  if (!document.querySelector("#details .close")) return;
  // Otherwise the same key would also clear the filter.
  event.preventDefault();
  navigate("./");
}

function start() {
  if (isStarted) return;
  isStarted = true;
  const button = document.getElementById("theme");
  button.hidden = false;
  button.addEventListener("click", toggleTheme);
  addEventListener("input", onInput);
  addEventListener("click", onClick);
  addEventListener("submit", onSubmit);
  addEventListener("keydown", onKey);
  addEventListener("popstate", restore);
  document.addEventListener("visibilitychange", () => document.hidden || refresh());
  updatedAt = Date.now();
  setInterval(showAge, 1000);
  if (resolveFragment()) refresh();
  else schedule();
}

// `?theme=dark` is for screens without a keyboard or mouse.
const preferred = matchMedia("(prefers-color-scheme: dark)").matches ? "dark" : "light";
root.dataset.theme = new URLSearchParams(location.search).get("theme") ?? storedTheme() ?? preferred;

// A browser never fetches a module again that has failed to load, so only a reload helps. The event does not bubble.
addEventListener("error", (event) => event.target instanceof HTMLScriptElement && setTimeout(() => location.reload(), RELOAD_MS), { capture: true });

// The sign-in form starts the page itself, once it has loaded it.
addEventListener("DOMContentLoaded", () => document.forms["sign-in"] || start());
