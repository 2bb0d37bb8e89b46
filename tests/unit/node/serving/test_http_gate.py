"""Admission control on the HTTP port: which connections are accepted, and which are closed."""

import pytest

from zlayer_native.node.serving.http import gate as http_gate
from zlayer_native.node.serving.http.acceptor import source_of
from zlayer_native.node.serving.http.gate import Connection, HttpGate, Phase


class Crowd:
    """A gate, and connections by name."""

    def __init__(self, **limits: int) -> None:
        self.gate = HttpGate(**limits)
        self.aborted: list[str] = []
        self.now = 100.0

    def come(self, name: str, source: str = "a") -> Connection:
        admitted = self.try_to_come(name, source)
        assert admitted is not None
        return admitted

    def try_to_come(self, name: str, source: str = "a") -> Connection | None:
        self.now += 0.001
        return self.gate.admit(source, self.now, lambda: self.aborted.append(name))

    def sweep(self, later: float) -> None:
        self.gate.sweep(self.now + later)


def busy(connection: Connection) -> Connection:
    connection.enter(Phase.BUSY, connection.opened)
    return connection


def test_over_its_cap_a_source_replaces_its_own_oldest_silent_connection() -> None:
    crowd = Crowd(total_max=10, source_max=3)
    crowd.come("other", "b")
    for n in range(5):
        crowd.come(f"a{n}")
    assert crowd.aborted == ["a0", "a1"]
    assert crowd.gate.closed == {"source_limit": 2}


def test_over_the_total_the_source_with_the_most_gives_way() -> None:
    crowd = Crowd(total_max=6, source_max=4)
    crowd.come("b0", "b")
    for n in range(4):
        crowd.come(f"a{n}")
    crowd.come("c0", "c")
    crowd.come("d0", "d")
    assert crowd.aborted == ["a0"]
    assert crowd.gate.closed == {"port_limit": 1}


def test_busy_connections_stay_and_idle_ones_are_closed_last() -> None:
    crowd = Crowd(total_max=10, source_max=3)
    busy(crowd.come("busy"))
    crowd.come("idle").enter(Phase.IDLE, crowd.now)
    crowd.come("silent")
    crowd.come("new")
    assert crowd.aborted == ["silent"]


def test_the_reserve_admits_connections_when_all_others_are_busy() -> None:
    crowd = Crowd(total_max=3, source_max=2, reserve_max=2)
    for name, source in (("a0", "a"), ("a1", "a"), ("b0", "b")):
        assert not busy(crowd.come(name, source)).is_reserve
    assert crowd.come("probe", "c").is_reserve
    assert crowd.come("a2", "a").is_reserve
    assert crowd.come("late", "d").is_reserve  # In the place of the one that says nothing.
    assert crowd.aborted == ["probe"]
    assert crowd.gate.closed == {"reserve_limit": 1}


def test_connections_beyond_the_reserve_are_refused_and_counted() -> None:
    crowd = Crowd(total_max=2, source_max=1, reserve_max=1)
    for name in ("a", "b", "c"):
        busy(crowd.come(name, name))
    assert crowd.try_to_come("d", "d") is None
    assert crowd.gate.closed == {"refused": 1}
    assert crowd.gate.metrics() == {
        "http_connections": 3,
        "http_closed_total": 1,
        "http_closed_total_refused": 1,
    }


@pytest.mark.parametrize(
    ("phase", "seconds", "reason"),
    [
        (Phase.OPENING, http_gate.FIRST_BYTE_SECS, "no_request"),
        (Phase.HEAD, http_gate.HEAD_SECS, "slow_head"),
        (Phase.BODY, http_gate.BODY_SECS, "slow_body"),
        (Phase.CLOSING, http_gate.CLOSING_SECS, "unread"),
    ],
)
def test_every_phase_that_waits_for_the_client_has_a_deadline(
    phase: Phase, seconds: float, reason: str
) -> None:
    crowd = Crowd()
    crowd.come("slow").enter(phase, crowd.now)
    busy(crowd.come("busy"))
    crowd.sweep(seconds - 0.1)
    assert crowd.aborted == []
    crowd.sweep(seconds + 0.1)
    assert crowd.aborted == ["slow"]
    assert crowd.gate.closed == {reason: 1}


def test_a_client_that_does_not_read_is_closed_though_its_request_is_under_way() -> None:
    crowd = Crowd()
    stalled = busy(crowd.come("stalled"))
    stalled.unsent, stalled.unsent_since = 70_000, crowd.now
    crowd.sweep(http_gate.UNREAD_SECS - 0.1)
    assert crowd.aborted == []
    crowd.sweep(http_gate.UNREAD_SECS + 0.1)
    assert crowd.gate.closed == {"unread": 1}


@pytest.mark.parametrize(
    ("address", "source"),
    [
        ("127.0.0.1", "127.0.0.1"),
        ("::ffff:10.0.0.7", "10.0.0.7"),
        ("2001:db8:1:2:3:4:5:6", "2001:db8:1:2::/64"),
        ("fe80::1%eth0", "fe80::/64"),
    ],
)
def test_addresses_are_grouped_into_sources(address: str, source: str) -> None:
    assert source_of(address) == source
