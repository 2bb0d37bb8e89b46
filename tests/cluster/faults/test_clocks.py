"""A wall clock that is temporarily ahead or behind, on any machine, has no lasting effect.

Real processes, each with a wall clock of its own; the monotonic clocks are real.
"""

import contextlib
import time
from collections.abc import Iterator, Sequence
from datetime import UTC, datetime, timedelta
from pathlib import Path
from typing import Any

import httpx
import pytest
from cryptography import x509

from tests.cluster.support.servers import OneServer, Servers
from tests.cluster.support.wall_clock import WallClock, build
from tests.harness import ZLAYERD, Process, eventually
from tests.patience import PATIENCE
from zlayer_native.errors import CoreError

pytestmark = [pytest.mark.cluster, pytest.mark.timeout(600), pytest.mark.timing]

HOUR, DAY = 3600, 86_400
TOKENS = "/api/v1/cluster/tokens"
JUMPS = {
    "+3 h": 3 * HOUR,
    "+2 d": 2 * DAY,
    "+40 d": 40 * DAY,
    "+75 y": 75 * 365 * DAY,
    "-3 h": -3 * HOUR,
    "-2 d": -2 * DAY,
    "1970": -int(time.time()) + 60,
}
#: Whose clock is wrong, and how many servers there are.
ROLES = {"server": 1, "restarted server": 1, "leader": 3, "follower": 3, "worker": 3}
#: What is tried in each run; the rest takes minutes.
SHARE = {("restarted server", "+40 d"), ("server", "+75 y"), ("leader", "+2 d"), ("worker", "-3 h")}
#: Seconds that the clock is wrong: a step must last two to be followed.
WRONG_SECS = 5.0
#: Milliseconds that times may differ from this machine's.
NEAR_MS = 10_000

CASES = [
    pytest.param(
        role,
        jump,
        marks=() if (role, jump) in SHARE else pytest.mark.slow,
        id=f"{role.replace(' ', '-')}{jump.replace(' ', '')}",
    )
    for role in ROLES
    for jump in JUMPS
]


class SkewedServers(Servers):
    """Servers and workers with a wall clock each."""

    def __init__(self, root: Path, count: int) -> None:
        super().__init__(root, count, heartbeat_min_ttl=3, heartbeat_grace=3)
        library = build(root)
        self.clocks = {
            server.node_id: WallClock(library, server.root / "wall") for server in self.all
        }
        self.worker_clock = WallClock(library, root / "wall")
        self.worker: Process | None = None

    def start(self, server: OneServer, program: Sequence[str] = ZLAYERD) -> None:
        super().start(server, self.clocks[server.node_id].program(program))

    def run_worker(self, token: Path | None) -> None:
        """Starts the worker, or starts it again."""
        self.worker = self.start_worker("w", token, program=self.worker_clock.program())

    def node(self, name: str) -> dict[str, Any] | None:
        """A node as the leader knows it; None while that can't be asked."""
        with contextlib.suppress(httpx.HTTPError):
            for server in self.up:
                items = server.get("/api/v1/cluster/nodes", limit=1000)["items"]
                return next((item for item in items if item["name"] == name), None)
        return None

    def is_well(self, name: str) -> bool:
        node = self.node(name)
        return node is not None and node["state"] == "Ready"


@pytest.fixture
def skewed(tmp_path: Path, request: pytest.FixtureRequest) -> Iterator[SkewedServers]:
    running = SkewedServers(tmp_path, ROLES[request.node.callspec.params["role"]])
    try:
        running.form()
        running.run_worker(running.token())
        eventually(lambda: running.is_well("w"), within=PATIENCE, what="the worker is Ready")
        yield running
    finally:
        running.close()


def use(server: OneServer) -> None:
    """Commands of several kinds; each may be refused or go unanswered while the clock is wrong."""
    with contextlib.suppress(httpx.HTTPError):
        server.client.post(TOKENS, json={"ttl_secs": HOUR})
        node = server.get("/api/v1/cluster/nodes")["items"][0]
        for draining in (True, False):
            path = f"/api/v1/cluster/nodes/{node['id']}/drain"
            server.client.put(path, json={"draining": draining})


def certificate(path: Path) -> x509.Certificate:
    pem = path.read_bytes()
    begin = pem.index(b"-----BEGIN CERTIFICATE")
    return x509.load_pem_x509_certificates(pem[begin:])[0]


def is_valid_now(path: Path) -> bool:
    found, now = certificate(path), datetime.now(UTC)
    return found.not_valid_before_utc <= now < found.not_valid_after_utc


def times_of(document: Any) -> Iterator[tuple[str, int]]:
    """All Unix times in a document that say when something was."""
    if isinstance(document, dict):
        for key, value in document.items():
            if key in ("since_ms", "enrolled_ms", "created_ms", "at_ms", "changed_ms"):
                yield key, value
            else:
                yield from times_of(value)
    elif isinstance(document, list):
        for item in document:
            yield from times_of(item)


def nothing_is_left(skewed: SkewedServers) -> None:
    """Checks that tokens, certificates, times and states are as if nothing had been."""
    for server in skewed.all:
        eventually(
            lambda server=server: has_the_right_time(server),
            within=PATIENCE,
            what=f"server {server.node_id} has the right time",
        )
    leader = skewed.leader()
    for server in skewed.all:
        token = eventually(
            lambda server=server: created(server), within=PATIENCE, what="a token can be made"
        )
        life_s = token["expires_ms"] / 1000 - time.time()
        assert abs(life_s - HOUR) < NEAR_MS / 1000, f"the token lives {life_s} s"
    now_ms = time.time() * 1000 + NEAR_MS
    for path in ("/api/v1/cluster/nodes", TOKENS, "/api/v1/cluster/events"):
        ahead = [found for found in times_of(leader.get(path)) if found[1] > now_ms]
        assert not ahead, f"{path} has times of the future: {ahead}"
    newest = leader.events(leader.revision() - 1)[-1]["at_ms"]
    assert abs(newest - time.time() * 1000) < PATIENCE * 1000, "the newest event is of another time"
    for server in skewed.all:
        for kind in ("server", "join"):
            path = server.data / "cluster" / f"{kind}-{server.node_id}.pem"
            eventually(lambda path=path: is_valid_now(path), within=30, what=f"{path} is valid")
    eventually(lambda: skewed.is_well("w"), within=PATIENCE, what="the worker is Ready again")
    assert is_valid_now(skewed.root / "w" / "worker" / "identity" / "cert.pem")
    late = skewed.start_worker("late", skewed.token())
    eventually(lambda: skewed.is_well("late"), within=PATIENCE, what="a new worker gets in")
    assert late.terminate() == 0


def skew_is_told(right: OneServer, wrong: OneServer, secs: int) -> None:
    """Checks that a server with the right time tells of the other: status, metric and log."""

    def is_shown() -> bool:
        skews = {each["id"]: each["skew_ms"] for each in right.status()["clock"]["servers"]}
        return abs((skews.get(wrong.node_id) or 0) - secs * 1000) < NEAR_MS

    eventually(is_shown, within=PATIENCE, what="the status shows the skew")
    assert abs(right.metric("zlayer_clock_skew_seconds_max") - abs(secs)) < NEAR_MS / 1000
    process = right.process
    assert process is not None
    eventually(lambda: "clock is wrong" in process.text(), within=PATIENCE, what="a warning")


def has_the_right_time(server: OneServer) -> bool:
    with contextlib.suppress(httpx.HTTPError):
        clock = server.status()["clock"]
        return bool(clock["agreed"]) and abs(clock["time_ms"] - time.time() * 1000) < NEAR_MS
    return False


def created(server: OneServer) -> dict[str, Any] | None:
    with contextlib.suppress(httpx.TransportError):
        response = server.client.post(TOKENS, json={"ttl_secs": HOUR})
        return dict(response.json()) if response.status_code == 201 else None
    return None


@pytest.mark.parametrize(("role", "jump"), CASES)
def test_a_temporarily_wrong_clock_has_no_lasting_effect(
    skewed: SkewedServers, role: str, jump: str, capsys: pytest.CaptureFixture[str]
) -> None:
    began = time.monotonic()
    wrong = skewed.follower() if role == "follower" else skewed.leader()
    clock = skewed.worker_clock if role == "worker" else skewed.clocks[wrong.node_id]
    if role == "restarted server":
        assert wrong.process is not None
        wrong.process.terminate()
    clock.move(JUMPS[jump])
    if role == "restarted server":
        skewed.start(wrong)
    until = time.monotonic() + WRONG_SECS
    while time.monotonic() < until or (role == "restarted server" and not started(wrong)):
        if wrong.is_up:
            use(wrong)
        time.sleep(0.2)
    if role in ("leader", "follower") and wrong.is_up:
        skew_is_told(skewed.others(wrong)[0], wrong, JUMPS[jump])
    clock.move(0)
    ended = [restart(skewed, server) for server in skewed.all if not server.is_up]
    for server in skewed.all:
        server.wait_answering(PATIENCE)
    assert skewed.worker is not None
    if skewed.worker.popen.poll() is not None:
        ended.append(f"worker, exit {skewed.worker.popen.returncode}")
        skewed.run_worker(None)
    nothing_is_left(skewed)
    with capsys.disabled():
        what = f"; ended while it was wrong: {', '.join(ended)}" if ended else ""
        took = timedelta(seconds=round(time.monotonic() - began))
        print(f"\n| {role:16} | {jump:5} | right again: nothing is left | {took} |{what}")


def started(server: OneServer) -> bool:
    """Whether it answers, or has ended because of its clock."""
    if not server.is_up:
        return True
    with contextlib.suppress(CoreError):
        return server.answers()
    return True


def restart(skewed: SkewedServers, server: OneServer) -> str:
    """Starts a server again that ended, as its supervisor does; returns which."""
    assert server.process is not None
    skewed.start(server)
    return f"server {server.node_id}"
