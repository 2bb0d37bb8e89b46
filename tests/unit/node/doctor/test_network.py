"""What the doctor says of addresses and other servers. All connections go to loopback."""

import socket
from typing import Any

import pytest

from zlayer_native.node.config import RaftPeer
from zlayer_native.node.doctor import network
from zlayer_native.node.setup import probes, systemctl
from zlayer_native.node.setup.daemon import Daemon
from zlayer_native.replicas.checks.subject import Subject

NAMES = {"debian": ["127.0.1.1"], "unknown": []}
NAT = {"cluster.raft_bind": "0.0.0.0:3671", "http.bind": "127.0.0.1:3669"}


@pytest.fixture
def closed(monkeypatch: pytest.MonkeyPatch) -> set[str]:
    """The addresses that do not answer, on a machine that has all but 192.0.2.1."""
    addresses: set[str] = set()

    async def why_closed(address: str) -> str:
        return "no answer" if address in addresses else ""

    monkeypatch.setattr(network, "why_closed", why_closed)
    monkeypatch.setattr(network, "resolve", lambda host: NAMES.get(host, [host]))
    monkeypatch.setattr(network, "is_own", lambda ip: ip != "192.0.2.1")
    return addresses


@pytest.mark.parametrize(
    ("host", "settings", "status", "cause"),
    [
        ("10.0.0.1", {}, "ok", "listens at 10.0.0.1"),
        ("10.0.0.2", {}, "failed", "10.0.0.2:3669 can't be reached"),
        ("[fd00::1]", {}, "failed", "needs IPv6"),
        ("[fd00::1]", {"cluster.worker_grpc_addr": "[::]:3670"}, "ok", "fd00::1"),
        ("192.0.2.1", {}, "failed", "no address of this machine"),
        ("192.0.2.1", NAT, "warning", "NAT must forward 192.0.2.1:3671"),
        ("debian", {}, "failed", "loopback alone"),
        ("debian", NAT, "warning", "resolves to 127.0.1.1"),
        ("unknown", {}, "failed", "does not resolve"),
    ],
)
async def test_an_address_that_others_cannot_use_is_named(
    closed: set[str], host: str, settings: dict[str, str], status: str, cause: str
):
    closed.add("10.0.0.2:3669")
    found = Daemon(role="server").resolve({"cluster.worker_advertise": f"{host}:3670", **settings})
    own = RaftPeer(id=1, raft_addr=f"{host}:3671", api_addr=f"{host}:3669")
    subject = Subject(role="server", data_dir="", pid=1)
    (check,) = await network.check_addresses(subject, found.config, own)
    assert check["status"] == status
    assert cause in check["detail"]


@pytest.mark.parametrize(
    ("ports", "unreached_by", "status", "cause"),
    [
        ([], [], "ok", "can be reached"),
        ([3671], [], "failed", "Raft port 10.0.0.2:3671"),
        ([3670], [], "warning", "worker port 10.0.0.2:3670"),
        ([3669, 3670, 3671], [], "warning", "start it"),
        ([], [2], "failed", "server 2 can't reach this server at 10.0.0.1:3671"),
    ],
)
async def test_a_closed_port_is_distinguished_from_a_server_that_is_down(
    closed: set[str], ports: list[int], unreached_by: list[int], status: str, cause: str
):
    closed.update(f"10.0.0.2:{port}" for port in ports)
    other = {"raft_addr": "10.0.0.2:3671", "worker_addr": "10.0.0.2:3670"}
    members: Any = [
        {"id": 1, "raft_addr": "10.0.0.1:3671", "unreached_by": unreached_by},
        {"id": 2, "api_addr": "10.0.0.2:3669", **other},
    ]
    (check,) = await network.check_peers(1, members)
    assert check["status"] == status
    assert cause in check["detail"]


def test_a_worker_without_a_route_is_not_told_to_start_a_server():
    assert "no route" in network.advice_for_worker(["a:3670: Network is unreachable"])
    assert "start the server" in network.advice_for_worker(["a:3670: Connection refused"])


async def test_a_port_is_closed_until_something_listens():
    with socket.socket() as port:
        port.bind(("127.0.0.1", 0))
        address = f"127.0.0.1:{port.getsockname()[1]}"
        assert await probes.why_closed(address) == "connection refused"
        port.listen()
        assert await probes.why_closed(address) == ""


def test_the_error_of_a_unit_is_found_above_the_lines_of_systemd(monkeypatch: pytest.MonkeyPatch):
    end = [
        "zlayerd.service: Failed with result 'signal'.",
        "zlayerd.service: Consumed 3.798s CPU time, 80M memory peak.",
    ]
    log = ["error: the disk is full", "hint: delete files", *end]
    monkeypatch.setattr(systemctl, "run", lambda *_: "\n".join(log))
    assert systemctl.last_error("zlayerd.service") == "error: the disk is full"
    log += ["Started zlayerd.service - zlayerd server.", *end]
    assert systemctl.last_error("zlayerd.service") == end[0]
