"""A server's warnings about its own cluster membership."""

import socket
from typing import Any

import pytest

from zlayer_native.node.serving.membership_watch import membership_problem, unreachable_name

ADDR = "10.0.0.1:3671"
OTHER = {"id": 2, "raft_addr": "10.0.0.2:3671", "refused": None}


@pytest.mark.parametrize(
    ("leader", "members", "says"),
    [
        (2, [OTHER], ""),
        (None, [], f"no server has reached it at {ADDR}"),
        (None, [{"id": 1, "raft_addr": ADDR, "refused": None}, OTHER], "with 2 at 10.0.0.2:3671"),
        (None, [{**OTHER, "refused": "server 1 was removed"}], "(server 1 was removed)"),
    ],
)
def test_missing_membership_is_reported_in_one_line(
    leader: int | None, members: list[dict[str, Any]], says: str
) -> None:
    told = membership_problem({"leader": leader, "items": members}, 1, ADDR)
    assert says in told
    assert bool(told) is bool(says)
    assert "\n" not in told


@pytest.mark.parametrize(
    ("host", "found", "says"),
    [
        ("127.0.0.1", None, ""),
        ("here", ["10.0.0.1"], ""),
        ("here", ["127.0.1.1"], "here resolves to 127.0.1.1"),
        ("here", ["::1", "10.0.0.1"], "here resolves to ::1"),
        ("here", [], "can't be resolved"),
    ],
)
def test_a_name_that_resolves_only_to_this_machine_is_reported(
    monkeypatch: pytest.MonkeyPatch, host: str, found: list[str] | None, says: str
) -> None:
    def lookup(*_: Any, **__: Any) -> list[tuple[Any, ...]]:
        if not found:
            raise socket.gaierror(-2, "Name or service not known")
        return [(0, 0, 0, "", (address, 3671)) for address in found]

    monkeypatch.setattr(socket, "getaddrinfo", lookup)
    told = unreachable_name(f"{host}:3671")
    assert says in told
    assert bool(told) is bool(says)
