// Reads a log part after part: from a WebSocket, or by polling where none can be opened.

import { Problem, apiUrl, request, secret, server, sleep } from "./api.js";
import { isPaused } from "./live.js";
import { LINES_MAX } from "./log_lines.js";

/** Milliseconds until the next request: at the log's end or after a break, and while there is more. */
const POLL_MS = 1000;
const CATCH_UP_MS = 50;
/** A server sends a message at least every five seconds, unless it hangs. */
const SILENCE_MS = 12000;
/** Characters a second from a socket. A browser can't slow the sender down, so beyond this it closes the socket for a moment. */
const RATE_MAX = 2_000_000;

/** Give `take` each part while it returns true. Resolve to whether any message came; reject with the server's last word. */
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

/** Call `show` with each `{part}` or `{problem}`, until `signal` aborts or a problem is final. After a break, go on at the cursors. */
export async function readLog(path, fixed, signal, show) {
  let cursors = null;
  /** The server that answers requests, but to which no socket could be opened. */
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
      const isRead = !isWanted() || (origin !== polled && (await readSocket(apiUrl(path, { ...query, tail: LINES_MAX }, origin), signal, take)));
      // A browser does not tell why a handshake failed; the answer to a request does.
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
