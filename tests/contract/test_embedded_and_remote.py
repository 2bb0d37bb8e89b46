"""`Cluster` and `connect` give the same results and the same errors.

One cluster of mode `raft` serves all tests. Its node 1 is a daemon, which `connect` calls; its node
2 is a `Cluster` in this process. Both run replicas.
"""

import asyncio
import contextlib
import json
import sys
import types
from collections.abc import AsyncIterator, Awaitable, Callable
from dataclasses import dataclass
from pathlib import Path
from typing import Any

import pytest
import pytest_asyncio

import zlayer_native as zl
from tests.clusters import share_authority
from tests.harness import Folder, Server
from tests.patience import PATIENCE, patient
from tests.ports import free_port
from zlayer_native import blocking, errors
from zlayer_native.client.http import context_file
from zlayer_native.node.temporary.settling import wait_settled

pytestmark = [pytest.mark.cluster, pytest.mark.asyncio(loop_scope="module")]

DAEMON, EMBEDDED = 1, 2
QUICK = {"update": {"healthy_for": "10ms"}}
#: Writes five lines, then answers each connection with what it sent, in capitals.
SHOUT = """
import os, socket
server = socket.create_server(("127.0.0.1", int(os.environ["PORT_SHOUT"])))
print(*range(5), sep="\\n", flush=True)
while True:
    with server.accept()[0] as caller:
        caller.sendall(caller.makefile("rb").read().upper())
"""


@dataclass
class Ways:
    daemon: Server
    local: zl.Cluster

    def connect(self, module: Any = zl) -> Any:
        return module.connect(self.daemon.url, token_file=self.daemon.admin_token)


@pytest_asyncio.fixture(scope="module", loop_scope="module")
async def ways(tmp_path_factory: pytest.TempPathFactory) -> AsyncIterator[Ways]:
    """The cluster, with one replica of the service `shout` on each node."""
    root = tmp_path_factory.mktemp("ways")
    daemon, other = (Server(name, root / name, root / f"{name}.log") for name in ("one", "two"))
    both = {DAEMON: daemon, EMBEDDED: other}
    peers = [{"id": n, "raft_addr": one.raft, "api_addr": one.http} for n, one in both.items()]
    share_authority([daemon.data, other.data])

    def config(node_id: int) -> dict[str, Any]:
        port = free_port()
        return {
            "name": both[node_id].name,
            "data_dir": str(both[node_id].data),
            "services": {"ports": f"{port}-{port}", "stop_timeout": 0},
            "cluster": patient({"mode": "raft", "node_id": node_id, "peers": peers}),
        }

    (file := root / "one.json").write_text(
        json.dumps({**config(DAEMON), "http": {"bind": daemon.http}})
    )
    daemon.args = ["server", "-c", str(file)]
    with contextlib.closing(Folder(root)) as folder:
        folder.launch(daemon)
        async with zl.Cluster.open(config(EMBEDDED)) as local:
            await local.wait_ready(PATIENCE)
            await until(daemon.answers)
            await asyncio.to_thread(wait_settled, [daemon], [], PATIENCE)
            shout = {"exec": [sys.executable, "-c", SHOUT], "ports": {"shout": "auto"}}
            shout |= {"name": "shout", "replicas": 2, "env": {"WORD": "hello"}, **QUICK}
            await local.services.wait(await local.services.apply(shout), PATIENCE)
            for slot in range(2):
                async with contextlib.aclosing(
                    local.services.logs("shout", slot=slot, follow=True)
                ) as lines:
                    await first(lines, lambda line: line.text == "4")
            yield Ways(daemon, local)


@pytest_asyncio.fixture(params=["Cluster", "connect"], loop_scope="module")
async def cluster(request: pytest.FixtureRequest, ways: Ways) -> AsyncIterator[zl.Connection]:
    if request.param == "Cluster":
        yield ways.local
    else:
        async with ways.connect() as connection:
            yield connection


@pytest.fixture
def name(cluster: zl.Connection, request: pytest.FixtureRequest) -> str:
    """A name that no other test uses."""
    way = "local" if isinstance(cluster, zl.Cluster) else "remote"
    return f"{request.node.originalname.split('_')[1]}-{way}"


async def until(check: Callable[[], object]) -> None:
    async with asyncio.timeout(PATIENCE):
        while not check():  # noqa: ASYNC110 - another process makes it true
            await asyncio.sleep(0.02)


async def first(items: AsyncIterator[Any], is_wanted: Callable[[Any], bool]) -> Any:
    async with asyncio.timeout(PATIENCE):
        async for item in items:
            if is_wanted(item):
                return item
    raise AssertionError("it has ended")


async def listed(items: AsyncIterator[Any]) -> list[Any]:
    return [item async for item in items]


async def written(lines: AsyncIterator[zl.OutputLine]) -> list[tuple[str, str]]:
    """Replica and text of the programs' own lines, by replica."""
    own = [(line.replica, line.text) async for line in lines if line.stream != "guard"]
    return sorted(own, key=lambda line: line[0])


async def test_services_from_apply_to_remove(cluster: zl.Connection, name: str) -> None:
    services, declared = cluster.services, {"name": name, "exec": ["sleep", "999"], **QUICK}
    assert (await services.apply(declared, dry_run=True)).is_new
    async with contextlib.aclosing(services.watch(name)) as states:
        change = await services.apply(declared, if_revision=0)
        assert (change.name, change.version, change.is_new, change.start) == (name, 1, True, 1)
        assert (await first(states, lambda state: state.ready == 1)).name == name
        view = await services.wait(change, PATIENCE)
        assert (view.ready, [*view.declared.exec]) == (1, ["sleep", "999"])
        with pytest.raises(errors.RevisionMismatch) as mismatch:
            await services.apply(declared, if_revision=0)
        assert mismatch.value.revision >= change.revision
        assert (await services.scale(name, by=1)).wanted == 2
        assert (await services.stop(name)).version == 1
        assert (await services.wait(name, PATIENCE)).running == 0
        assert (await services.apply({**declared, "env": {"A": "b"}})).version == 2
        await services.rollback(name, 1)
        assert (await services.get(name)).declared.env == {}
        assert name in [one.name for one in await services.list()]
        await services.remove(name)
        await first(states, lambda state: state.phase == "removed")


async def test_applications_from_release_to_removal(
    cluster: zl.Connection, name: str, tmp_path: Path
) -> None:
    async def release(*tags: str, dry_run: bool = False) -> list[str]:
        idle = {"replicas": 0, "exec": ["true"]}
        for file in tmp_path.iterdir():  # noqa: ASYNC240 - two small files
            file.unlink()
        for at, tag in enumerate(tags):
            declared = {"name": f"{name}-{at}", "env": {"TAG": tag}, **idle}
            (tmp_path / f"{at}.json").write_text(json.dumps(declared))
        how = {"dry_run": dry_run, "wait": not dry_run, "timeout": PATIENCE}
        return [one.action for one in await cluster.apply(tmp_path, app=name, prune=True, **how)]

    async def tags() -> list[str]:
        members = (await cluster.apps.status(name)).members
        return [(await cluster.services.get(one.name)).declared.env["TAG"] for one in members]

    assert await release("a", "a", dry_run=True) == await release("a", "a") == ["created"] * 2
    assert (await release("b"), await tags()) == (["updated"], ["b"])
    assert await cluster.apps.rollback(name, wait=True, timeout=PATIENCE) == 3
    assert await tags() == ["a", "a"]
    (found,) = await cluster.apps.list()
    assert (found.name, found.current, found.release.rollback_of) == (name, 3, 1)
    assert found.verdict.health == "ok"
    with pytest.raises(errors.InvalidRequest, match="no earlier release"):
        await cluster.apps.rollback(name)
    removed = await cluster.apps.remove(name, wait=True, timeout=PATIENCE)
    assert removed == [f"{name}-0", f"{name}-1"]
    assert {*removed}.isdisjoint(one.name for one in await cluster.services.list())


async def test_jobs_with_their_lines_and_outputs(
    cluster: zl.Connection, name: str, tmp_path: Path
) -> None:
    (tmp_path / "code").mkdir()
    (tmp_path / "code" / "task.sh").write_text("echo a; echo b; echo $TASK_INDEX > result")
    job = {"name": name, "exec": ["sh", "task.sh"], "count": 2, "outputs": ["result"]}
    change = await cluster.jobs.apply({**job, "artifact": str(tmp_path / "code")})
    lines = await written(cluster.jobs.logs(name, follow=True))
    assert lines == [(f"{name}.{task}", text) for task in range(2) for text in "ab"]
    run = (await cluster.jobs.wait(change, PATIENCE)).run
    assert (run.run, run.state, run.succeeded) == (1, "succeeded", 2)
    assert await written(cluster.jobs.logs(name, 1, tail=1)) == [(f"{name}.1", "b")]
    assert await cluster.jobs.fetch(name, tmp_path / "all") == [0, 1]
    assert await cluster.jobs.fetch(name, tmp_path / "one", 1) == [1]
    files = ("all/0/result", "all/1/result", "one/result")
    assert [(tmp_path / file).read_text() for file in files] == ["0\n", "1\n", "1\n"]
    await cluster.jobs.remove(name)


async def test_the_wait_for_a_new_job_reads_it_only_after_a_change(
    cluster: zl.Connection, name: str, monkeypatch: pytest.MonkeyPatch
) -> None:
    jobs, asked = cluster.jobs, []
    change = await jobs.apply({"name": name, "exec": ["true"]})
    show = jobs._backend.show

    async def noted(*what: str, **query: Any) -> Any:
        asked.append(query.get("after_revision"))
        return await show(*what, **query)

    monkeypatch.setattr(jobs._backend, "show", noted)
    for _ in range(2):  # Also when the run has ended before.
        assert (await jobs.wait(change)).run.state == "succeeded"
    assert (asked[0], asked[-1]) == (change.revision, change.revision)
    await jobs.remove(name)


async def test_runs_that_fail_or_are_cancelled(
    cluster: zl.Connection, name: str, tmp_path: Path
) -> None:
    jobs = cluster.jobs
    with pytest.raises(errors.JobFailed, match="exit code 3") as failed:
        await jobs.wait(await jobs.apply({"name": name, "exec": ["sh", "-c", "exit 3"]}), PATIENCE)
    assert (failed.value.run, failed.value.state) == (1, "failed")
    assert [one.exit_code for one in (await jobs.get(name)).failures] == [3]
    with pytest.raises(errors.Refused, match="no stored outputs"):
        await jobs.fetch(name, tmp_path)
    await jobs.apply({"name": name, "exec": ["sleep", "999"]})
    with pytest.raises(errors.JobTimeout):
        await jobs.wait(name, 0)
    assert (await jobs.cancel(name)).run == 2
    assert (await jobs.wait(name, PATIENCE, check=False)).run.state == "cancelled"
    assert (await jobs.trigger(name)).run == 3
    assert name in [one.name for one in await jobs.list()]
    assert await jobs.remove_many([name], ended=True) == []
    assert (await jobs.cancel(name, now=True)).run == 3
    assert (await jobs.wait(name, PATIENCE, check=False)).run.state == "cancelled"
    await jobs.remove(name)


async def test_secrets_reach_a_task(cluster: zl.Connection, name: str) -> None:
    secrets = cluster.secrets
    assert await secrets.put(name, b"\xff") == zl.SecretChange(name, 1, True, ())
    assert await secrets.put(name, "word") == zl.SecretChange(name, 2, True, ())
    assert await secrets.put(name, "word") == zl.SecretChange(name, 2, False, ())
    job = {"name": name, "exec": ["sh", "-c", '[ "$S" = word ]'], "env_from_secret": {"S": name}}
    await cluster.jobs.wait(await cluster.jobs.apply(job), PATIENCE)
    (secret,) = (one for one in await secrets.list() if one.name == name)
    assert (secret.version, secret.services, secret.is_readable) == (2, (name,), True)
    with pytest.raises(errors.SecretInUse):
        await secrets.remove(name)
    await secrets.put(f"{name}-unused", "word")
    await secrets.remove(f"{name}-unused")
    assert f"{name}-unused" not in [one.name for one in await secrets.list()]


async def test_many_values_each_get_a_revision(cluster: zl.Connection, name: str) -> None:
    revisions = await cluster.values.put_many({f"{name}/a": "text", f"{name}/b": b"\xff"})
    found = await listed(cluster.values.items(name))
    assert {stored.key: stored.revision for stored in found} == revisions
    assert [stored.value for stored in found] == [b"text", b"\xff"]


async def test_a_connection_writes_many_values_with_few_requests(ways: Ways) -> None:
    async with ways.connect() as cluster:
        revisions = await cluster.values.put_many({f"bulk/{n}": "1" for n in range(300)})
        assert len(set(revisions.values())) == 3
        assert await cluster.values.count("bulk/") == 300


async def test_a_grant_is_enough_to_write_many_values(ways: Ways) -> None:
    async with ways.connect() as cluster:
        created = await cluster.api_tokens.create("granted", allow=["kv:rw:granted/"])
    async with zl.connect(ways.daemon.url, token=created.secret) as granted:
        revisions = await granted.values.put_many({"granted/a": "1", "granted/b": "2"})
        found = await listed(granted.values.items("granted/"))
        assert {stored.key: stored.revision for stored in found} == revisions
        with pytest.raises(errors.ApiError, match="kv:rw:other"):
            await granted.values.put_many({"other": "1"})


async def test_values_with_transactions_and_watches(cluster: zl.Connection, name: str) -> None:
    values, a, b = cluster.values, f"{name}/a", f"{name}/../b?#%2F/"
    assert await values.get(a) is None
    made = await values.put(a, b"\x00\xff", if_revision=0)
    assert await values.get(a) == zl.KeyValue(a, b"\x00\xff", made, made)
    async with contextlib.aclosing(values.watch(name)) as changes:
        assert await anext(changes) == zl.ValueChange(a, b"\x00\xff", made)
        with pytest.raises(errors.RevisionMismatch) as mismatch:
            await values.transact({b: "never"}, if_revisions={a: 0})
        assert mismatch.value.revision == made
        both = await values.transact({a: None, b: ""}, if_revisions={a: made, b: 0})
        later = [zl.ValueChange(a, None, both), zl.ValueChange(b, b"", both)]
        assert {await anext(changes), await anext(changes)} == set(later)
    async with contextlib.aclosing(values.watch(name, after=made)) as changes:
        assert {await anext(changes), await anext(changes)} == set(later)
    assert await listed(values.items(name)) == [await values.get(b)]
    assert [await values.delete(b, if_revision=both), await values.delete(b)] == [both, 0]


async def test_snapshots_mirrors_and_deleted_prefixes(cluster: zl.Connection, name: str) -> None:
    values, keys = cluster.values, [f"{name}/{number:03}" for number in range(600)]
    for start in range(0, len(keys), 100):
        revision = await values.transact(dict.fromkeys(keys[start : start + 100], "old"))
    snapshot = await values.snapshot(f"{name}/")
    assert ([item.key for item in snapshot.items], snapshot.revision >= revision) == (keys, True)
    async with (
        values.mirror(f"{name}/") as mirror,
        contextlib.aclosing(values.items(f"{name}/")) as listing,
    ):
        assert mirror == dict.fromkeys(keys, b"old")
        begun = await anext(listing)
        assert await values.delete_prefix(f"{name}/") == len(keys)
        assert [begun, *await listed(listing)] == snapshot.items
        assert (await mirror.changed(PATIENCE), len(mirror)) == (True, 0)
    with pytest.raises(errors.InvalidRequest):
        await values.delete_prefix("")


async def test_only_the_holder_of_a_lock_writes_under_it(ways: Ways) -> None:
    values = ways.local.values
    async with ways.connect() as connection, ways.local.lock("holder") as lock:
        revision = await values.put("holder/a", "1", if_held=lock)
        assert await values.delete("holder/a", if_held=lock) == revision
        with pytest.raises(errors.NotSupported):
            await connection.values.put("holder/a", "2", if_held=lock)
        ended = types.SimpleNamespace(held=lock.held)
    with pytest.raises(errors.LockNotHeld):
        await values.delete("holder/a", if_held=ended)


async def test_nodes_and_their_events(cluster: zl.Connection, name: str) -> None:
    nodes, news = await cluster.watch_nodes()
    assert [(node.id, node.name, node.state) for node in nodes] == [
        (DAEMON, "one", "Ready"),
        (EMBEDDED, "two", "Ready"),
    ]
    async with contextlib.aclosing(news):
        await cluster.label(DAEMON, {name: "yes"})
        event = await first(news, lambda event: name in event.node.labels)
    assert isinstance(event, zl.NodeChanged)
    assert [node.id for node in await cluster.nodes(f"{name}=yes")] == [DAEMON]
    async with contextlib.aclosing(cluster.events(event.revision - 1, follow=True)) as events:
        assert (await anext(events)).kind == "labels_changed"
        await cluster.cordon(DAEMON)
        assert [node.cordoned for node in await cluster.nodes()] == [True, False]
        await cluster.uncordon(DAEMON)
        assert (await first(events, lambda one: one.kind == "uncordoned")).node_name == "one"
    await cluster.label(DAEMON, unset=[name])
    assert await cluster.nodes(name) == []


async def test_drain_waits_for_replicas(cluster: zl.Connection) -> None:
    """`shout` can't move: each node has one port."""
    stranded = {item.service: item for item in await cluster.preview_drain(DAEMON)}
    assert (stranded["shout"].down, stranded["shout"].reason) == (False, "no_place")
    assert {item.down for item in await cluster.preview_drain(DAEMON, force=True)} == {True}
    try:
        with pytest.raises(errors.DrainTimeout, match="the drain continues"):
            await cluster.drain(DAEMON, reason="a test", keep_serving=True, timeout=0.5)
        assert [node.state for node in await cluster.nodes()] == ["Draining", "Ready"]
    finally:
        await cluster.undrain(DAEMON)
    assert [node.state for node in await cluster.nodes()] == ["Ready", "Ready"]


async def test_logs_whole_and_their_tail(cluster: zl.Connection) -> None:
    logs = cluster.services.logs
    every = [(f"shout.{slot}", str(number)) for slot in range(2) for number in range(5)]
    assert await written(logs("shout")) == every
    assert await written(logs("shout", slot=1, since="1h")) == every[5:]
    lines = [(line.replica, line.text) async for line in logs("shout", slot=0)]
    assert [(one.replica, one.text) async for one in logs("shout", slot=0, tail=2)] == lines[-2:]
    assert await listed(logs("shout", tail=0)) == []


@pytest.mark.parametrize("target", ["shout.0", "shout.1"])
async def test_inside_a_replica(
    cluster: zl.Connection, name: str, target: str, tmp_path: Path
) -> None:
    data = bytes(range(256)) * 5000
    done = await cluster.exec(target, ["sh", "-c", "cat; echo $WORD >&2; exit 3"], input=data)
    assert done == zl.ExecResult(3, data, b"hello\n")
    assert (await cluster.exec(target, ["/no/such/program"])).exit_code == 127

    (tmp_path / "sent").write_bytes(data)
    await cluster.cp(tmp_path / "sent", f"{target}:{name}")
    await cluster.cp(f"{target}:{name}", tmp_path / "back")
    assert (tmp_path / "back").read_bytes() == data

    with await cluster.port_forward(target, "shout") as forwarded:
        reader, writer = await asyncio.open_connection("127.0.0.1", forwarded.port)
        with contextlib.closing(writer):
            writer.write(data)
            writer.write_eof()
            assert await reader.read() == data.upper()


async def test_usage_of_each_replica(cluster: zl.Connection) -> None:
    used = await cluster.top("shout")
    assert [(one.name, one.detail) for one in used] == [("shout.0", ""), ("shout.1", "")]
    assert {one.node for one in used} == {"one", "two"}
    assert all(one.memory_bytes > 1 << 20 and one.cpu >= 0 for one in used)


Call = Callable[[zl.Connection], Awaitable[Any]]


async def verdicts(cluster: zl.Connection) -> object:
    health = await cluster.health()
    return health.can_lose, [(one.name, one.verdict.health) for one in health.servers]


async def oldest_events(cluster: zl.Connection) -> object:
    return (await listed(cluster.events()))[:5]


READS: dict[str, Call] = {
    "service": lambda c: c.services.get("shout"),
    "endpoints": lambda c: c.services.endpoints("shout"),
    "lines": lambda c: listed(c.services.logs("shout", slot=0)),
    "events": oldest_events,
    "health": verdicts,
}


@pytest.mark.parametrize("read", READS.values(), ids=READS)
async def test_reads_are_equal(ways: Ways, read: Call) -> None:
    async with ways.connect() as connection:
        found = await read(connection)
    assert found
    assert found == await read(ways.local)


TRUE = {"exec": ["true"]}
REFUSED: dict[str, tuple[type[Exception], Call]] = {
    "get service": (errors.ServiceNotFound, lambda c: c.services.get("none")),
    "get job as service": (errors.JobNotFound, lambda c: c.jobs.get("shout")),
    "get bad name": (errors.ServiceNotFound, lambda c: c.services.get("no/such name")),
    "get empty name": (errors.ServiceNotFound, lambda c: c.services.get("")),
    "wait service": (errors.ServiceNotFound, lambda c: c.services.wait("none", PATIENCE)),
    "scale": (errors.ServiceNotFound, lambda c: c.services.scale("none", 1)),
    "remove service": (errors.ServiceNotFound, lambda c: c.services.remove("none")),
    "rollback": (errors.VersionNotFound, lambda c: c.services.rollback("shout", 99)),
    "endpoints": (errors.ServiceNotFound, lambda c: c.services.endpoints("none")),
    "endpoints port": (errors.InvalidRequest, lambda c: c.services.endpoints("shout", "none")),
    "service logs": (errors.ServiceNotFound, lambda c: listed(c.services.logs("none"))),
    "follow": (errors.ServiceNotFound, lambda c: listed(c.services.logs("none", follow=True))),
    "declaration": (errors.ConfigError, lambda c: c.services.apply({"name": "none"})),
    "name taken": (errors.InvalidRequest, lambda c: c.jobs.apply({"name": "shout", **TRUE})),
    "schedule": (
        errors.InvalidRequest,
        lambda c: c.jobs.apply({"name": "none", "schedule": "61 * * * *", **TRUE}),
    ),
    "application": (errors.ApplicationNotFound, lambda c: c.apps.status("none")),
    "application's name": (errors.ApplicationNotFound, lambda c: c.apps.remove("no/such name")),
    "trigger": (errors.JobNotFound, lambda c: c.jobs.trigger("none")),
    "requeue": (errors.JobNotFound, lambda c: c.jobs.requeue("none")),
    "cancel tasks": (errors.JobNotFound, lambda c: c.jobs.cancel("none", tasks=[1])),
    "job bad name": (errors.JobNotFound, lambda c: c.jobs.get("no/such name")),
    "job logs": (errors.JobNotFound, lambda c: listed(c.jobs.logs("none", follow=True))),
    "fetch": (errors.JobNotFound, lambda c: c.jobs.fetch("none", "unused")),
    "remove secret": (errors.SecretNotFound, lambda c: c.secrets.remove("none")),
    "empty secret": (errors.InvalidRequest, lambda c: c.secrets.put("none", "")),
    "large secret": (errors.InvalidRequest, lambda c: c.secrets.put("none", bytes(70_000))),
    "secret's name": (errors.InvalidRequest, lambda c: c.secrets.put("no/such name", "x")),
    "empty key": (errors.InvalidRequest, lambda c: c.values.put("", "x")),
    "bad key": (errors.InvalidRequest, lambda c: c.values.put("\n", "x")),
    "large value": (errors.InvalidRequest, lambda c: c.values.put("none", bytes(600_000))),
    "huge value": (errors.InvalidRequest, lambda c: c.values.put("none", bytes(3_000_000))),
    "many writes": (
        errors.InvalidRequest,
        lambda c: c.values.transact(dict.fromkeys(map(str, range(129)), "x")),
    ),
    "delete": (errors.RevisionMismatch, lambda c: c.values.delete("none", if_revision=1)),
    "selector": (errors.ConfigError, lambda c: c.nodes("a in (")),
    "cordon": (errors.NodeNotFound, lambda c: c.cordon(99)),
    "drain": (errors.NodeNotFound, lambda c: c.drain(99)),
    "preview_drain": (errors.NodeNotFound, lambda c: c.preview_drain(99)),
    "label": (errors.InvalidRequest, lambda c: c.label(DAEMON, {"no key": "x"})),
    "choose": (errors.InvalidRequest, lambda c: c.choose_machine(DAEMON, "refused")),
    "rename": (errors.InvalidRequest, lambda c: c.rename(DAEMON, "no name")),
    "exec": (errors.ServiceNotFound, lambda c: c.exec("none", ["true"])),
    "exec slot": (errors.Refused, lambda c: c.exec("shout.7", ["true"])),
    "cp": (errors.Refused, lambda c: c.cp("shout:none", "unused")),
    "port": (errors.Refused, lambda c: c.port_forward("shout", "none")),
    "usage": (errors.ServiceNotFound, lambda c: c.top("none")),
}


@pytest.mark.parametrize(("kind", "call"), REFUSED.values(), ids=REFUSED)
async def test_errors_are_equal(
    ways: Ways, kind: type[Exception], call: Call, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.chdir(tmp_path)
    raised = []
    async with ways.connect() as connection:
        for cluster in (ways.local, connection):
            with pytest.raises(kind) as caught:
                await call(cluster)
            raised.append((caught.type, getattr(caught.value, "code", None)))
    assert raised[0] == raised[1]


async def test_without_asyncio(ways: Ways) -> None:
    def use() -> None:
        with ways.connect(blocking) as cluster:
            revision = cluster.values.put("blocking", "x")
            changes = cluster.values.watch("blocking")
            assert next(changes) == zl.ValueChange("blocking", b"x", revision)
            assert cluster.exec("shout", ["echo", "a"]) == zl.ExecResult(0, b"a\n", b"")
            assert "4" in [line.text for line in cluster.services.logs("shout")]
            with pytest.raises(errors.JobNotFound):
                cluster.jobs.get("none")
        cluster.close()
        with pytest.raises(errors.Closed):
            cluster.nodes()
        with pytest.raises(errors.ApiError, match="valid bearer token"):
            blocking.connect(ways.daemon.url, token="wrong")

    await asyncio.to_thread(use)


async def test_connect_finds_its_cluster_as_the_command_line_does(
    ways: Ways, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    async def reached(*addr: str, **options: Any) -> bool:
        async with zl.connect(*addr, **options) as cluster:
            return len(await cluster.nodes()) == 2

    url, file = ways.daemon.url, ways.daemon.admin_token
    nowhere, secret = f"http://127.0.0.1:{free_port()}", file.read_text()
    monkeypatch.setenv("XDG_CONFIG_HOME", str(tmp_path))
    named = {
        "here": context_file.Context(addresses=(url,), token_file=str(file)),
        "gone": context_file.Context(addresses=(nowhere,), token="wrong"),
    }
    context_file.save(context_file.Contexts(current="here", named=named))
    assert await reached()
    monkeypatch.setenv("ZLAYER_CONTEXT", "gone")
    with pytest.raises(errors.Unreachable, match=nowhere):
        await reached()
    monkeypatch.setenv("ZLAYER_ADDR", f"{nowhere},{url}")
    monkeypatch.setenv("ZLAYER_TOKEN", secret)
    assert await reached()
    monkeypatch.setenv("ZLAYER_TOKEN", "wrong")
    assert await reached(token=secret)
    monkeypatch.setenv("ZLAYER_TOKEN_FILE", str(file))
    assert await reached()
    monkeypatch.setenv("ZLAYER_ADDR", nowhere)
    assert await reached(url)
    assert await reached(context="here")
    with pytest.raises(errors.ConfigError, match="known contexts: local, here, gone"):
        zl.connect(context="none")


async def test_a_wrong_address_or_token_fails_at_once(ways: Ways) -> None:
    with pytest.raises(errors.ConfigError, match="expected http://HOST:PORT"):
        zl.connect(f"{ways.daemon.url}/path", token="wrong")
    with pytest.raises(errors.Unreachable, match="can't connect"):
        await zl.connect(f"127.0.0.1:{free_port()}", token="wrong")
    with pytest.raises(errors.ApiError) as refused:
        await zl.connect(ways.daemon.url, token="wrong")
    assert (refused.value.status, refused.value.code) == (401, "not_authenticated")
    assert "the argument `token`" in refused.value.__notes__[0]
    with pytest.raises(errors.ApiError, match="does not hold an API secret"):
        await zl.connect(ways.daemon.url, token="two\nlines")


async def test_a_closed_connection_rejects_calls_and_ends_its_streams(ways: Ways) -> None:
    cluster = await ways.connect()
    await cluster.values.put("closing", "x")
    flows = [
        cluster.values.watch("closing"),
        cluster.services.watch("shout"),
        cluster.services.logs("shout", follow=True),
        cluster.events(follow=True),
    ]
    for flow in flows:
        await anext(flow)
    calls = [*map(listed, flows), cluster.exec("shout", ["sh", "-c", "touch begun; sleep 999"])]
    waiting = asyncio.gather(*calls, return_exceptions=True)
    await cluster.exec("shout", ["sh", "-c", "until rm begun; do sleep 0.02; done"])
    await cluster.close()
    await cluster.close()
    ends = await asyncio.wait_for(waiting, PATIENCE)
    assert [type(end) for end in ends] == [list, errors.Closed, list, list, errors.Closed]
    assert "closed" in repr(cluster)
    for call in (*READS.values(), lambda c: c.values.get("closing"), lambda c: c.top()):
        with pytest.raises(errors.Closed):
            await call(cluster)
