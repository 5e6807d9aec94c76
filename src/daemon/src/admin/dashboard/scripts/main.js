// The entry point of the signed-in dashboard: it signs in, replaces the form with the page, and connects the controls.

import { describeFailure, fetchPage, send, sleep } from "./api.js";
import { openAction, openJobList, startDialog } from "./dialog.js";
import { updateHistory, updateInspector } from "./inspector.js";
import { selectedNodes, startSelection } from "./selection.js";
import { load, signOut, store } from "./session.js";

const RETRY_MS = 3000;
// What a header can carry. Real tokens are far shorter.
const TOKEN = /^[!-~]{1,1000}$/;

const form = document.forms["sign-in"];
const fields = form.querySelector("fieldset");
const notice = document.getElementById("notice");

// Asks the other members for their addresses in advance, because they are needed when this one no longer responds.
async function findOtherMembers() {
  const urls = new Map();
  dashboard.urlOfMember = (member) => urls.get(member);
  for (const member of dashboard.otherMembers()) {
    const endpoint = await send({ request: "at", member, question: { request: "endpoint" } }).catch(() => null);
    if (endpoint) urls.set(member, `https://${endpoint.address}/`);
  }
}

function show(page) {
  document.title = page.title;
  document.body.replaceChildren(...page.body.childNodes);
  Object.assign(dashboard, { fetchPage, describeFailure });
  dashboard.start();
  addEventListener("refreshed", updateInspector);
  addEventListener("changed", updateHistory);
  updateInspector();
  startSelection();
  startDialog();
  findOtherMembers();
}

function askForToken(message) {
  notice.textContent = message;
  fields.disabled = false;
  form.token.focus();
  form.token.select();
}

async function signIn(event) {
  event.preventDefault();
  const token = form.token.value.trim();
  if (!TOKEN.test(token)) return askForToken("This is not an API token. A token is one word that begins with “clt.”.");
  fields.disabled = true;
  try {
    const page = await fetchPage(location.href, undefined, token);
    store("token", token);
    show(page);
  } catch (error) {
    askForToken(describeFailure(error));
  }
}

// Continues after a reload. Only a member that rejects the token ends the session.
async function resume() {
  fields.hidden = true;
  document.getElementById("sign-out").hidden = false;
  notice.textContent = "Loading…";
  while (load("token")) {
    try {
      return show(await fetchPage(location.href));
    } catch (error) {
      notice.textContent = `${describeFailure(error)} You are still signed in, and the page keeps trying.`;
    }
    await sleep(RETRY_MS);
  }
}

function onClick(event) {
  const control = event.target.closest("button");
  if (!control) return;
  if (control.id === "sign-out") signOut("");
  else if (control.id === "list-jobs") openJobList();
  else if (control.dataset.action) openAction(control.dataset.action, control.dataset.subject ?? selectedNodes().join(","));
}

form.addEventListener("submit", signIn);
addEventListener("click", onClick);
// The Back button must not bring back a page from before a sign-out.
addEventListener("pageshow", (event) => event.persisted && location.reload());
if (typeof dashboard === "undefined") {
  // page.js has failed to load.
  setTimeout(() => location.reload(), RETRY_MS);
} else if (load("token")) {
  resume();
} else {
  askForToken(load("notice") ?? "");
  store("notice", undefined);
}
