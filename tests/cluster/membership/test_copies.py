"""Copies of workers and servers, and a worker that was away for long, on three servers."""

import asyncio
import json
import shutil
from collections.abc import Iterator
from datetime import UTC, datetime, timedelta
from pathlib import Path
from typing import Any

import pytest

from tests.cluster.support.servers import OneServer, Servers, servers
from tests.harness import event_kinds, eventually
from tests.patience import PATIENCE
from zlayer_native import EnrollmentError, IdentityInUse, ServerCopied, Worker, connect
from zlayer_native.identity import profiles
from zlayer_native.identity.authority import Authority
from zlayer_native.identity.keys import load_key
from zlayer_native.node.config import Config
from zlayer_native.node.daemon import late_addresses
from zlayer_native.system.machine import fingerprint
from zlayer_native.system.processes.exits import NOT_ALLOWED

pytestmark = pytest.mark.timeout(300)


@pytest.fixture(scope="module")
def three(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Servers]:
    with servers(tmp_path_factory.mktemp("copies"), renewal_grace=0) as running:
        yield running


def node(three: Servers, name: str) -> Any:
    listed = three.leader().get("/api/v1/cluster/nodes")["items"]
    return next((item for item in listed if item["name"] == name), {})


def wait_state(three: Servers, name: str, state: str) -> Any:
    eventually(lambda: node(three, name).get("state") == state, within=PATIENCE, what=state)
    return node(three, name)


async def visit(three: Servers, data_dir: Path, **options: Any) -> int | None:
    """Connect a worker of this process through server 3, and leave again; return its node's id."""
    async with Worker(servers=[three[3].workers], data_dir=data_dir, **options) as worker:
        assert await worker.wait_ready_async(PATIENCE)
        return worker.node_id


async def test_a_cloned_worker_is_refused_under_a_new_leader_until_its_machine_is_chosen(
    three, tmp_path
):
    three.lead(three[3])
    original = three.start_worker("a", three.token(), [three[1]])
    before = wait_state(three, "a", "Ready")
    shutil.copytree(three.root / "a/worker", tmp_path / "worker")
    three.lead(three[2])
    with pytest.raises(IdentityInUse, match=f"another machine is node {before['id']}"):
        await visit(three, tmp_path)
    after = node(three, "a")
    assert (after["incarnation"], after["state"]) == (before["incarnation"], "Ready")
    assert after["verdict"]["alarm"]

    _, change = (advice["command"].split()[1:] for advice in after["verdict"]["advice"])
    assert three[1].cli(*change).returncode == 0
    assert original.wait(PATIENCE) == NOT_ALLOWED
    assert await visit(three, tmp_path) == before["id"]
    assert not wait_state(three, "a", "Left")["verdict"]["alarm"]
    with pytest.raises(IdentityInUse):
        await visit(three, three.root / "a")


async def test_a_node_with_volumes_may_reboot_and_move_but_alternating_machines_raise_an_alarm(
    three, monkeypatch
):
    worker = three.start_worker("b", three.token())
    wait_state(three, "b", "Ready")
    async with connect(three[1].url, token=three[1].admin_token.read_text().strip()) as api:
        service = {"name": "db", "exec": ["sleep", "999"], "volumes": {"data": {}}}
        change = await api.services.apply(service | {"update": {"healthy_for": "0s"}})
        await api.services.wait(change, PATIENCE)
        worker.kill()
        own = fingerprint.machine_id()
        for boot, machine_id in enumerate([own, "another", own]):
            monkeypatch.setattr(fingerprint, "boot_id", lambda boot=boot: str(boot))
            monkeypatch.setattr(fingerprint, "machine_id", lambda text=machine_id: text)
            await visit(three, three.root / "b")
            assert wait_state(three, "b", "Left")["verdict"]["alarm"] == (boot == 2)
            assert event_kinds(three.leader().events(), "b").count("machine_changed") == boot
        await api.choose_machine("b", "current")
    assert not node(three, "b")["verdict"]["alarm"]


async def test_after_the_grace_a_worker_comes_back_as_the_same_node_with_a_token(three, tmp_path):
    used = three.token()
    node_id = await visit(three, tmp_path, token_file=used)
    folder = tmp_path / "worker/identity"
    expired = Authority.open(three[1].data / "cluster").sign_worker(
        node_id,
        load_key((folder / "key.pem").read_bytes(), "key").public_key(),
        serial=7,
        not_after=datetime.now(UTC) - timedelta(seconds=10),
    )
    (folder / "cert.pem").write_bytes(profiles.pem(expired))
    with pytest.raises(EnrollmentError, match=r"(?s)too long ago.*no uses left"):
        await visit(three, tmp_path, token_file=used)
    assert await visit(three, tmp_path, token_file=three.token()) == node_id


async def test_a_copy_of_a_server_ends_before_it_opens_its_log(three, tmp_path, monkeypatch):
    copy = OneServer(tmp_path, 3)
    shutil.copytree(
        three[3].data, copy.data, ignore=shutil.ignore_patterns("*.sock", "*-package", "control")
    )
    config = json.loads(three.config(three[3]).read_text())
    config |= {"data_dir": str(copy.data), "http": {"bind": copy.http}}
    config["cluster"]["peers"][2] = copy.peer
    config["cluster"]["worker_grpc_addr"] = copy.workers
    (tmp_path / "copy.json").write_text(json.dumps(config))
    copy.args = ["server", "-c", str(tmp_path / "copy.json")]
    assert three.launch(copy).wait(PATIENCE) == NOT_ALLOWED
    assert f"another machine is server 3, at {three[3].raft}" in copy.log_tail()
    assert not (copy.data / "control").exists()

    # A clone lacks the original's address, and does not wait for it.
    monkeypatch.setattr(
        late_addresses, "_why_address_is_missing", lambda _: "this machine does not have it"
    )
    config |= {"cluster_id": "known", "http": {"bind": "192.0.2.1:3669"}}
    stopping = asyncio.Event()
    stopping.set()
    with pytest.raises(ServerCopied):
        await late_addresses.wait_for_addresses(Config(**config), stopping)
