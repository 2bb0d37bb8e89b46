// A document of the API that is fetched again when the stream says that it has changed.

import { request } from "./api.js";
import { isPaused, updates } from "./live.js";
import { queryString } from "./route.js";
import { Store } from "./store.js";
import { useLayoutEffect, useRef, useState } from "./view.js";

/** Minimum time between two fetches, however busy the cluster is. */
const GAP_MS = 2000;
/** Maximum time between two fetches: the stream does not report ages, such as that of a heartbeat. */
const AGE_MS = 10000;

const changesMade = new Store(0);

/** Refetch everything that is shown, because the user has changed something. */
export const refreshAll = () => changesMade.set(changesMade.value + 1);

export const nodesChanged = (update) => update.nodes_changed;
export const jobsChanged = (update) => update.jobs;
export const servicesChanged = ({ services }) => services === null || services.length > 0;
export const serviceChanged = (name) => ({ services }) => services === null || services.includes(name);

/**
 * Return `{data, problem}` of a path; neither while it loads, or if the path is null.
 *
 * `changed(update)` says whether an update concerns it. When only `query` changes, or after a problem that
 * may pass, the last data stay. A resource that `isFixed` is fetched until that succeeds, and then no more;
 * any other at least every `ageMs`.
 */
export function useResource(path, { query, changed, isFixed = false, ageMs = AGE_MS } = {}) {
  const [state, setState] = useState({});
  const concerns = useRef();
  concerns.current = changed;

  useLayoutEffect(() => {
    if (!path) return;
    const leaving = new AbortController();
    let fetchedAt = 0;
    let [isFetching, isDue, isFinal] = [false, false, false];
    let timer;

    async function fetchNow() {
      clearTimeout(timer);
      isDue = isFetching;
      if (isFetching || isFinal) return;
      isFetching = true;
      fetchedAt = performance.now();
      const { data, problem } = await request(path, { query, signal: leaving.signal }).then(
        (data) => ({ data }),
        (problem) => ({ problem }),
      );
      if (leaving.signal.aborted) return;
      setState((old) => ({ path, problem, data: problem?.isPassing && old.path === path ? old.data : data }));
      isFetching = false;
      isFinal = isFixed && !problem;
      fetchAfter(isDue || problem?.isPassing ? GAP_MS : ageMs);
    }
    function fetchAfter(gap) {
      clearTimeout(timer);
      // A reset follows when the tab is shown again, or the pause ends.
      timer = setTimeout(() => document.hidden || isPaused.value || fetchNow(), fetchedAt + gap - performance.now());
    }
    const stops = [
      changesMade.listen(fetchNow),
      updates.listen((update) => {
        if (!update.reset && !concerns.current?.(update)) return;
        isDue = true;
        if (!isFetching) fetchAfter(GAP_MS);
      }),
    ];
    fetchNow();
    return () => {
      leaving.abort();
      clearTimeout(timer);
      for (const stop of stops) stop();
    };
  }, [path, queryString(query)]);

  return path && state.path === path ? state : {};
}

/** Return the API's `sort` and `order` for a table's order such as `-name`. */
export const sorting = (order) => ({ sort: order.replace(/^-/, ""), order: order.startsWith("-") ? "desc" : "asc" });
