"""The guard's client against the real guard."""

import asyncio
import json
import os
import signal
import subprocess
from collections.abc import AsyncIterator
from pathlib import Path

import pytest

from tests.builds import ROOT
from zlayer_native._bridge.spec import fields_for_guard
from zlayer_native.errors import ZLayerError
from zlayer_native.replicas.driver import boot_ms
from zlayer_native.replicas.guard import GuardClient, GuardGone, GuardRefused, empty_guard
from zlayer_native.replicas.guard_program import VARIABLE, find_guard, start_guard
from zlayer_native.replicas.guarded.guard_spec import SPEC_VERSION

#: The core's tests require that these specs use every key.
GOLDEN = ROOT / "rust/zlayer-core/src/feature_level/golden"


@pytest.fixture
async def client(tmp_path: Path) -> AsyncIterator[GuardClient]:
    client = await GuardClient.open(tmp_path)
    pid = client.hello["pid"]
    yield client
    await client.close()
    os.kill(pid, signal.SIGKILL)


def script(text: str, **more: object) -> dict[str, object]:
    spec = {"replica": "web.1", "fence": 1, "argv": ["/bin/sh", "-c", text]}
    return {**spec, "restart": {"on": "never"}, "stop": {"timeout_ms": 300}, **more}


async def until_ended(client: GuardClient) -> dict[str, object]:
    async for _, state in client.watch():
        if state and state["phase"] == "ended":
            return state
    raise AssertionError


async def test_a_replica_runs_and_its_output_and_exit_are_reported(client: GuardClient) -> None:
    await client.start(script("echo out; echo err >&2; exit 3"))
    state = await until_ended(client)
    assert state["exit"]["code"] == 3
    chunk = await client.logs("web.1")
    output = {(one.stream, one.data) for one in chunk.records if one.stream != "guard"}
    assert output == {("stdout", b"out\n"), ("stderr", b"err\n")}
    rest = await client.logs("web.1", cursor=chunk.next)
    assert rest.ended
    assert not rest.records
    await client.forget("web.1", 1)
    assert await client.list() == []


async def test_a_new_daemon_adopts_what_runs(client: GuardClient, tmp_path: Path) -> None:
    started = await client.start(script("exec sleep 1000"))
    await client.close()
    second = await GuardClient.open(tmp_path)
    assert second.hello["pid"] == client.hello["pid"]
    assert (await second.start(script("exec sleep 1000")))["pid"] == started["pid"]
    await second.stop("web.1", 1)
    state = await until_ended(second)
    assert state["exit"]["reason"] == "stopped"
    await second.close()


def test_the_guard_does_not_hold_descriptors_of_its_daemon(tmp_path: Path) -> None:
    reading, writing = os.pipe()
    command = [find_guard(), "start", "--dir", tmp_path]
    subprocess.run(command, check=True, pass_fds=[writing], timeout=60)
    os.close(writing)
    # Would wait for the guard's end if it held the other end.
    os.set_blocking(reading, False)
    assert os.read(reading, 1) == b""
    os.close(reading)

    async def kill() -> None:
        client = await GuardClient.connect(tmp_path)
        os.kill(client.hello["pid"], signal.SIGKILL)
        await client.close()

    asyncio.run(kill())


async def test_a_refusal_has_its_code(client: GuardClient) -> None:
    with pytest.raises(GuardRefused, match="no such replica") as refused:
        await client.stop("web.9", 1)
    assert refused.value.code == "not_found"
    with pytest.raises(GuardRefused) as refused:
        await client.start(script("", fence_after_ms=0))
    assert refused.value.code == "no_lease"
    until = boot_ms() + 3_600_000
    assert await client.renew_lease(until) == until
    assert await client.renew_lease(until - 1) == until
    with pytest.raises(ZLayerError, match="at most"):
        await client.start(script("x" * (2 << 20)))


async def test_the_guard_knows_every_job_key_that_it_is_sent(client: GuardClient) -> None:
    """Add a new key to the guard's `TaskPolicy`, or to `NOT_FOR_THE_GUARD` in `guard_spec.rs`."""
    files = sorted(GOLDEN.glob("specs-level-*.jsonl"))
    specs = [json.loads(line) for file in files for line in file.read_text().splitlines()]
    jobs = [spec for spec in specs if spec.get("job")]
    assert jobs
    for number, job in enumerate(jobs):
        tasks = fields_for_guard(job, [], 1, SPEC_VERSION)["tasks"]
        state = await client.start(script("", replica=f"lane.{number}", tasks=tasks))
        assert state["phase"] == "idle"
    with pytest.raises(GuardRefused, match="planted"):
        await client.start(script("", tasks={**tasks, "planted": True}))


async def test_a_wait_for_output_holds_up_no_other_request(client: GuardClient) -> None:
    state = await client.start(script("exec sleep 1000"))
    waiting = asyncio.create_task(client.logs("web.1", cursor=state["log_end"], wait_ms=60_000))
    assert len(await client.list()) == 1
    await client.stop("web.1", 1)
    assert (await waiting).records[0].stream == "guard"


async def test_an_upgrade_keeps_connection_and_replica(client: GuardClient) -> None:
    started = await client.start(script("exec sleep 1000"))
    await client.upgrade(find_guard())
    assert (await client.list())[0]["pid"] == started["pid"]
    with pytest.raises(GuardRefused) as refused:
        await client.upgrade(Path("/no/such/program"))
    assert refused.value.code == "upgrade_failed"


async def test_the_end_of_the_guard_is_seen(tmp_path: Path) -> None:
    client = await GuardClient.open(tmp_path)
    await client.shutdown()
    with pytest.raises(GuardGone):
        async for _ in client.watch():
            pass
    with pytest.raises(GuardGone):
        await client.list()
    await client.close()


async def test_a_guard_start_failure_gives_its_reason(
    client: GuardClient, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    with pytest.raises(ZLayerError, match="locked by another guard"):
        await start_guard(tmp_path)
    monkeypatch.setenv(VARIABLE, str(tmp_path / "missing"))
    with pytest.raises(ZLayerError, match="was not found: install"):
        find_guard()


async def test_a_guard_that_is_emptied_stays(client: GuardClient, tmp_path: Path) -> None:
    await client.start(script("exit 0", replica="ended.1", fence=2))
    await until_ended(client)
    started = await client.start(script("exec sleep 1000"))
    await empty_guard(tmp_path)
    assert await client.list() == []
    with pytest.raises(ProcessLookupError):
        os.kill(started["pid"], 0)
    await empty_guard(tmp_path)
    assert await client.list() == []


async def test_a_variable_that_is_not_utf8_does_not_end_the_guard(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setitem(os.environb, b"NOTE", b"\xe9")
    client = await GuardClient.open(tmp_path)
    await client.upgrade(find_guard())  # That starts a helper with the guard's variables.
    assert client.hello["upgrades"] == 1
    await client.shutdown()
    await client.close()


async def test_a_guard_that_cannot_start_gives_the_cause_and_a_hint(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    with pytest.raises(ZLayerError, match="is not UTF-8: use a path"):
        await start_guard(tmp_path / os.fsdecode(b"\xe9"))
    (foreign := tmp_path / "foreign").write_bytes(b"\x7fELF" + bytes(60))
    foreign.chmod(0o755)
    monkeypatch.setenv(VARIABLE, str(foreign))
    with pytest.raises(ZLayerError, match="built for another processor: install"):
        await start_guard(tmp_path)


async def test_the_oom_killer_prefers_a_replica_to_its_guard(client: GuardClient) -> None:
    await client.start(script("cat /proc/self/oom_score_adj /proc/$PPID/oom_score_adj"))
    await until_ended(client)
    records = (await client.logs("web.1")).records
    output = b"".join(record.data for record in records if record.stream == "stdout")
    of_replica, of_guard = map(int, output.split())
    assert of_replica > max(of_guard, -1) or of_replica == 1000
