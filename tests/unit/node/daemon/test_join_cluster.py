"""Settings of a server that joins or has joined: each is used or refused."""

import json
from pathlib import Path
from typing import Any

import pytest

from tests.unit.cli.running import Zlayerd
from zlayer_native.node.admission.joined_server import JoinedServer


def peers(*ids: int) -> list[str]:
    listed = [
        {"id": n, "raft_addr": f"10.0.1.{n}:3671", "api_addr": f"10.0.1.{n}:3669"} for n in ids
    ]
    return ["--set", f"cluster.peers={json.dumps(listed)}"]


@pytest.fixture(autouse=True)
def started(monkeypatch: pytest.MonkeyPatch) -> list[Any]:
    """The `cluster` blocks with which a server would have been run."""
    blocks: list[Any] = []
    monkeypatch.setattr(
        "zlayer_native.cli.verbs.daemons.server._run",
        lambda config, _: blocks.append(config.cluster),
    )
    return blocks


@pytest.fixture
def joined(tmp_path: Path) -> list[str]:
    """Arguments that start a server which has joined as 2."""
    (tmp_path / "cluster").mkdir(mode=0o700)
    JoinedServer(node_id=2, raft_addr="", api_addr="10.0.0.2:3669").moved(
        tmp_path / "cluster", "10.0.0.2:3671"
    )
    return ["server", "--data-dir", str(tmp_path)]


@pytest.mark.parametrize("verb", ["server", "systemd print server"])
def test_server_without_join_is_refused(alone: Zlayerd, started: list[Any], verb: str) -> None:
    assert "--server needs --join" in alone(*verb.split(), "--server", "10.0.0.1:3670", code=1).err
    assert not started


def test_a_joined_server_takes_configured_peers(
    alone: Zlayerd, started: list[Any], joined: list[str]
) -> None:
    alone(*joined, *peers(1, 2, 3))
    (cluster,) = started
    assert cluster.node_id == 2
    assert [peer.raft_addr for peer in cluster.peers] == [f"10.0.1.{n}:3671" for n in (1, 2, 3)]


def test_peers_that_contradict_a_joined_server_are_refused(
    alone: Zlayerd, started: list[Any], joined: list[str]
) -> None:
    assert "joined as 2" in alone(*joined, *peers(1, 3, 4), code=1).err
    assert "10.0.1.2:3671" in alone(*joined, *peers(1, 2, 3), "--raft", "10.0.1.3:3671", code=1).err
    assert not started


def test_a_server_does_not_join_with_the_address_of_peer_1(alone: Zlayerd) -> None:
    done = alone("server", "--join", "token", "--server", "10.0.1.1:3670", *peers(1, 2, 3), code=1)
    assert "set cluster.node_id" in done.err


@pytest.mark.parametrize(
    "command",
    [
        "server",
        "server --set cluster.node_id=1",
        "server --set cluster.node_id=1 --set cluster.mode=raft",
        "server --set cluster.node_id=1 --join token --server 10.0.1.2:3670",
        "systemd print server --set cluster.node_id=1",
    ],
)
def test_the_raft_address_of_another_peer_is_refused(
    alone: Zlayerd, started: list[Any], command: str
) -> None:
    done = alone(*command.split(), *peers(1, 2, 3), "--raft", "10.0.1.3:3671", code=1)
    assert "this is server 1, at 10.0.1.1:3671" in done.err
    assert "set cluster.node_id to 3" in done.err
    assert not started


def test_the_own_raft_address_is_taken(
    alone: Zlayerd, started: list[Any], joined: list[str]
) -> None:
    flags = [*peers(1, 2, 3), "--raft", "10.0.1.2:3671"]
    alone("server", "--set", "cluster.node_id=2", *flags)
    alone(*joined, *flags)
    alone("systemd", "print", *joined, *flags)
    assert [cluster.node_id for cluster in started] == [2, 2]


def test_mode_static_has_no_raft_address(alone: Zlayerd, tmp_path: Path) -> None:
    cluster = {"mode": "static", "node_id": 1, "peers": [{"id": 1, "api_addr": "10.0.1.1:3670"}]}
    file = tmp_path / "static.json"
    file.write_text(json.dumps({"cluster": cluster}))
    done = alone("server", "-c", str(file), "--raft", "10.0.1.1:3671", code=1)
    assert "mode static has no Raft port" in done.err


@pytest.mark.parametrize(
    ("options", "api_addr"),
    [
        (["--raft", "10.0.1.2:3671"], "10.0.1.2:3669"),
        (["--raft", "[fd00::2]:3671"], "[fd00::2]:3669"),
        (["--raft", "127.0.0.2:3671"], "127.0.0.1:3669"),
        (["--raft", "10.0.1.2:3671", "--http", "127.0.0.1:3669"], "127.0.0.1:3669"),
        (["--set", "cluster.node_id=2", *peers(1, 2, 3)], "10.0.1.2:3669"),
    ],
)
def test_a_joining_server_announces_an_api_that_others_can_reach(
    alone: Zlayerd,
    monkeypatch: pytest.MonkeyPatch,
    tmp_path: Path,
    options: list[str],
    api_addr: str,
) -> None:
    announced: list[str] = []

    async def join_server(_servers: Any, _token: str, _folder: Path, place: Any, **_: Any) -> None:
        announced.append(place.api_addr)

    monkeypatch.setattr("zlayer_native.node.daemon.join_cluster.join_server", join_server)
    (tmp_path / "token").write_text("token\n")
    joining = ["--join", str(tmp_path / "token"), "--server", "10.0.1.1:3670"]
    alone("server", "--data-dir", str(tmp_path), *joining, *options)
    assert announced == [api_addr]
