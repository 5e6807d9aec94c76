// The dialog that previews an action, asks for confirmation, sends it once, and reports the results.
//
// Its state is stored before the request is sent, so that not even a reload offers the same confirmation twice.

import { ACTIONS, execute } from "./actions.js";
import { sleep } from "./api.js";
import { button, element, fill, nodeCount, note, problem, progress, warning } from "./dom.js";
import { UNKNOWN, drawJob, isAtRest, listJobs, readJob } from "./jobs.js";
import { drawNames, drawPlaces } from "./names.js";
import { load, store } from "./session.js";

const POLL_MS = 1000;
const TYPING_MS = 250;

let dialog;
// The ID of the control that opened the dialog. A refresh may replace the element.
let openerId;

// Replaces the content of the dialog. Work for the earlier content ends when it finds its elements disconnected.
function open(title, content, ...buttons) {
  const heading = element("h2", title);
  heading.id = "dialog-title";
  const close = button("Close", () => dialog.close());
  fill(dialog, heading, element("div.body", content), element("footer.buttons", close, buttons));
  if (!dialog.open) {
    openerId = document.activeElement.id;
    dialog.showModal();
  }
  const field = dialog.querySelector("input[type=text]") ?? dialog.querySelector("input:checked") ?? dialog.querySelector("input");
  (field ?? close).focus();
}

function liveRegion(...content) {
  const region = element("div.outcome", content);
  region.setAttribute("role", "status");
  return region;
}

function input(properties) {
  return Object.assign(element("input"), { autocomplete: "off" }, properties);
}

function drawField({ name, type, label, choices, initial, destructive = [] }, values) {
  const value = values[name] ?? initial;
  if (type === "checkbox") return element("label.check", input({ name, type, checked: Boolean(value) }), label);
  if (type === "text") return element("label.text", label, input({ name, type, required: true, value: value ?? "" }));
  const options = choices.map((choice) =>
    element(destructive.includes(choice) ? "label.destructive" : "label", input({ name, type, required: true, value: choice, checked: choice === value }), choice),
  );
  return element("fieldset.choices", element("legend", label), options);
}

function titleOf(label, subject) {
  const names = subject.split(",");
  return `${label} ${names.length === 1 ? subject : nodeCount(names.length)}`;
}

function namesOf(subject) {
  return subject.includes(",") && drawNames(subject.split(","));
}

// The summary arrives later, so that it does not delay the form.
function placesOf(subject) {
  if (!subject.includes(",")) return null;
  const summary = element("div.location");
  drawPlaces(subject).then((places) => fill(summary, places));
  return summary;
}

function unknownOutcome(cause) {
  return element("div.message.warning", element("strong", "Outcome unknown"), element("p", cause), element("p", UNKNOWN));
}

// Returns what the user agrees to. Counts and times may change without another question, but a new warning may not.
function termsOf(plan) {
  const warnings = plan.preview.flat(Infinity).filter((part) => part && part.matches(".warning"));
  return JSON.stringify([plan.request, plan.namedAt, warnings.map((part) => part.textContent)]);
}

// The form of one action, up to its confirmation.
class Confirmation {
  constructor(state) {
    this.state = state;
    this.action = ACTIONS[state.action];
    const title = titleOf(this.action.label, state.subject);
    this.fields = element("fieldset", this.action.fields?.map((field) => drawField(field, state.values)));
    this.form = element("form", this.fields);
    this.preview = liveRegion();
    this.confirmButton = button(title, () => this.confirm());
    Object.assign(this.confirmButton, { id: "confirm", className: "primary" });
    this.form.addEventListener("input", (event) => this.update(event.target.type === "text" ? TYPING_MS : 0));
    this.form.addEventListener("submit", () => this.confirmButton.focus());
    open(title, [namesOf(state.subject), placesOf(state.subject), this.form, this.preview], this.confirmButton);
    this.update(0);
  }

  isCurrent(values) {
    return dialog.open && this.form.isConnected && values === this.state.values;
  }

  async update(delayMs) {
    const values = Object.fromEntries(new FormData(this.form));
    this.state.values = values;
    store("dialog", this.state);
    this.confirmButton.disabled = true;
    if (!this.form.checkValidity()) return fill(this.preview);
    fill(this.preview, note("Checking…"));
    await sleep(delayMs);
    const plan = this.isCurrent(values) && (await this.tryToPlan());
    if (plan) this.offer(plan);
  }

  // Returns nothing if the member refuses, or if the form has changed meanwhile.
  async tryToPlan() {
    const { subject, values } = this.state;
    try {
      const plan = await this.action.plan(subject, values);
      return this.isCurrent(values) ? plan : null;
    } catch (error) {
      if (this.isCurrent(values)) {
        fill(this.preview, problem(error), note("Nothing was changed."), button("Check again", () => this.update(0)));
      }
      return null;
    }
  }

  // Returns what a plan is sent to. It is empty if all nodes are skipped.
  subjectOf(plan) {
    return plan.nodes?.join(",") ?? this.state.subject;
  }

  offer(plan, notice) {
    this.terms = termsOf(plan);
    const hasPreview = plan.preview.some(Boolean);
    fill(this.preview, notice, hasPreview && element("div.preview", element("h3", "Not sent yet. If you confirm, the result will be"), plan.preview));
    const label = plan.label ?? this.action.label;
    const subject = this.subjectOf(plan);
    fill(this.confirmButton, subject ? titleOf(label, subject) : label);
    this.confirmButton.classList.toggle("destructive", Boolean(plan.isDestructive));
    this.confirmButton.disabled = !subject;
  }

  async confirm() {
    this.confirmButton.disabled = true;
    this.fields.disabled = true;
    fill(this.preview, note("Checking again before sending…"));
    // The dialog may have been open for hours.
    const plan = await this.tryToPlan();
    this.fields.disabled = false;
    if (!plan) return;
    if (termsOf(plan) === this.terms) {
      return sendOnce(this.confirmButton.textContent, plan.request, { ...this.state, subject: this.subjectOf(plan) }, plan.exceptions);
    }
    this.offer(plan, warning("Nothing was sent, because a node was renamed or the warnings have changed. Review and confirm again."));
  }
}

// `exceptions` describe the selected nodes that the request leaves out.
async function sendOnce(title, request, state, exceptions) {
  const { subject, key } = state;
  // The dialog may be closed, or show something else, while the request is on its way.
  store("unanswered", [...(load("unanswered") ?? []), { key, title, subject }]);
  store("dialog", undefined);
  const bar = element("div", progress());
  const region = liveRegion(note("Waiting for the result… Keep this tab open."), bar);
  open(title, region);
  let result;
  try {
    result = await execute(request, state, (finished, all) => fill(bar, progress(finished, all)));
  } catch (error) {
    const isUnknown = !error.isRefusal;
    result = { content: [namesOf(subject), isUnknown ? unknownOutcome(error.message) : problem(error)], isUnknown, questions: error.questions };
  }
  // A dialog that was closed comes back with its result, but does not replace another one.
  while (dialog.open && !region.isConnected) await sleep(POLL_MS);
  if (result.isUnknown) forgetOnClose([key]);
  else forget([key]);
  if (result.questions) return askQuestions(title, result.questions, state, (answered) => sendOnce(title, request, answered, exceptions));
  if (result.job) return followJob(title, result.job, [result.content, exceptions], request.order);
  if (!dialog.open) open(title, region);
  fill(region, result.content, exceptions);
  showChanges();
}

// Shows the questions of a refused change, and repeats it if the user accepts them. Their hints are for the command line.
function askQuestions(title, questions, state, repeat) {
  const accepted = [...(state.accepted ?? []), ...questions.map((question) => question.id)];
  const accept = button(title, () => {
    accept.disabled = true;
    repeat({ ...state, accepted, key: newKey() });
  });
  Object.assign(accept, { id: "confirm", className: "primary destructive" });
  const draw = ({ lines, text }) => [lines.map((line) => element("p", line.text)), warning(text)];
  open(title, [note("Nothing was changed yet."), questions.map(draw)], accept);
}

function newKey() {
  return `dashboard-${crypto.getRandomValues(new Uint32Array(4)).join("-")}`;
}

// Forgets requests whose outcome the user has seen.
function forget(keys) {
  store("unanswered", load("unanswered").filter(({ key }) => !keys.includes(key)));
}

function forgetOnClose(keys) {
  dialog.addEventListener("close", () => forget(keys), { once: true });
}

// Reports the requests that were on their way when the page was reloaded.
function showUnanswered(requests) {
  const title = requests.map((request) => request.title).join("; ");
  open(title, [requests.map(({ subject }) => namesOf(subject)), unknownOutcome("The page was reloaded without a result.")]);
  forgetOnClose(requests.map(({ key }) => key));
}

// The manager records a new state just after it has answered, so the page is read twice.
async function showChanges() {
  dashboard.refresh();
  await sleep(POLL_MS);
  dashboard.refresh();
  dispatchEvent(new Event("changed"));
}

// Shows a job for as long as the dialog is open, because others may resume or retry it. `order` is the one just sent.
async function followJob(title, id, notes, order) {
  store("dialog", { title, job: id });
  const region = liveRegion(note("Waiting for the result…"));
  const contact = liveRegion();
  open(title, [notes, contact, region]);
  let wasAtRest = false;
  while (region.isConnected) {
    try {
      const job = await readJob(id);
      const bar = progress(job.nodes.length - job.counts.waiting - job.counts.running, job.nodes.length);
      const next = liveRegion(!isAtRest(job) && [bar, note("The job continues if you close this dialog.")], drawJob(job, order));
      if (!next.isEqualNode(region)) fill(region, [...next.childNodes]);
      fill(contact);
      if (isAtRest(job) && !wasAtRest) showChanges();
      wasAtRest = isAtRest(job);
      // A large job is expensive to read, so each node adds a millisecond.
      await sleep(POLL_MS + job.nodes.length);
    } catch (error) {
      fill(contact, warning(`The state of job ${id} is unknown, and the action is not repeated. ${error.message}`));
      await sleep(POLL_MS);
    }
  }
}

// `subject` is a job, a member, or the names of nodes with commas between them.
export function openAction(action, subject) {
  new Confirmation({ action, subject, values: {}, key: newKey() });
}

export async function openJobList() {
  store("dialog", { isJobList: true });
  const list = element("div", note("Loading…"));
  open("Jobs", list);
  while (list.isConnected) {
    const next = element("div", await listJobs((id) => followJob(`Job ${id}`, id)).catch(problem));
    // An update must not swallow a click.
    if (!next.isEqualNode(list) && !list.matches(":active")) replaceKeepingFocus(list, next);
    await sleep(POLL_MS);
  }
}

// Gives the focus to the button with the same label, or to the first one of the dialog if that is gone.
function replaceKeepingFocus(list, next) {
  const label = list.contains(document.activeElement) && document.activeElement.ariaLabel;
  fill(list, [...next.childNodes]);
  if (label) (list.querySelector(`[aria-label="${CSS.escape(label)}"]`) ?? dialog.querySelector("button")).focus();
}

export function openMessage(title, message) {
  open(title, problem({ message }));
}

// Shows warnings, and calls `proceed` if the user accepts them.
export function openQuestion(title, warnings, label, proceed) {
  const accept = button(label, () => {
    dialog.close();
    proceed();
  });
  open(title, warnings.map(warning), accept);
}

function onClose() {
  // The event is queued, so the next dialog may be open already.
  if (dialog.open) return;
  fill(dialog);
  store("dialog", undefined);
  // An action may remove its own button, as "Cancel" does.
  (document.getElementById(openerId) ?? document.getElementById("list-jobs")).focus({ preventScroll: true });
}

// The second half of a double click, or a key that is held, would hit whatever has appeared in that place.
function ignoreRepetition(event) {
  if (event.detail > 1 || (event.repeat && event.key === "Enter")) {
    event.preventDefault();
    event.stopPropagation();
  }
}

// Connects the dialog, and restores the one that was open before a reload.
export function startDialog() {
  dialog = document.getElementById("dialog");
  dialog.addEventListener("close", onClose);
  dialog.addEventListener("click", ignoreRepetition, { capture: true });
  dialog.addEventListener("keydown", ignoreRepetition, { capture: true });
  const unanswered = load("unanswered") ?? [];
  if (unanswered.length > 0) return showUnanswered(unanswered);
  const state = load("dialog");
  if (!state) return;
  if (state.job) followJob(state.title, state.job);
  else if (state.isJobList) openJobList();
  else new Confirmation(state);
}
