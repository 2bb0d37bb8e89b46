// The guard's lines in a log, as people read them. `cli/verbs/service/guard_notes.py` does the same for the command line.

import { bytes, duration, words } from "./format.js";

/** Begins the line about the end of a process; the rest of it is JSON. */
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

/** Return the record of a process's end as a sentence, and any other line as it is. */
export function readable(line) {
  if (!line.startsWith(ENDED)) return line;
  let end;
  try {
    end = JSON.parse(line.slice(ENDED.length));
  } catch {
    return line; // Cut short.
  }
  if (typeof end?.reason !== "string" || typeof end.ran_ms !== "number") return line;
  return `ended after ${end.ran_ms < 1000 ? `${end.ran_ms} ms` : duration(end.ran_ms)}: ${why(end)}`;
}
