"""`zlayerd raft`."""

import json
import os
import socket
from dataclasses import dataclass
from pathlib import Path
from typing import Any

import pytest

from tests.ports import free_port
from tests.unit.cli.fake_cluster import FakeCluster
from tests.unit.cli.fake_state import server_view
from tests.unit.cli.running import Zlayerd
from zlayer_native.cli.verbs.raft.recovery import _connect
from zlayer_native.errors import MembershipChangeRefused, NoLeader, NoQuorum
from zlayer_native.identity.authority import Authority


@pytest.fixture(autouse=True)
def work(monkeypatch: pytest.MonkeyPatch) -> dict[str, Any]:
    """The services and jobs of any backup."""
    found: dict[str, Any] = {"artifacts": {}, "unfinished": [], "due": {}, "volumes": []}
    monkeypatch.setattr("zlayer_native._bridge.backup.read_work", lambda _: found)
    return found


def test_peers_are_listed_with_who_leads(zlayerd: Zlayerd, cluster: FakeCluster) -> None:
    refused = "server 3's data directory was lost or replaced"
    verdict = {"health": "down", "reason": refused, "alarm": True}
    cluster.state.servers["items"] = [
        server_view(1, None),
        server_view(2, 90),
        server_view(3, 4000, lag=12, refused=refused, verdict=verdict),
        server_view(4, 20, voter=False),
    ]
    rows = zlayerd("raft", "peers").rows
    assert rows[0] == [
        "ID",
        "ROLE",
        "NAME",
        "RAFT",
        "API",
        "HEARD",
        "LAG",
        "VERSION",
        "HEALTH",
        "NOTE",
    ]
    assert [row[:3] for row in rows[1:]] == [
        ["1", "leader", "server-1"], ["2", "voter", "server-2"], ["3", "voter", "server-3"],
        ["4", "learner", "server-4"],
    ]  # fmt: skip
    assert rows[3][5:] == [
        "4s ago",
        "12",
        "-",
        "down",
        "server 3's data directory was lost or replaced",
    ]
    assert json.loads(zlayerd("raft", "peers", "-o", "json").out) == cluster.state.servers
    assert zlayerd("raft", "peers", "-o", "name").out == "1\n2\n3\n4\n"


def test_without_a_leader_the_list_says_so(zlayerd: Zlayerd, cluster: FakeCluster) -> None:
    cluster.state.refusal = NoLeader("there is currently no leader")
    assert "has no leader" in zlayerd("raft", "peers").err


def test_a_server_is_added(zlayerd: Zlayerd, cluster: FakeCluster) -> None:
    args = ["raft", "add", "4", "--raft", "10.0.0.4:3671", "--api", "10.0.0.4:3669"]
    assert zlayerd(*args).out == "server 4 votes\n"
    member = {"id": 4, "raft_addr": "10.0.0.4:3671", "api_addr": "10.0.0.4:3669"}
    assert cluster.state.asked == [{"add": member}, {"promote": {"ids": [4]}}]
    assert zlayerd(*args, "--learner").out == "server 4 gets the log\n"
    assert cluster.state.asked[2:] == [{"add": member}]


def test_removing_a_server_requires_confirmation(zlayerd: Zlayerd, cluster: FakeCluster) -> None:
    assert "pass --yes" in zlayerd("raft", "remove", "3", code=2).err
    assert cluster.state.asked == []
    assert zlayerd("raft", "remove", "3", "-y").out == "removed server 3\n"
    assert cluster.state.asked == [{"remove": {"id": 3, "actor": "admin"}}]


def test_even_without_quorum_is_passed_to_the_server(
    zlayerd: Zlayerd, cluster: FakeCluster
) -> None:
    zlayerd("raft", "remove", "3", "-y", "--even-without-quorum")
    assert cluster.state.asked == [
        {"remove": {"id": 3, "actor": "admin", "even_without_quorum": True}}
    ]


def test_an_even_number_of_voters_is_noted(zlayerd: Zlayerd, cluster: FakeCluster) -> None:
    cluster.state.servers["items"] = [server_view(1, None), server_view(2, 90)]
    assert "2 servers vote, an even number" in zlayerd("raft", "peers").err
    cluster.state.servers["items"].append(server_view(3, 90))
    assert "even number" not in zlayerd("raft", "peers").err


def test_the_feature_level_is_shown_held_and_released(
    zlayerd: Zlayerd, cluster: FakeCluster
) -> None:
    cluster.state.feature_level["servers"] = [
        {"id": 1, "min": 1, "max": 2},
        {"id": 2, "min": 1, "max": 1},
    ]
    shown = zlayerd("raft", "feature-level", "show")
    assert shown.rows == [
        ["level", "1"],
        ["held", "no"],
        ["SERVER", "SPEAKS"],
        ["1", "1-2"],
        ["2", "1-1"],
    ]
    assert "level 1 is the highest of server 2" in shown.err
    assert zlayerd("raft", "feature-level", "hold").rows[1] == ["held", "yes"]
    cluster.state.feature_level["servers"][1]["max"] = 2
    held = zlayerd("raft", "feature-level", "show", "-o", "json")
    assert json.loads(held.out) == cluster.state.feature_level
    assert "every server speaks level 2" in zlayerd("raft", "feature-level", "show").err
    released = zlayerd("raft", "feature-level", "release")
    assert (released.rows[1], released.err) == (["held", "no"], "")


def test_leadership_is_handed_over(zlayerd: Zlayerd, cluster: FakeCluster) -> None:
    assert zlayerd("raft", "transfer-leadership", "--to", "2").out == "server 2 is the leader\n"
    assert cluster.state.asked == [{"transfer": {"to": 2}}]


@pytest.mark.parametrize(
    ("error", "code", "says"),
    [
        (MembershipChangeRefused("server 9 is not a member", code="not_member"), 1, "not a member"),
        (NoLeader("there is currently no leader"), 6, "has no leader"),
        (NoQuorum("2 of 2 servers must answer"), 6, "raft recover"),
        (
            MembershipChangeRefused("server 2 does not", code="too_few_answer"),
            8,
            "--even-without-quorum",
        ),
    ],
)
def test_a_refusal_is_shown_with_its_reason(
    zlayerd: Zlayerd, cluster: FakeCluster, error: Exception, code: int, says: str
) -> None:
    cluster.state.refusal = error
    assert says in zlayerd("raft", "remove", "9", "-y", code=code).err


def test_a_backup_replaces_nothing(zlayerd: Zlayerd, tmp_path: Path) -> None:
    file = tmp_path / "backup"
    file.write_text("mine")
    assert "already exists" in zlayerd("raft", "snapshot", "save", file, code=1).err
    assert file.read_text() == "mine"


@pytest.mark.parametrize("name", ["-", "/dev/stdout"])
@pytest.mark.usefixtures("_any_backup")
def test_a_backup_goes_to_standard_output_alone(
    zlayerd: Zlayerd, cluster: FakeCluster, name: str
) -> None:
    done = zlayerd("raft", "snapshot", "save", name)
    assert done.out.encode() == cluster.state.backup
    assert "1 nodes at index 7 of zl-old" in done.err


def framed(version: int, body: bytes) -> bytes:
    """A backup with a right checksum, whatever its contents."""
    fields = {**HEADER, "stamp_ms": 0, "created_ms": 0, "hash": "0" * 16, "later": True}
    header = json.dumps(fields).encode()
    content = b"ZLBACK\r" + bytes([version]) + len(header).to_bytes(4, "little") + header + body
    crc = 0xFFFFFFFF
    for byte in content:
        crc ^= byte
        for _ in range(8):
            crc = crc >> 1 ^ 0x82F63B78 * (crc & 1)
    return content + (crc ^ 0xFFFFFFFF).to_bytes(4, "little")


@pytest.mark.parametrize("version", [2, 9], ids=["new fields", "a new format"])
def test_a_backup_of_a_newer_server_is_saved_unless_it_is_damaged(
    zlayerd: Zlayerd, cluster: FakeCluster, tmp_path: Path, version: int
) -> None:
    cluster.state.backup = framed(version, b"contents that this version can't read")
    done = zlayerd("raft", "snapshot", "save", tmp_path / "whole")
    assert (tmp_path / "whole").read_bytes() == cluster.state.backup
    assert "arrived whole" in done.err
    zlayerd("raft", "snapshot", "inspect", tmp_path / "whole", code=1)
    cluster.state.backup = cluster.state.backup.replace(b"contents", b"Contents")
    done = zlayerd("raft", "snapshot", "save", "-", code=1)
    assert (done.out, "damaged" in done.err) == ("", True)


@pytest.mark.usefixtures("_any_backup")
def test_a_backup_and_its_restore_name_the_volumes_of_all_projects(
    zlayerd: Zlayerd, tmp_path: Path, work: dict[str, Any]
) -> None:
    work["volumes"] = ["db.0.data", "lab..db.0.data"]
    named = "2 volumes (db.0.data, lab/db.0.data)"
    assert named in zlayerd("raft", "snapshot", "save", tmp_path / "b").err
    done = zlayerd("raft", "snapshot", "restore", tmp_path / "b", "--data-dir", tmp_path / "new")
    assert named in done.err
    assert "zlayerd volume adopt --all" in done.err


@pytest.mark.usefixtures("_any_backup")
def test_a_backup_goes_into_a_pipe(zlayerd: Zlayerd, cluster: FakeCluster) -> None:
    reading, writing = os.pipe()
    with os.fdopen(reading, "rb") as pipe:
        try:
            zlayerd("raft", "snapshot", "save", f"/dev/fd/{writing}")
        finally:
            os.close(writing)
        assert pipe.read() == cluster.state.backup


@pytest.mark.parametrize("is_input", [True, False], ids=["standard input", "a pipe"])
def test_a_backup_that_can_be_read_once_is_inspected_and_restored(
    zlayerd: Zlayerd, tmp_path: Path, monkeypatch: pytest.MonkeyPatch, is_input: bool
) -> None:
    read: list[bytes] = []

    def inspect(path: Path) -> dict[str, object]:
        read.append(path.read_bytes())
        return {**HEADER, "hash": "a"}

    monkeypatch.setattr("zlayer_native._bridge.backup.inspect_backup", inspect)
    monkeypatch.setattr("zlayer_native.cli.verbs.raft.restored_secrets.read_secrets", lambda _: [])
    monkeypatch.setattr(
        "zlayer_native._bridge.backup.restore_backup", lambda path, *_: inspect(path)
    )
    for verb, *args in (("inspect",), ("restore", "--data-dir", tmp_path / "new")):
        reading, writing = os.pipe()
        os.write(writing, b"backup")
        os.close(writing)
        try:
            name = "-" if is_input else f"/dev/fd/{reading}"
            zlayerd("raft", "snapshot", verb, name, *args, stdin="backup" if is_input else "")
        finally:
            os.close(reading)
    assert read == [b"backup"] * 3


#: What a backup says of itself.
HEADER = {"cluster_id": "zl-old", "nodes": 1, "applied_index": 7, "created_ms": 0}


@pytest.fixture
def _any_backup(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr("zlayer_native._bridge.backup.inspect_backup", lambda _: HEADER)
    monkeypatch.setattr("zlayer_native._bridge.backup.restore_backup", lambda *_: None)
    monkeypatch.setattr("zlayer_native.cli.verbs.raft.restored_secrets.read_secrets", lambda _: [])


@pytest.mark.usefixtures("_any_backup")
def test_a_restore_names_what_it_lacks_repeats_and_leaves_out(
    zlayerd: Zlayerd, tmp_path: Path, work: dict[str, Any]
) -> None:
    work |= {"artifacts": {"0" * 64: ["web"]}, "unfinished": ["shards"], "due": {"bill": 0}}
    restore = ("raft", "snapshot", "restore", tmp_path / "b", "--data-dir", tmp_path / "new")
    assert "lacks 1 artifact of web" in zlayerd(*restore, "--artifacts", tmp_path, code=1).err
    assert not (tmp_path / "new").exists()
    done = zlayerd(*restore, "-o", "json")
    assert all(words in done.err for words in ("1 artifact of web", ": shards.", ": bill ("))
    assert json.loads(done.out)["missed_schedules"] == ["bill"]


@pytest.mark.usefixtures("_any_backup")
def test_a_restore_takes_a_fresh_file_system(zlayerd: Zlayerd, tmp_path: Path) -> None:
    volume = tmp_path / "volume"
    volume.mkdir(mode=0o700)
    (volume / "lost+found").mkdir()
    zlayerd("raft", "snapshot", "restore", tmp_path / "b", "--data-dir", volume)
    assert (volume / "cluster" / "ca.pem").exists()


@pytest.mark.usefixtures("_any_backup")
def test_a_restore_says_what_is_in_the_way(zlayerd: Zlayerd, tmp_path: Path) -> None:
    volume = tmp_path / "volume"
    volume.mkdir(mode=0o700)
    for name in "abcdefg":
        (volume / name).touch()
    refused = zlayerd(
        "raft", "snapshot", "restore", tmp_path / "b", "--data-dir", volume, code=1
    ).err
    assert "it holds a, b, c, d, e and 2 more; a restore overwrites nothing" in refused
    assert len(list(volume.iterdir())) == 7


@pytest.fixture
def _another_machine(monkeypatch: pytest.MonkeyPatch) -> None:
    """`lost.example` is a machine where nothing listens; other names there are unknown."""
    resolve = socket.getaddrinfo

    async def connecting(ip: str, port: int) -> None:
        if ip == "192.0.2.1":
            raise ConnectionRefusedError
        await _connect(ip, port)

    def resolving(host: str, port: int, *args: int, **named: int) -> list[Any]:
        if host == "lost.example":
            return [(socket.AF_INET, socket.SOCK_STREAM, 6, "", ("192.0.2.1", port))]
        if host.endswith(".example"):
            raise socket.gaierror
        return resolve(host, port, *args, **named)

    recovery = "zlayer_native.cli.verbs.raft.recovery"
    monkeypatch.setattr(f"{recovery}._connect", connecting)
    monkeypatch.setattr(f"{recovery}.socket.getaddrinfo", resolving)


@dataclass
class Restoring:
    """`raft snapshot restore --same-cluster` of a backup that needs no file."""

    zlayerd: Zlayerd
    root: Path
    own: Authority
    trust: dict[str, Any]
    #: What was made: control directory and server id.
    resumed: list[tuple[Path, int]]

    def __call__(self, *args: object, code: int = 0) -> str:
        file = ("raft", "snapshot", "restore", self.root / "b", "--data-dir", self.root / "volume")
        return self.zlayerd(*file, "--same-cluster", *args, code=code).err


@pytest.fixture
def restore(zlayerd: Zlayerd, tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Restoring:
    own = Authority.create(tmp_path / "volume" / "cluster", "zl-old")
    trust = {"servers": {"1": ["lost.example:3671"]}, "cas": [""]}
    restoring = Restoring(zlayerd, tmp_path, own, trust, [])
    recovery = "zlayer_native.cli.verbs.raft.recovery"
    monkeypatch.setattr("zlayer_native._bridge.backup.inspect_backup", lambda _: HEADER)
    monkeypatch.setattr("zlayer_native.cli.verbs.raft.restored_secrets.read_secrets", lambda _: [])
    monkeypatch.setattr(f"{recovery}.inspect_backup", lambda _: HEADER)
    monkeypatch.setattr(f"{recovery}.read_trust", lambda _: trust)
    monkeypatch.setattr(
        f"{recovery}.resume_backup", lambda _, *made: restoring.resumed.append(made)
    )
    return restoring


@pytest.mark.usefixtures("_another_machine")
def test_the_same_cluster_goes_on_with_its_own_keys_alone(
    restore: Restoring, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    other, trust = Authority.create(tmp_path / "other", "zl-old"), restore.trust
    control = tmp_path / "volume" / "control"
    assert "--same-cluster keeps its id" in restore("--cluster-id", "zl-new", code=1)
    trust["cas"] = [other.ca_pem]
    assert "is not the CA that was in use" in restore(code=1)
    monkeypatch.setitem(HEADER, "cluster_id", "zl-other")
    assert "belongs to cluster zl-old, but the backup belongs to zl-other" in restore(code=1)
    monkeypatch.setitem(HEADER, "cluster_id", "zl-old")
    trust["cas"] = [other.ca_pem, restore.own.ca_pem]  # As during a rotation.
    with socket.create_server(("127.0.0.1", 0)) as listening:
        port = listening.getsockname()[1]
        trust["servers"] = {"3": ["lost.example:3671", f"127.0.0.1:{port}"]}
        assert f"server 3 can be reached at 127.0.0.1:{port}" in restore(code=1)
        assert restore.resumed == []
        assert "all replicas of all services restart together" in restore("--even-if-reachable")
        trust["servers"] = {"3": ["lost.example:3671"]}
    told = restore("--node-id", 2)
    assert "30 seconds unless a program chose another, an hour at most" in told
    assert restore.resumed == [(control, 1), (control, 2)]
    control.mkdir()
    (control / "log").touch()
    assert "is not empty" in restore(code=1)


@pytest.mark.usefixtures("_another_machine")
@pytest.mark.parametrize(
    "addrs",
    [
        [],
        [f"127.0.0.1:{free_port()}"],
        [f"127.0.0.1:{free_port()}", f"localhost:{free_port()}"],
        [f"0.0.0.0:{free_port()}", "unknown.example:3670"],
    ],
)
def test_a_restore_is_refused_if_the_server_may_run_elsewhere(
    restore: Restoring, addrs: list[str]
) -> None:
    restore.trust["servers"] = {"1": addrs, "2": ["lost.example:3671"]}
    told = restore(code=1)
    assert f"server 1 ({', '.join(addrs) or 'no address'}): can't tell from this machine" in told
    assert "server 2" not in told
    assert restore.resumed == []
    restore.trust["servers"] = {"1": [*addrs, "lost.example:3670"]}
    restore()
    restore.trust["servers"] = {"1": addrs}
    restore("--even-if-reachable")
    restore.trust["servers"] = {}
    assert "server 1 (no address)" in restore(code=1)
    assert len(restore.resumed) == 2


@pytest.fixture
def config(tmp_path: Path) -> Path:
    """The file of server 2, whose keys are in `keys`."""
    cluster = {
        "mode": "worker-tier",
        "role": "server",
        "node_id": 2,
        "peers": [{"id": 2, "raft_addr": "127.0.0.1:3671", "api_addr": "127.0.0.1:3669"}],
        "worker_ca_dir": str(tmp_path / "keys"),
    }
    path = tmp_path / "server.json"
    path.write_text(json.dumps({"cluster": cluster}))
    return path


@pytest.mark.usefixtures("_any_backup")
def test_a_restore_makes_the_keys_where_they_are_configured(
    zlayerd: Zlayerd, tmp_path: Path, config: Path
) -> None:
    verb = ("raft", "snapshot", "restore", tmp_path / "b", "-c", config, "--data-dir")
    assert f"zlayerd server -c {config} " in zlayerd(*verb, tmp_path / "new").err
    assert (tmp_path / "keys" / "ca.pem").exists()
    assert not (tmp_path / "new" / "cluster").exists()
    assert "keys is not empty" in zlayerd(*verb, tmp_path / "newer", code=1).err
    assert not (tmp_path / "newer").exists()


@pytest.mark.usefixtures("_another_machine")
def test_the_same_cluster_has_its_keys_where_they_are_configured(
    restore: Restoring, tmp_path: Path, config: Path
) -> None:
    (tmp_path / "volume" / "cluster").rename(tmp_path / "keys")
    assert "name that file with --config" in restore(code=1)
    restore("-c", config)
    assert restore.resumed == [(tmp_path / "volume" / "control", 2)]


def test_a_recovery_finds_the_keys_where_they_are_configured(
    zlayerd: Zlayerd, tmp_path: Path, config: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    Authority.create(tmp_path / "keys", "zl-old")
    monkeypatch.setattr("zlayer_native.cli.verbs.raft.recovery.stopped_members", lambda *_: {})
    verb = ("raft", "recover", "--data-dir", tmp_path / "volume")
    assert "server 2 is already the only server" in zlayerd(*verb, "-c", config, code=1).err
    monkeypatch.setenv("ZLAYER_CLUSTER__WORKER_CA_DIR", str(tmp_path / "keys"))
    assert "server 1 is already the only server" in zlayerd(*verb, code=1).err
