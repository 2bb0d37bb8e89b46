"""A rotation of the CA under many workers.

`python -m tests.cluster.long_runs.ca_rotation --workers 200`.

Some workers are off when it begins, and in each stage the leader is killed. Nobody may enrol again,
and nobody may become Suspect but for a death.
"""

import argparse
import json
import tempfile
import time
from collections import Counter
from collections.abc import Callable
from pathlib import Path
from typing import Any

from tests.cluster.support.servers import Servers, servers
from tests.harness import eventually

#: Seconds within which a worker whose server died is Ready again, as the events tell it.
_AFTER_DEATH_SECS = 30.0
#: Seconds for all workers to be there, and for a stage to end.
_PATIENCE_SECS = 900.0


def ready(running: Servers) -> dict[str, int]:
    """The ids of the nodes that are Ready, by name."""
    items = running.leader().get("/api/v1/cluster/nodes", limit=1000)["items"]
    return {node["name"]: node["id"] for node in items if node["state"] == "Ready"}


def rotation(running: Servers) -> dict[str, Any] | None:
    """The rotation as the leader tells it."""
    found: dict[str, Any] | None = running.leader().get("/api/v1/cluster/ca")["rotation"]
    return found


def is_at(running: Servers, stage: str | None) -> Callable[[], bool]:
    """Whether the rotation is at a stage; None: it has ended."""

    def check() -> bool:
        found = rotation(running)
        return (found and found["stage"]) == stage

    return check


def run(root: Path, count: int, off: int, spread: int) -> dict[str, Any]:
    """Rotate once; return what was seen."""
    deaths: list[float] = []

    def kill_leader() -> None:
        leader = running.leader()
        deaths.append(time.time())
        leader.kill()
        running.restart(leader)

    with servers(root, real_times=True) as running:
        token = running.token(uses=count)
        names = [f"w{number}" for number in range(count)]
        workers = {name: running.start_worker(name, token) for name in names}
        eventually(lambda: len(ready(running)) == count, within=_PATIENCE_SECS, what="all there")
        ids = ready(running)
        for name in names[:off]:
            workers[name].terminate()
        revision, began = running.leader().revision(), time.monotonic()
        started = running[1].cli("ca", "rotate", "--spread", str(spread))
        assert started.returncode == 0, started.stderr
        kill_leader()

        def only_off() -> bool:
            found = rotation(running)
            return found is not None and found["missing"]["node_count"] == off

        eventually(only_off, within=_PATIENCE_SECS, what="all that are there trust the next CA")
        trusted = time.monotonic()
        for name in names[:off]:
            running.start_worker(name, None)
        eventually(is_at(running, "sign"), within=_PATIENCE_SECS, what="the next CA signs")
        kill_leader()
        eventually(is_at(running, None), within=_PATIENCE_SECS, what="the old CA is gone")
        ended = time.monotonic()
        eventually(lambda: ready(running) == ids, within=_PATIENCE_SECS, what="the same nodes")
        events = running.leader().events(revision)
        suspects = [
            event
            for event in events
            if event["kind"] == "suspect"
            and not any(0 <= event["at_ms"] / 1000 - at < _AFTER_DEATH_SECS for at in deaths)
        ]
        return {
            "workers": count,
            "off_at_first": off,
            "spread_secs": spread,
            "leaders_killed": len(deaths),
            "trust_secs": round(trusted - began, 1),
            "all_secs": round(ended - began, 1),
            "enrolled_again": sum(event["kind"] == "enrolled" for event in events),
            "suspect_without_a_death": len(suspects),
            "suspect_by_reason": Counter(e["reason"] for e in events if e["kind"] == "suspect"),
            "unreachable": sum(event["kind"] == "unreachable" for event in events),
        }


def main() -> None:
    """Run once, and print what was seen."""
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--workers", type=int, default=200)
    parser.add_argument("--off", type=int, default=10)
    parser.add_argument("--spread", type=int, default=30, help="seconds")
    given = parser.parse_args()
    with tempfile.TemporaryDirectory() as folder:
        seen = run(Path(folder), given.workers, given.off, given.spread)
    print(json.dumps(seen, indent=2))
    assert seen["enrolled_again"] == seen["suspect_without_a_death"] == 0


if __name__ == "__main__":
    main()
