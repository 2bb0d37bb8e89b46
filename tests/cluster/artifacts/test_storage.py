"""Three servers store artifacts, and give a worker those of its own replicas."""

import asyncio
import hashlib
import json
from collections.abc import Iterator
from contextlib import closing
from pathlib import Path
from typing import Any

import pytest

from tests.cluster.artifacts.shipping import apply, copy_on, program, wait_copies
from tests.cluster.support.servers import OneServer, Servers
from tests.folders import files_below
from tests.harness import eventually
from tests.patience import PATIENCE
from zlayer_native._bridge.session import Session
from zlayer_native.errors import ArtifactError
from zlayer_native.model.packing.packing import Packed

pytestmark = [pytest.mark.cluster, pytest.mark.timeout(300)]

ARTIFACTS = "/api/v1/artifacts"
KEEP_UNUSED_SECS = 8


class Limited(Servers):
    def config(self, server: OneServer) -> Path:
        path = super().config(server)
        limits = {"artifacts": {"max_size": "8MiB", "keep_unused": KEEP_UNUSED_SECS}}
        path.write_text(json.dumps(json.loads(path.read_text()) | limits))
        return path


@pytest.fixture(scope="module")
def three(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Servers]:
    with closing(Limited(tmp_path_factory.mktemp("artifacts"))) as found:
        found.form()
        yield found


@pytest.fixture(scope="module")
def session(three: Servers) -> Iterator[Session]:
    """A worker that is assigned replicas and starts none, so that the test fetches for it."""
    daemon = three.start_worker("worker", three.token())
    eventually(lambda: "connected" in daemon.text(), within=PATIENCE, what="it has enrolled")
    daemon.terminate()
    (node,) = three.leader().get("/api/v1/cluster/nodes")["items"]
    identity = three.root / "worker/worker/identity"
    options: Any = {
        "cluster_id": three[1].status()["cluster_id"],
        "servers": [server.workers for server in three.all],
        "node_id": node["id"],
        "certificate_pem": (identity / "cert.pem").read_text(),
        "key_pem": (identity / "key.pem").read_text(),
        "ca_pem": (identity / "ca.pem").read_text(),
        "incarnation": 1,
        "version": "0.1.0",
        "inventory": {
            "os": "linux",
            "arch": "x86_64",
            "cpu_millicores": 1000,
            "memory_bytes": 1 << 30,
            "devices": [],
            "ports": {"first": 0, "last": 0},
        },
    }
    started = Session.start(options)
    started.set_replicas({"replicas": []})
    yield started
    started.stop()


@pytest.fixture(scope="module")
def assigned(three: Servers, session: Session) -> Packed:
    file, packed = program(three.root, "assigned")
    assert "uploaded" in apply(three.follower(), file)
    assert sum(copy_on(server, packed).exists() for server in three.all) >= 2
    assert "uploaded" not in apply(three.leader(), file)
    wait_copies(three.all, packed)
    return packed


def put(server: OneServer, content: bytes) -> dict[str, Any]:
    sha256 = hashlib.sha256(content).hexdigest()
    response = server.client.put(f"{ARTIFACTS}/{sha256}", content=content)
    assert response.is_success, response.text
    return {"sha256": sha256, "size": len(content), "name": "file"}


def declare(server: OneServer, name: str, artifact: dict[str, Any]) -> Any:
    service = {"replicas": 0, "exec": ["./file"], "artifact": artifact}
    return server.client.put(f"/api/v1/services/{name}", json=service)


def test_the_control_log_has_the_artifacts_hash_but_not_its_content(
    three: Servers, assigned: Packed
) -> None:
    sample = (assigned.source / "data").read_bytes()[:32]
    control = three.leader().data / "control"  # A follower may not have the entry yet.
    logs = [content for _, content in files_below(control)]
    assert any(assigned.sha256.encode() in log for log in logs)
    assert not any(sample in log for log in logs)


@pytest.mark.parametrize("left", ["nothing", "half", "garbage", "too much"])
async def test_a_fetch_gives_a_verified_file_despite_a_leftover_partial_download(
    session: Session, assigned: Packed, tmp_path: Path, left: str
) -> None:
    content, part = b"".join(assigned.chunks()), tmp_path / "file.part"
    parts = {"half": content[: len(content) // 2], "garbage": b"?" * 99, "too much": content + b"?"}
    if left in parts:
        part.write_bytes(parts[left])
    await session.fetch_artifact(assigned.sha256, assigned.size, tmp_path / "file")
    assert (tmp_path / "file").read_bytes() == content
    assert not part.exists()


async def test_a_fetch_resumes_and_a_servers_damaged_copy_is_replaced(
    three: Servers, session: Session, assigned: Packed, tmp_path: Path
) -> None:
    content = b"".join(assigned.chunks())
    own = next(server for server in three.all if server.workers == session.state()["server"])
    damaged = b"?" + content[1:]
    copy_on(own, assigned).write_bytes(damaged)
    # A fetch that resumes never reads the damaged byte.
    (tmp_path / "resumed.part").write_bytes(content[:1])
    await session.fetch_artifact(assigned.sha256, assigned.size, tmp_path / "resumed")
    assert copy_on(own, assigned).read_bytes() == damaged
    await session.fetch_artifact(assigned.sha256, assigned.size, tmp_path / "whole")
    assert (tmp_path / "whole").read_bytes() == content
    await asyncio.to_thread(wait_copies, [own], assigned)


async def test_a_worker_cannot_fetch_an_artifact_that_none_of_its_replicas_uses(
    three: Servers, session: Session, assigned: Packed, tmp_path: Path
) -> None:
    await session.fetch_artifact(assigned.sha256, assigned.size, tmp_path / "own")
    other = put(three[1], b"of a service with no replica here")
    assert declare(three[1], "other", other).is_success
    with pytest.raises(ArtifactError) as raised:
        await session.fetch_artifact(other["sha256"], other["size"], tmp_path / "x", patience=0)
    assert raised.value.reason == "refused"
    assert str(raised.value).count("no replica on this worker uses the artifact") == 3
    assert not (tmp_path / "x").exists()
    assert not (tmp_path / "x.part").exists()


async def test_a_fetch_without_disk_space_fails_with_a_disk_error(
    session: Session, assigned: Packed, tmp_path: Path
) -> None:
    with pytest.raises(ArtifactError, match=f"no space left for {tmp_path}") as raised:
        await session.fetch_artifact(assigned.sha256, 1 << 60, tmp_path / "file")
    assert raised.value.reason == "disk"


def test_bad_uploads_and_unknown_artifacts_change_nothing(three: Servers) -> None:
    server, sha256 = three.follower(), "0" * 64
    path = f"{ARTIFACTS}/{sha256}"
    answers = [
        server.client.put(path, content=b"other bytes"),
        server.client.put(path, content=iter([b"no length"])),
        server.client.post(f"{path}/offer", json={"size": (8 << 20) + 1}),
        server.client.get(path),
        server.client.get(f"{ARTIFACTS}/admin.token"),
        declare(server, "bad", {"sha256": sha256, "size": 1, "name": "file"}),
        declare(server, "bad", put(server, b"12345") | {"size": 4}),
        server.client.get("/api/v1/services/bad"),
    ]
    assert [(answer.status_code, answer.json()["code"]) for answer in answers] == [
        (400, "artifact_corrupt"),
        (400, "length_required"),
        (413, "artifact_too_large"),
        (404, "artifact_missing"),
        (404, "artifact_missing"),
        (404, "artifact_missing"),
        (400, "artifact_corrupt"),
        (404, "service_not_found"),
    ]
    assert not list((server.data / "artifacts").glob(f"{sha256}*"))


def test_an_upload_reserves_its_whole_size_at_the_start(three: Servers) -> None:
    """Uploads at the same time would otherwise all count on the same free space."""
    content, server = bytes(4 << 20), three[1]
    sha256 = hashlib.sha256(content).hexdigest()

    def taken() -> bool:
        files = (server.data / "artifacts").glob(f"{sha256}.*.upload")
        return any(file.stat().st_blocks * 512 >= len(content) for file in files)

    def slowly() -> Iterator[bytes]:
        yield content[:1]
        eventually(taken, within=PATIENCE, what="the space is set aside")
        yield content[1:]

    length = {"content-length": str(len(content))}
    assert server.client.put(f"{ARTIFACTS}/{sha256}", content=slowly(), headers=length).is_success
    assert (server.data / "artifacts" / sha256).read_bytes() == content


def test_a_service_is_not_changed_while_only_a_minority_can_store_its_artifact(
    three: Servers,
) -> None:
    content, leader = b"for one disk", three.leader()
    sha256 = hashlib.sha256(content).hexdigest()
    obstacles = [server.data / "artifacts" / f"{sha256}.part" for server in three.others(leader)]
    for obstacle in obstacles:
        obstacle.mkdir(parents=True)
    refused = leader.client.put(f"{ARTIFACTS}/{sha256}", content=content).json()
    assert refused["code"] == "artifact_disk"
    assert "is on 1 of 3 servers, and needs 2" in refused["detail"]
    artifact = {"sha256": sha256, "size": len(content), "name": "file"}
    assert declare(leader, "minority", artifact).json()["code"] == "artifact_disk"
    assert leader.client.get("/api/v1/services/minority").status_code == 404
    obstacles[0].rmdir()
    assert declare(leader, "minority", artifact).is_success
    obstacles[1].rmdir()


def test_only_artifacts_that_no_kept_version_uses_are_garbage_collected(three: Servers) -> None:
    server = three[1]
    old, new = put(server, b"old"), put(server, b"new")
    assert declare(server, "kept", old).is_success
    assert declare(server, "kept", new).is_success
    removed = put(server, b"removed")
    assert declare(server, "gone", removed).is_success
    assert server.client.delete("/api/v1/services/gone").is_success

    def copies(artifact: dict[str, Any]) -> int:
        return sum((one.data / "artifacts" / artifact["sha256"]).exists() for one in three.all)

    eventually(lambda: copies(removed) == 0, within=PATIENCE, what="it is collected")
    assert (copies(old), copies(new)) == (3, 3)


@pytest.mark.slow
def test_a_backup_includes_the_artifacts_or_warns_that_they_are_missing(
    three: Servers, assigned: Packed, tmp_path: Path
) -> None:
    def snapshot(*args: object) -> Any:
        return three[1].cli("raft", "snapshot", *map(str, args))

    saved, new = tmp_path / "artifacts", tmp_path / "new"
    assert "the backup does not contain the" in snapshot("save", tmp_path / "bare").stderr
    assert snapshot("save", tmp_path / "whole", "--artifacts", saved).returncode == 0
    restore = ("restore", tmp_path / "whole", "--data-dir", new, "--artifacts", saved)
    (saved / ("0" * 64)).touch()
    assert "is damaged" in snapshot(*restore).stderr
    assert not new.exists()
    (saved / ("0" * 64)).unlink()
    (saved / assigned.sha256).rename(tmp_path / "aside")
    refused = snapshot(*restore)
    assert (refused.returncode, new.exists()) == (1, False)
    assert "lacks 1 artifact of " in refused.stderr
    assert assigned.sha256 in refused.stderr
    for more in (("--artifacts", saved, "--allow-missing-artifacts"), ()):
        folder = tmp_path / f"lacking{len(more)}"
        done = snapshot("restore", tmp_path / "whole", "--data-dir", folder, "-o", "json", *more)
        assert assigned.sha256 in json.loads(done.stdout)["missing_artifacts"]
        assert "the restored server lacks" in done.stderr
    (tmp_path / "aside").rename(saved / assigned.sha256)
    assert snapshot(*restore).returncode == 0
    assert (new / "artifacts" / assigned.sha256).read_bytes() == b"".join(assigned.chunks())
