// The client of the HTTP API. URLs are relative, so that a reverse proxy can serve the page below a path.

import { load, signOut } from "./session.js";

const DEADLINE_MS = 30_000;
// The deadline of a request that waits for BMCs.
export const BMC_DEADLINE_MS = 120_000;
// The time beyond the deadline in which the member checks the token and its response travels.
const MARGIN_MS = 6000;
const PAGE_DEADLINE_MS = 4000;
// If this many responses in a row came from one daemon, no proxy spreads the requests over several members.
const STICKY_AFTER = 4;

// The daemons that have sent the latest responses.
let instances = [];

// A failed request. It has a `code` and a `status` only if the response came from a member.
export class ApiError extends Error {
  constructor({ message, hint, code, questions }, status) {
    super(message);
    Object.assign(this, { hint, code, questions, status });
  }

  // Whether a change has certainly not been made. Even "no quorum" may be the response to a second attempt, because
  // browsers resend a request if a reused connection breaks.
  get isRefusal() {
    return this.status < 500;
  }
}

function errorOf(response, text) {
  try {
    const { error } = JSON.parse(text);
    if (error.exit) return new ApiError(error, response.status);
  } catch {
    // A proxy has its own error pages.
  }
  return new ApiError({ message: `Unexpected response with HTTP status ${response.status}.` });
}

async function exchange(url, { body, headers, signal, deadlineMs, token = load("token") }) {
  const timeout = AbortSignal.timeout(deadlineMs + MARGIN_MS);
  let response;
  let text;
  try {
    response = await fetch(url, {
      method: body ? "POST" : "GET",
      headers: {
        authorization: `Bearer ${token}`,
        "content-type": "application/json",
        "collective-deadline-ms": deadlineMs,
        ...headers,
      },
      body,
      cache: "no-store",
      redirect: "error",
      signal: signal ? AbortSignal.any([signal, timeout]) : timeout,
    });
    text = await response.text();
  } catch {
    throw new ApiError({ message: "This member is not responding." });
  }
  const instance = response.headers.get("collective-instance");
  if (instance) instances = [instance, ...instances].slice(0, STICKY_AFTER);
  if (response.ok) return text;
  const error = errorOf(response, text);
  if (error.code === "unauthenticated" && load("token")) signOut(`You were signed out: ${error.message}.`);
  throw error;
}

// Sends a request. `named_at` has 64 bits, which a number would round, so the page holds it as a string.
export async function send(request, options = {}) {
  const body = JSON.stringify(request).replace(/"named_at":"(\d+)"/, '"named_at":$1');
  const text = await exchange("v1/requests", { deadlineMs: DEADLINE_MS, ...options, body });
  return JSON.parse(text.replace(/"named_at":\s*(\d+)/, '"named_at":"$1"'));
}

// Sends a change with the IDs of the `accepted` questions, and with the headers by which members refuse it if the browser
// resends it.
export function sendChange(request, { key, accepted = [] }, deadlineMs = DEADLINE_MS) {
  const headers = { "collective-request-id": key, "collective-answers": ["user", ...accepted].join(", ") };
  if (new Set(instances).size === 1) headers["collective-instance"] = instances[0];
  return send(request, { headers, deadlineMs });
}

export async function fetchPage(url, signal, token) {
  return dashboard.parsePage(await exchange(url, { signal, token, deadlineMs: PAGE_DEADLINE_MS }));
}

// Explains why the page could not be loaded.
export function describeFailure(error) {
  if (error.code === "no_quorum") return "Tokens cannot be checked, because this member has no quorum.";
  if (error.code === "unauthenticated") return `Sign-in failed: ${error.message}.`;
  if (error.code) return `Tokens cannot be checked: ${error.message}.`;
  if (error instanceof ApiError) return error.message;
  return "The response is not the dashboard. A proxy may have removed the Authorization header.";
}

export function sleep(milliseconds) {
  return new Promise((resolve) => setTimeout(resolve, milliseconds));
}
