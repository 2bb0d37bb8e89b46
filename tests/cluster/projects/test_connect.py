"""`connect()` administers a cluster, and takes names such as `vision/web`."""

import asyncio
import json
import stat
from pathlib import Path

import pytest

import zlayer_native as zl
from tests.cluster.projects.team import team
from tests.examples.cells import python_blocks, run_cell
from tests.harness import eventually
from tests.patience import LONG_PATIENCE

pytestmark = [pytest.mark.cluster, pytest.mark.timeout(600)]

FIRST, ADMINISTRATION, *_ = python_blocks(Path(__file__).parents[3] / "docs/guides/python.md")


@pytest.fixture(scope="module")
def site():
    with team() as made:
        yield made


@pytest.fixture
def admin(site):
    return site[1]


@pytest.fixture
def api(admin) -> zl.blocking.RemoteConnection:
    return admin.api


def test_the_examples_of_the_guide_run(site, api, tmp_path, monkeypatch, capsys):
    for name, value in site[0].env.items():
        monkeypatch.setenv(name, value)
    monkeypatch.chdir(tmp_path)
    for block in (FIRST, ADMINISTRATION):
        asyncio.run(run_cell(block, {"zl": zl}))
    hello, secret = capsys.readouterr().out.splitlines()
    assert hello == "hello.0 hello"
    with zl.blocking.connect(token=secret) as ada:
        assert [one.name for one in ada.projects.list()] == ["lab"]
    assert stat.S_IMODE((tmp_path / "backup.zlb").stat().st_mode) == 0o600


def test_connect_manages_projects_and_their_tokens(admin, api):
    made = api.projects.create("staging", quota={"gpu": 4, "memory": "1GiB"}, weight=2)
    assert (made.quota, made.weight) == ({"gpu": 4, "memory": 1 << 30}, 2)
    assert api.projects.update("staging", quota={"gpu": None}).quota == {"memory": 1 << 30}
    with zl.blocking.connect(admin.url, token=admin.secret, project="staging") as chosen:
        first = chosen.api_tokens.create("ci", scope="read", ttl="1h")
    assert first.secret not in repr(first)
    assert [one.project for one in api.api_tokens.list() if one.name == "ci"] == ["staging"]
    assert api.projects.get("staging").tokens == ("ci",)
    with pytest.raises(zl.InvalidRequest, match="project"):
        api.api_tokens.create("all", scope="admin", project="")

    second = api.api_tokens.rotate("ci")
    with pytest.raises(zl.ApiError):
        zl.blocking.connect(admin.url, token=first.secret)
    with zl.blocking.connect(admin.url, token=second.secret) as ci:
        with pytest.raises(zl.ApiError, match="limited to the project staging"):
            ci.projects.remove("staging")
        with pytest.raises(zl.ApiError, match="limited to the project staging"):
            ci.services.get("default/web")
    with pytest.raises(zl.ProjectInUse):
        api.projects.remove("staging")
    assert api.api_tokens.revoke("ci") == []
    api.projects.remove("staging")
    with pytest.raises(zl.ProjectNotFound):
        api.projects.get("staging")


def test_a_qualified_name_selects_its_project_in_calls_and_in_advice(admin, api):
    api.projects.create("vision")
    ada = admin.invite("vera", "vision")
    ada.serve("web", "echo of vision", volumes={"data": {}})
    admin.serve("web")

    assert api.exec("vision/web", ["printenv", "ZLAYERD_PROJECT"]).stdout == b"vision\n"
    assert [one.name for one in api.top("vision/web")] == ["web.0"]
    assert api.volumes.get("vision/web.0.data").project == "vision"
    assert api.secrets.put("vision/key", "1").version == 1
    assert [one.name for one in ada.api.secrets.list()] == ["key"]
    stopped = api.services.wait(api.services.stop("vision/web"), LONG_PATIENCE)
    assert (stopped.name, stopped.running, api.services.get("web").running) == ("vision/web", 0, 1)
    assert api.services.get("vision..web").running == 0
    with pytest.raises(zl.Refused, match="`zlayerd service ps web --project vision`"):
        api.exec("vision/web", ["true"])
    with pytest.raises(zl.InvalidRequest, match="acts in one project"):
        api.top("vision/web", "default/web")

    ada.run("train", "echo done")
    again = api.jobs.trigger("vision/train")
    assert api.jobs.wait(again, LONG_PATIENCE).run.run == 2
    assert "done" in [line.text for line in api.jobs.logs(again)]
    assert api.api_tokens.revoke("vera") == ["vision/web"]


def test_a_call_in_another_project_ends_with_its_connection(admin):
    async def close_meanwhile() -> None:
        async with zl.connect(admin.url, token=admin.secret) as cluster:
            await cluster.jobs.apply({"name": "big", "exec": ["true"], "resources": {"cpu": 999}})
            reasons = await cluster.jobs.explain("default/big")
            assert [one.node_id for one in reasons] == [one.id for one in await cluster.nodes()]
            waiting = asyncio.create_task(cluster.jobs.wait("default/big"))
            await asyncio.sleep(0)
        with pytest.raises(zl.Closed):
            await waiting

    asyncio.run(close_meanwhile())


def test_connect_manages_join_tokens_nodes_and_clients(site, api, tmp_path):
    made = api.tokens.create(role="client", allow=["kv:r:a/"], name="reports")
    assert made.token not in repr(made)
    (file := tmp_path / "token").write_text(made.token)
    file.chmod(0o600)
    how = {"token_file": file, "data_dir": tmp_path, "name": "reporter"}
    with zl.blocking.Client(servers=made.join_addresses, **how):
        pass
    api.grant("reporter", "lock:a/")
    api.ungrant("reporter", "kv:r:a/")
    (client,) = api.clients.list()
    assert (client.grants, api.tokens.admitted(made.id[:8])) == (("lock:a/",), [client.id])
    with pytest.raises(zl.NodeNotFound):
        api.remove_node(client.id)
    api.clients.remove("reporter")
    api.tokens.revoke(made.id)
    assert (api.tokens.get(made.id[:8]).revoked, api.clients.list()) == (True, [])
    assert made.id in [one.id for one in api.tokens.list()]

    (node,) = api.nodes()
    api.rename(node.name, "gpu-7")
    api.label("gpu-7", {"rack": "7"})
    assert api.node("gpu-7").labels["rack"] == "7"
    with pytest.raises(zl.NodeNotFound, match="nobody"):
        api.cordon("nobody")
    assert api.prune_nodes(0) == []


def test_connect_manages_servers_certificates_and_backups(admin, api, tmp_path):
    (server,) = api.raft.peers()
    assert server.role == "leader"
    with pytest.raises(zl.MembershipChangeRefused):
        api.raft.remove(server.id)
    assert (api.raft.hold_feature_level().held, api.raft.release_feature_level().held) == (
        True,
        False,
    )
    assert api.raft.feature_level().level in api.raft.feature_level().supported[server.id]
    assert [one.id for one in api.clock()] == [server.id]
    assert "/ui/#code=" in api.ui_link(read_only=True)
    api.set_log_level("info")

    (app := tmp_path / "app").mkdir()
    (app / "main.py").touch()
    shipped = {"name": "shipped", "artifact": app, "exec": ["true"], "replicas": 0}
    assert "+name: shipped" in api.services.diff(shipped)
    api.services.apply(shipped)
    assert api.services.diff(shipped) == ""
    assert api.services.rebalance("shipped", dry_run=True).version == 1
    backup = api.raft.save_snapshot(tmp_path / "a.zlb", artifacts=tmp_path / "artifacts")
    stored = api.services.get("shipped").declared.artifact.sha256
    assert (tmp_path / "artifacts" / stored).is_file()
    inspected = admin.cli("raft", "snapshot", "inspect", str(backup.path), "-o", "json")
    assert len(json.loads(inspected[1])["volumes"]) == len(backup.volumes)
    with pytest.raises(zl.ConfigError, match="never overwrites"):
        api.raft.save_snapshot(backup.path)

    before = api.ca.status()
    assert before.signing in [one.name for one in api.ca.certificates()]
    api.tokens.create()  # The rotation waits for it.
    assert api.ca.rotate(spread="1h").stage == "trust"
    with pytest.raises(zl.ApiError, match="the rotation continues"):
        api.ca.wait(0)
    api.ca.cancel()
    assert api.ca.wait(LONG_PATIENCE).signing == before.signing
    with pytest.raises(zl.Refused, match="no rotation"):
        api.ca.advance()


def test_nodes_are_pruned_and_removed(site, admin, api):
    (node,) = api.nodes()
    admin.serve("db", volumes={"data": {}})
    with zl.Worker(**site[0].worker_options(), name="guest") as worker:
        assert worker.wait_ready(LONG_PATIENCE)
    eventually(lambda: api.prune_nodes(0, dry_run=True), within=LONG_PATIENCE, what="it has left")
    assert api.prune_nodes("1h") == []
    assert [one.name for one in api.prune_nodes(0, dry_run=True)] == ["guest"]
    eventually(lambda: api.prune_nodes(0), within=LONG_PATIENCE, what="it is pruned")
    with pytest.raises(zl.Refused, match="volume"):
        api.remove_node(node.name)
    api.remove_node(node.name, force=True)
    assert api.nodes() == []
