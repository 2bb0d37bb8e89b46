// The cluster's present state, kept current by one stream for all visible tabs.
//
// A browser opens at most six connections to a server, so a stream for each tab would soon block all
// requests. The tab that holds a lock reads the stream, and passes each message on to the others.

import { follow, secret, server } from "./api.js";
import { project } from "./route.js";
import { Store } from "./store.js";

/** The tab that reads the stream sends a message at least every eight seconds, unless it hangs. */
const READER_SILENCE_MS = 12000;
/** A summary covers one project, so only tabs with the same project share a stream. */
const NAME = project ? `zlayer.stream.${project}` : "zlayer.stream";

/** The newest summary, with `received_ms` by the browser's clock; null before the first. */
export const summary = new Store(null);
/** `{ids, letters}`: each node's id, and the letter of its state. */
export const fleet = new Store({ ids: [], letters: [] });
/** The newest update, which says what has changed. */
export const updates = new Store(null);
/** Null while the stream is connected; otherwise `{reason}`. */
export const lost = new Store(null);
/** Why the API refuses the stream, such as a project that the caller may not see; otherwise null. */
export const refusal = new Store(null);
export const isPaused = new Store(false);

const channel = new BroadcastChannel(NAME);
/** The state according to the stream. The stores follow it unless the page is paused. */
let told = null;
/** All origins seen: a server's list omits that server. */
let origins = [];
/** Aborts this tab's reading, or its wait for the lock. Null while hidden or signed out. */
let part = null;
let isReader = false;
let watchdog;

function positionOf(runs, id) {
  let before = 0;
  for (const [first, count] of runs) {
    if (id >= first && id < first + count) return before + id - first;
    before += count;
  }
  return -1;
}

/** Return the letter of a node's state; undefined if the node is not known. */
export const letterOf = (id) => fleet.value.letters[positionOf(fleet.value.runs ?? [], id)];

function fleetAfter({ map, nodes }) {
  if (map) {
    const ids = map.ids.flatMap(([first, count]) => Array.from({ length: count }, (_, step) => first + step));
    return { runs: map.ids, ids, letters: [...map.states] };
  }
  if (!nodes?.length) return told.fleet;
  const letters = [...told.fleet.letters];
  for (const [id, letter] of nodes) letters[positionOf(told.fleet.runs, id)] = letter;
  return { ...told.fleet, letters };
}

/** Return an update that brings a page up to date from any state. */
function wholeUpdate() {
  const map = { ids: told.fleet.runs, states: told.fleet.letters.join("") };
  return { reset: true, summary: told.summary, map, services: [], events: [] };
}

function show(update) {
  summary.set(told.summary);
  fleet.set(told.fleet);
  updates.set(update);
}

function take({ update, origin, refused = null, lost: reason }) {
  refusal.set(refused);
  if (refused) return lost.set(null);
  if (!update) return lost.set({ reason: reason || lost.value?.reason });
  if (!told && !update.map) return;
  told = { summary: { ...update.summary, received_ms: Date.now() }, fleet: fleetAfter(update) };
  origins = [...new Set([origin, ...update.summary.other_urls])].filter(Boolean);
  server.set(origin);
  lost.set(null);
  if (!isPaused.value || !summary.value) show(update);
}

async function readForAll(signal) {
  isReader = true;
  clearTimeout(watchdog);
  await follow(signal, () => origins, (message) => {
    channel.postMessage(message);
    take(message);
  });
}

function watchReader() {
  clearTimeout(watchdog);
  watchdog = setTimeout(() => join({ steal: true }), READER_SILENCE_MS);
}

/** Rejoin the shared stream if the tab is visible and signed in; otherwise leave it. */
function join({ steal = false } = {}) {
  part?.abort();
  clearTimeout(watchdog);
  isReader = false;
  part = secret.value && !document.hidden ? new AbortController() : null;
  if (!part) return;
  const { signal } = part;
  // Locks need HTTPS or loopback.
  if (!navigator.locks) return void readForAll(signal);
  watchReader();
  channel.postMessage({ joined: true });
  navigator.locks
    .request(NAME, steal ? { steal } : { signal }, () => signal.aborted || readForAll(signal))
    .catch((error) => signal.aborted || (error.name === "AbortError" ? join() : readForAll(signal)));
}

channel.onmessage = ({ data }) => {
  if (data.joined) {
    if (isReader && told && !lost.value) channel.postMessage({ update: wholeUpdate(), origin: server.value });
  } else if (part && !isReader) {
    watchReader();
    take(data);
  }
};

/** Begin to follow the cluster, whenever there is a session. */
export function startLive() {
  document.addEventListener("visibilitychange", () => join());
  isPaused.listen((is) => is || !told || show(wholeUpdate()));
  secret.listen(() => {
    told = null;
    summary.set(null);
    lost.set(null);
    refusal.set(null);
    join();
  });
  join();
}

/** Return the cluster's time at the newest summary, in Unix milliseconds. */
export const now = () => summary.value?.now_ms ?? Date.now();
