// The last lines of a log, assembled from the pieces that the API returns.

import { Problem, apiUrl, request, secret, server, sleep } from "./api.js";
import { bytes, duration, words } from "./format.js";
import { isPaused } from "./live.js";

export const LINES_MAX = 2000;
/** Number of lines that are kept of an attempt that failed. */
export const LAST_LINES = 12;
const LINE_CHARACTERS_MAX = 4000;
/** A terminal's colours and cursor movements. */
const ESCAPES = /\x1b\[[0-9;?]*[A-Za-z]/g;

export const isOutput = ({ stream }) => stream !== "guard";

export class LogLines {
  /** `{id, replica, node_name, stream, at_ms, text}`, oldest first. */
  lines = [];
  /** Whether older lines were dropped. */
  isCut = false;
  /** `{end, lines}` of the newest attempt that failed: the guard's line about its end, and its last output. */
  failure = null;
  #count = 0;
  /** The incomplete last line, by replica and stream. */
  #unfinished = new Map();

  add({ text, ...source }) {
    const key = `${source.replica} ${source.fence} ${source.stream}`;
    const parts = text.split("\n");
    // Skip the lines that would be dropped immediately.
    if (parts.splice(0, parts.length - LINES_MAX - 2).length) this.#unfinished.delete(key);
    parts.forEach((part, index) => {
      const isEnded = index < parts.length - 1;
      if (!part && !isEnded) return;
      let line = this.#unfinished.get(key);
      if (!line) this.lines.push((line = { ...source, id: this.#count++, text: "" }));
      // A progress bar returns to the start of its line, and writes it again.
      let shown = (line.text + part).replace(ESCAPES, "").split(/\r+(?=[^\r])/).at(-1);
      const end = isEnded && source.stream === "guard" && endIn(shown);
      if (end) {
        shown = `ended after ${end.ran_ms < 1000 ? `${end.ran_ms} ms` : duration(end.ran_ms)}: ${why(end)}`;
        this.#endAttempt(line, end);
      }
      line.text = shown.length > LINE_CHARACTERS_MAX ? `${shown.slice(0, LINE_CHARACTERS_MAX)}…` : shown;
      if (isEnded) this.#unfinished.delete(key);
      else this.#unfinished.set(key, line);
    });
    if (this.lines.length > LINES_MAX) this.#dropOldest();
  }

  #endAttempt(line, { reason, code }) {
    // A service has failed even if it exits with 0.
    const isIntended = reason === "stopped" || reason === "fence" || (code === 0 && line.task != null);
    if (!isIntended) {
      const start = this.lines.findLastIndex(({ fence, isEnd }) => isEnd && fence === line.fence) + 1;
      const output = this.lines.slice(start).filter((other) => other.fence === line.fence && isOutput(other));
      this.failure = { end: line, lines: output.slice(-LAST_LINES) };
    }
    line.isEnd = true;
  }

  #dropOldest() {
    this.lines = this.lines.slice(-LINES_MAX);
    this.isCut = true;
    for (const [key, line] of this.#unfinished) if (line.id < this.lines[0].id) this.#unfinished.delete(key);
  }
}

// Renders the guard's lines for people. `cli/verbs/service/guard_notes.py` does the same for the command line.

/** Prefix of the line that reports a process's exit. The rest of the line is JSON. */
const ENDED = "ended: ";
/** Linux's signals, from 1. */
const SIGNALS = "HUP INT QUIT ILL TRAP ABRT BUS FPE KILL USR1 SEGV USR2 PIPE ALRM TERM".split(" ");

function why(end) {
  switch (end.reason) {
    case "code":
      return `exit code ${end.code}`;
    case "signal":
      return `killed by ${SIGNALS[end.signal - 1] ? `SIG${SIGNALS[end.signal - 1]}` : `signal ${end.signal}`}`;
    case "oom":
      return end.limit == null ? "out of memory" : `out of memory (limit ${bytes(end.limit)})`;
    case "probe":
      return `unhealthy: ${end.detail}`;
    case "timeout":
      return "timed out";
    case "fence":
      return "stopped: the worker's lease has ended";
    case "stopped":
      return end.killed ? "killed, because it did not stop in time" : "stopped";
    case "spawn":
    case "machine":
      return `could not start: ${end.detail}`;
    case "port_taken":
      return `port ${end.port} is in use by another process`;
    default:
      return words(end.reason);
  }
}

/** Return the record of a process's end, if the line has one. */
function endIn(line) {
  try {
    const end = line.startsWith(ENDED) && JSON.parse(line.slice(ENDED.length));
    return typeof end?.reason === "string" && typeof end.ran_ms === "number" && end;
  } catch {
    return false; // Truncated.
  }
}

// Reads a log part after part: from a WebSocket, or by polling where none can be opened.

/** Milliseconds until the next request: at the end of the log or after a disconnect, and while there is more. */
const POLL_MS = 1000;
const CATCH_UP_MS = 50;
/** A server sends a message at least every five seconds, unless it hangs. */
const SILENCE_MS = 12000;
/** Maximum characters per second from a socket. A browser can't apply backpressure, so above this it closes the socket briefly. */
const RATE_MAX = 2_000_000;

/** Pass each part to `take` while it returns true. Resolve to whether any message arrived; reject with the server's error. */
function readSocket(url, signal, take) {
  return new Promise((resolve, reject) => {
    const socket = new WebSocket(new URL(url, location).href.replace(/^http/, "ws"), ["zlayer.v1", `bearer.${secret.value}`]);
    let [room, heardAt] = [RATE_MAX, 0];
    let watchdog = setTimeout(end, SILENCE_MS);
    function end() {
      clearTimeout(watchdog);
      signal.removeEventListener("abort", end);
      socket.close();
      resolve(heardAt > 0);
    }
    signal.addEventListener("abort", end);
    socket.onclose = end;
    socket.onmessage = ({ data, timeStamp }) => {
      clearTimeout(watchdog);
      watchdog = setTimeout(end, SILENCE_MS);
      room = Math.min(room + ((timeStamp - heardAt) / 1000) * RATE_MAX, RATE_MAX) - data.length;
      heardAt = timeStamp;
      const part = JSON.parse(data);
      if (part.end) reject(new Problem(part.end));
      if (part.end || (part.items && !take(part)) || room < 0) end();
    };
  });
}

const hasMore = ({ items, more, replicas }) =>
  items.length > 0 && (more ?? replicas.some(({ position, end, failed, ended }) => !failed && !ended && (end == null || position < end)));

/** Call `show` with each `{part}` or `{problem}`, until `signal` aborts or a problem is permanent. Reconnects resume at the cursors. */
export async function readLog(path, fixed, signal, show, tail = LINES_MAX) {
  let cursors = null;
  /** The server that responds to requests, but to which no socket could be opened. */
  let polled = null;
  const isWanted = () => !signal.aborted && (cursors === null || !(document.hidden || isPaused.value));
  function take(part) {
    if (!isWanted()) return false;
    cursors = part.cursors;
    show({ part });
    return true;
  }
  while (!signal.aborted) {
    const [origin, query] = [server.value, { ...fixed, brief: true, cursors }];
    let pause = POLL_MS;
    try {
      const isRead = !isWanted() || (origin !== polled && (await readSocket(apiUrl(path, { ...query, tail }, origin), signal, take)));
      // A browser does not report why a handshake failed; the response to a plain request does.
      if (!isRead && !signal.aborted) {
        const part = await request(path, { query, origin, signal });
        polled = origin;
        if (take(part) && hasMore(part)) pause = CATCH_UP_MS;
      }
    } catch (problem) {
      if (!signal.aborted) show({ problem });
      if (!problem.isPassing) return;
    }
    await sleep(pause, signal);
  }
}
