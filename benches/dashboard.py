"""The dashboard of a large cluster: first paint, bytes, memory, and the cost of open tabs.

The workers are the load generator's, the server is real, and the tabs are Chromium's. Each tab has
its own storage, so it has its own stream, as the tabs of different people have. All the while a
node and a service change every second. The server's CPU time is read without tabs, and with them.
"""

import argparse
import contextlib
import itertools
import json
import math
import shutil
import statistics
import sys
import time
from collections.abc import Callable, Iterator
from concurrent.futures import ThreadPoolExecutor
from typing import Any

import psutil
from playwright.sync_api import Browser, Page, sync_playwright

from zlayer_native._bridge.build import UNOPTIMISED, is_optimised
from zlayer_native._bridge.load import run_load
from zlayer_native.node.temporary.local_cluster import LocalCluster

#: What the tabs show, in turn.
ROUTES = (
    "",
    "nodes",
    "services",
    "nodes?sort=name&q=1",
    "services/s0",
    "events",
    "services?sort=health",
    "nodes?sort=state",
    "servers",
    "jobs",
)
FIRST_PAINTS = 3
#: Seconds for the fleet to be there. Chosen: far beyond what it takes.
READY_SECS = 900.0

#: No name resolves, so nothing but the cluster on loopback can be reached.
ARGUMENTS = (
    "--disable-background-networking",
    "--disable-component-update",
    "--disable-gpu",
    "--no-proxy-server",
    "--host-resolver-rules=MAP * ~NOTFOUND, EXCLUDE 127.0.0.1",
)

#: Notes the time of the first frame that shows the overview with its data.
NOTE_PAINT = """
window.painted = new Promise((done) => {
  const observer = new MutationObserver(() => {
    if (!document.querySelector("main h2") || document.querySelector("[aria-busy]")) return;
    observer.disconnect();
    requestAnimationFrame(() => setTimeout(() => done(performance.now())));
  });
  observer.observe(document, {childList: true, subtree: true});
});
performance.setResourceTimingBufferSize(100000);
"""
#: Returns path, bytes as sent and bytes unpacked of everything that a tab has loaded.
LOADED = """() => [...performance.getEntriesByType("navigation"),
  ...performance.getEntriesByType("resource")].map(
    (one) => [new URL(one.name).pathname, one.encodedBodySize, one.decodedBodySize])"""


def wait_until(is_done: Callable[[], bool], what: str) -> None:
    """Ask once a second."""
    deadline = time.monotonic() + READY_SECS
    while not is_done():
        if time.monotonic() > deadline:
            raise SystemExit(f"not within {READY_SECS:g} s: {what}")
        time.sleep(1)


@contextlib.contextmanager
def fleet(workers: int, services: int, replicas: int, seconds: float) -> Iterator[LocalCluster]:
    """Run a server with workers and healthy services, for at most `seconds` once they are there."""
    with ThreadPoolExecutor(1) as pool, LocalCluster({"log.level": "warning"}) as cluster:
        over = cluster.folder / "over"
        load = {
            **cluster.load_options(workers),
            "phase": "paced",
            "replicas": True,
            "seconds": 2 * READY_SECS + seconds,
            "until_file": str(over),
        }
        swarm = pool.submit(run_load, load)

        def are_workers_ready() -> bool:
            if swarm.done():
                swarm.result()  # It ends by itself with an error alone.
            return bool(cluster.get("/api/v1/status")["workers"]["Ready"] == workers)

        def are_services_ready() -> bool:
            listed = cluster.get("/api/v1/services", limit=1000)["items"]
            return all(one["ready"] == replicas for one in listed)

        try:
            wait_until(are_workers_ready, "all workers are Ready")
            service = {"exec": ["true"], "replicas": replicas, "update": {"healthy_for": "0s"}}
            for number in range(services):
                cluster.change("PUT", f"/api/v1/services/s{number}", service)
            wait_until(are_services_ready, "all replicas are healthy")
            yield cluster
        finally:
            over.touch()


class Activity:
    """Changes a node and a service every second, and reads the server's CPU time meanwhile."""

    def __init__(self, cluster: LocalCluster) -> None:
        self._cluster = cluster
        self._server = psutil.Process(cluster.server.pid)
        self._node = cluster.get("/api/v1/cluster/nodes", limit=1)["items"][0]["id"]
        self._switch = itertools.cycle((True, False))

    def run(self, seconds: float, sleep: Callable[[float], None]) -> tuple[float, float]:
        """Return the share of a core that the server took, in percent: in all, and its loop."""
        began, before = time.monotonic(), self._cpu_seconds()
        for second in range(1, math.ceil(seconds) + 1):
            is_on = next(self._switch)
            cordon = f"/api/v1/cluster/nodes/{self._node}/cordon"
            self._cluster.change("PUT", cordon, {"cordoned": is_on})
            self._cluster.change("POST", "/api/v1/services/s0/scale", {"by": 1 if is_on else -1})
            sleep(max(0.0, began + second - time.monotonic()))
        elapsed, after = time.monotonic() - began, self._cpu_seconds()
        return 100 * (after[0] - before[0]) / elapsed, 100 * (after[1] - before[1]) / elapsed

    def _cpu_seconds(self) -> tuple[float, float]:
        whole = self._server.cpu_times()
        loop = next(one for one in self._server.threads() if one.id == self._server.pid)
        return whole.user + whole.system, loop.user_time + loop.system_time


def open_tab(browser: Browser, cluster: LocalCluster) -> tuple[Page, float]:
    """Sign a tab in, with an empty cache; return it and the milliseconds to its first paint."""
    code = cluster.change("POST", "/api/v1/sign-in/codes", {})["code"]
    page = browser.new_context(viewport={"width": 1280, "height": 800}).new_page()
    page.add_init_script(NOTE_PAINT)
    page.goto(f"{cluster.addresses.api}/ui/#code={code}")
    page.wait_for_selector("main h2", timeout=120_000)
    return page, float(page.evaluate("window.painted"))


def heap_bytes(page: Page) -> int:
    """Return what a tab's scripts hold, after a collection."""
    session = page.context.new_cdp_session(page)
    session.send("HeapProfiler.collectGarbage")
    return int(session.send("Runtime.getHeapUsage")["usedSize"])


def measure(cluster: LocalCluster, browser: Browser, args: argparse.Namespace) -> dict[str, Any]:
    """Return the figures of a cluster that is ready."""
    activity = Activity(cluster)
    without = activity.run(args.baseline_seconds, time.sleep)
    opened = [open_tab(browser, cluster) for _ in range(args.tabs)]
    tabs, paints = [page for page, _ in opened], [ms for _, ms in opened[:FIRST_PAINTS]]
    files = [sent for path, sent, _ in tabs[0].evaluate(LOADED) if path.startswith("/ui/")]
    for page, route in zip(tabs, itertools.cycle(ROUTES)):
        page.evaluate("(hash) => { location.hash = hash }", f"#/{route}")

    def sleep(seconds: float) -> None:
        tabs[0].wait_for_timeout(seconds * 1000)  # Playwright takes its messages meanwhile.

    activity.run(2, sleep)
    with_tabs = activity.run(args.seconds, sleep)
    answers = [
        (size, path)
        for page in tabs
        for path, _, size in page.evaluate(LOADED)
        if path.startswith("/api/") and not path.endswith("/stream")
    ]
    first_update = cluster.get("/api/v1/dashboard/stream")
    answers.append((len(json.dumps(first_update)), "/api/v1/dashboard/stream"))
    return {
        # The first tab also waits for the server to build its indexes.
        "first_paint_cold_ms": round(paints[0]),
        "first_paint_median_ms": round(statistics.median(paints)),
        "files": len(files),
        "files_compressed_bytes": sum(files),
        "answers": len(answers),
        "largest_answer_bytes": max(answers)[0],
        "largest_answer": max(answers)[1],
        "largest_heap_bytes": max(map(heap_bytes, tabs)),
        "server_cpu_percent_without_tabs": round(without[0], 2),
        "server_cpu_percent_of_tabs": round(with_tabs[0] - without[0], 2),
        # Nearly all of it is spent there, and the heartbeats add no noise.
        "event_loop_cpu_percent_of_tabs": round(with_tabs[1] - without[1], 2),
    }


def main() -> None:
    """Measure, and print the result."""
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--workers", type=int, default=10_000, help="size of the fleet")
    parser.add_argument("--services", type=int, default=1000, help="number of services")
    parser.add_argument("--replicas", type=int, default=10, help="replicas of each service")
    parser.add_argument("--tabs", type=int, default=20, help="open tabs")
    parser.add_argument("--seconds", type=float, default=600, help="time with the tabs open")
    parser.add_argument("--baseline-seconds", type=float, default=30, help="time without tabs")
    args = parser.parse_args()
    if min(vars(args).values()) <= 0:
        parser.error("every option must be above 0")
    program = shutil.which("chromium")
    if program is None:
        parser.error("chromium is not on the PATH: install Debian's package of that name")
    if not is_optimised():
        print(f"warning: {UNOPTIMISED}", file=sys.stderr)
    seconds = args.seconds + args.baseline_seconds
    with (
        fleet(args.workers, args.services, args.replicas, seconds) as cluster,
        sync_playwright() as playwright,
        contextlib.closing(
            playwright.chromium.launch(executable_path=program, args=ARGUMENTS)
        ) as browser,
    ):
        result = measure(cluster, browser, args)
    print(json.dumps({**vars(args), "is_optimised": is_optimised(), **result}))


if __name__ == "__main__":
    main()
