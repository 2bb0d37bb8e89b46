"""Finds daemons that keep restarting, from the API alone."""

import time
from collections import Counter
from collections.abc import Iterator

from zlayer_native.cli import output
from zlayer_native.cli.verbs.upgrade.daemons import (
    read_servers,
    read_workers,
    repeat_until,
    retried,
)
from zlayer_native.client.http.client import Api
from zlayer_native.client.http.paging import PAGE_MAX
from zlayer_native.errors import ApiError
lazy from zlayer_native.client.generated.documents import Event

#: A worker keeps restarting if it has started this often within this many minutes.
_STARTS_MIN, _WINDOW_MINUTES = 3, 30
#: Well below the time for which a restarting server is away: systemd alone waits 2 s.
_POLL_SECS = 0.25


def find_restarting_daemons(api: Api, watch_secs: float) -> Iterator[str]:
    """Describe each daemon that has restarted repeatedly, or does so within `watch_secs`.

    The events count the starts of workers. The cluster has no such record of servers, so they
    have to be watched.
    """
    before = {worker.id: worker.incarnation for worker in read_workers(api)}
    yield from _watch_servers(api, watch_secs)
    starts = retried(lambda: _count_worker_starts(api))
    for worker in retried(lambda: read_workers(api)):
        if (count := starts[worker.id]) >= _STARTS_MIN:
            yield f"{worker} keeps restarting: {count} starts within {_WINDOW_MINUTES} minutes"
        elif before.get(worker.id, worker.incarnation) != worker.incarnation:
            yield f"{worker} has just restarted"
        elif worker.trouble and count:
            yield f"{worker} {worker.trouble}"


def _watch_servers(api: Api, seconds: float) -> Iterator[str]:
    servers = {server.id: server for server in read_servers(api)}
    status = api.overview_status()
    uptimes = {status["node_id"]: status["uptime_ms"]}
    if len(servers) == 1:
        seconds -= status["uptime_ms"] / 1000
    if seconds <= 0:
        return
    output.note(f"watching the daemons for {seconds:.0f} s")
    problems: dict[int, str] = {}

    def look() -> None:
        try:
            status = api.overview_status()
            if status["uptime_ms"] < uptimes.get(status["node_id"], 0):
                problems[status["node_id"]] = "has just restarted"
            uptimes[status["node_id"]] = status["uptime_ms"]
            for server in read_servers(api):
                if server.trouble:
                    problems.setdefault(server.id, f"may be restarting: it {server.trouble}")
        except ApiError:  # The uptime or the next leader shows which server has failed.
            problems.setdefault(0, "the cluster was unavailable for a moment")

    repeat_until(time.monotonic() + seconds, look, _POLL_SECS)
    for server_id, problem in sorted(problems.items()):
        yield f"{servers[server_id]} {problem}" if server_id in servers else problem


def _count_worker_starts(api: Api) -> Counter[int]:
    """Count each worker's processes since the upgrade began, within the window."""
    since_ms = (api.now() - _WINDOW_MINUTES * 60) * 1000
    audit = _events_since(api, "audit", since_ms)
    since_ms = next((e["at_ms"] for e in audit if e["kind"] == "feature_level_held"), since_ms)
    events = _events_since(api, "liveness", since_ms)
    return Counter(event["node_id"] for event in events if event["kind"] == "joined")


def _events_since(api: Api, event_class: str, since_ms: float) -> Iterator[Event]:
    """Yield the events of a class, newest first."""
    api = api.everywhere()
    before = api.events_index(limit=1)["revision"] + 1
    while page := api.events_index(before=before, limit=PAGE_MAX, class_=[event_class])["items"]:
        for event in sorted(page, key=lambda event: -event["revision"]):
            if event["at_ms"] < since_ms:
                return
            before = event["revision"]
            yield event
