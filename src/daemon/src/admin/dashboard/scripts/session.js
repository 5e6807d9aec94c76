// The state of this tab: its token, its selection and its dialog. It survives a reload, and ends with the tab.

// A reverse proxy may serve several collectives from one origin.
const KEY = `collective:${location.pathname}`;

let state = read();
let hasEnded = false;

// Storage throws if the browser blocks it or it is full. The state then lasts until the page is reloaded.
function read() {
  try {
    return JSON.parse(sessionStorage.getItem(KEY)) ?? {};
  } catch {
    return {};
  }
}

export function load(name) {
  return state[name];
}

export function store(name, value) {
  if (hasEnded) return;
  state[name] = value;
  try {
    // If the new state does not fit, the old one must not offer an action again that has been sent.
    sessionStorage.removeItem(KEY);
    sessionStorage.setItem(KEY, JSON.stringify(state));
  } catch {
    // See `read`.
  }
}

// Forgets the token and everything that was read with it. The sign-in form shows the notice.
export function signOut(notice) {
  if (hasEnded) return;
  const pending = state.unanswered?.length > 0 ? " The outcome of your last action is unknown; check the audit log." : "";
  state = {};
  store("notice", notice + pending);
  hasEnded = true;
  document.body.hidden = true;
  location.reload();
}
