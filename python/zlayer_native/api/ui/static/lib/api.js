// Requests to the HTTP API, its stream of updates, and the session that authenticates them.

import { project, queryString } from "./route.js";
import { Store, keptStore } from "./store.js";

/** A server that takes longer than this is probably down. */
const ANSWER_MS = 20000;

/** The session's secret, shared by the tabs of this origin; null if signed out. */
export const secret = keptStore("localStorage", "session", null);
/** Why the last sign-in failed, or why the session ended. */
export const signInProblem = new Store(null);
secret.listen((session) => session && signInProblem.set(null));
/** Origin of the server that requests go to; "" for the one that served the page. */
export const server = new Store("");

/** A failed request. `status` is 0 if there was no response. */
export class Problem extends Error {
  constructor({ status = 0, code = "", detail = "the server does not answer", hint = "" } = {}) {
    super(detail);
    Object.assign(this, { status, code, hint });
  }

  /** Whether the same request may succeed a moment later. */
  get isPassing() {
    return this.status === 0 || this.status === 429 || this.status >= 500;
  }
}

/** Nodes, servers and sessions are the same whichever project is chosen. */
const OF_CLUSTER = /^(cluster\/nodes|cluster\/drain-preview|dashboard\/nodes|raft|projects|sign-in|whoami)\b/;

/** Without an origin the URL is relative to the page, so that a proxy may put the whole server below a prefix. */
export const apiUrl = (path, query, origin) =>
  `${origin || ".."}/api/v1/${path}${queryString({ project: OF_CLUSTER.test(path) ? null : project, ...query })}`;

/** The parameter by which a list of services or jobs covers all projects, unless one is chosen. */
export const everyProject = project ? {} : { all_projects: true };

/** Send a request to `/api/v1/PATH`, and return the response if it is a success; otherwise throw a `Problem`. */
export async function send(path, { method = "GET", query, body, signal, accept = "application/json", origin = server.value, token = secret.value } = {}) {
  const headers = { accept, ...(token && { authorization: `Bearer ${token}` }), ...(body && { "content-type": "application/json" }) };
  const options = { method, headers, signal, body: body && JSON.stringify(body), cache: "no-store", credentials: "same-origin" };
  const response = await fetch(apiUrl(path, query, origin), options).catch(() => Promise.reject(new Problem()));
  if (response.ok) return response;
  const told = await response.json().catch(() => ({}));
  const problem = new Problem({ detail: `the server answered with status ${response.status}`, ...told, status: response.status });
  if (problem.status === 401 && token && token === secret.value) {
    signInProblem.set(problem);
    secret.set(null);
  } else if (problem.code === "not_authenticated") {
    problem.message = "this is not a valid API token of this cluster";
  }
  // The server's advice is for the command line.
  if (problem.status === 401 && token) problem.hint = "paste a current API token, or run `zlayerd ui` for a link";
  throw problem;
}

export async function request(path, { signal, ...options } = {}) {
  const timeout = new AbortController();
  const abort = () => timeout.abort();
  const timer = setTimeout(abort, ANSWER_MS);
  signal?.addEventListener("abort", abort);
  try {
    const response = await send(path, { ...options, signal: timeout.signal });
    return await response.json().catch(() => Promise.reject(new Problem()));
  } finally {
    clearTimeout(timer);
    signal?.removeEventListener("abort", abort);
  }
}

/** Return a path of the API with each value escaped: path`services/${name}`. */
export const path = (parts, ...values) => String.raw(parts, ...values.map(encodeURIComponent));

/** Exchange a one-time code, or an API token, for a session. The token is not kept. */
export async function signIn({ code, token }) {
  const post = { method: "POST", origin: "" };
  try {
    code ??= (await request("sign-in/codes", { ...post, body: {}, token })).code;
    const session = await request("sign-in", { ...post, body: { code }, token: null });
    secret.set(session.secret);
  } catch (problem) {
    signInProblem.set(problem);
  }
}

/** Forget the session, in all tabs. */
export function signOut() {
  signInProblem.set(null);
  secret.set(null);
}

/** Resolve after `ms`, or as soon as `signal` aborts. */
export function sleep(ms, signal) {
  return new Promise((resolve) => {
    const timer = setTimeout(end, signal.aborted ? 0 : ms);
    signal.addEventListener("abort", end);
    function end() {
      clearTimeout(timer);
      signal.removeEventListener("abort", end);
      resolve();
    }
  });
}

/** A server sends an update at least every two seconds. */
const SILENCE_MS = 6000;
const RETRY_MS = 1000;

/** Pass each update of one connection to `onUpdate`, until it ends, fails or falls silent. */
async function read(origin, signal, onUpdate) {
  const connection = new AbortController();
  const close = () => connection.abort();
  let watchdog = setTimeout(close, SILENCE_MS);
  signal.addEventListener("abort", close);
  try {
    const response = await send("dashboard/stream", { origin, accept: "text/event-stream", signal: connection.signal });
    const reader = response.body.pipeThrough(new TextDecoderStream()).getReader();
    let unfinished = "";
    for (let part = await reader.read(); !part.done; part = await reader.read()) {
      clearTimeout(watchdog);
      watchdog = setTimeout(close, SILENCE_MS);
      const lines = (unfinished + part.value).split("\n");
      unfinished = lines.pop();
      for (const line of lines) if (line.startsWith("data:")) onUpdate(JSON.parse(line.slice(5)));
    }
  } finally {
    clearTimeout(watchdog);
    signal.removeEventListener("abort", close);
    close();
  }
}

/**
 * Follow the stream until `signal` aborts. `tell` gets `{update, origin}`, or `{lost: REASON}` after each
 * attempt that brought nothing. If the API refuses the caller, `{refused: {message, hint}}` is the last
 * message. `otherOrigins()` lists the servers to try after the page's own.
 */
export async function follow(signal, otherOrigins, tell) {
  while (!signal.aborted) {
    for (const origin of ["", ...otherOrigins()]) {
      let wasLive = false;
      const problem = await read(origin, signal, (update) => {
        wasLive = true;
        tell({ update, origin });
      }).catch((error) => error);
      if (signal.aborted) return;
      if (wasLive) break;
      // An error without a code is a proxy's.
      if (!origin && problem?.code && !problem.isPassing) return tell({ refused: { message: problem.message, hint: problem.hint } });
      tell({ lost: problem?.status ? problem.message : "" });
    }
    await sleep(RETRY_MS * (0.5 + Math.random()), signal);
  }
}
