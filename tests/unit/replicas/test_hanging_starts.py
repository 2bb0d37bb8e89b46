"""The real guard, with programs and folders on a mount that stops answering."""

import asyncio
import contextlib
import os
import signal
import subprocess
import tempfile
from collections.abc import AsyncIterator, Callable, Iterator
from pathlib import Path
from typing import Any

import psutil
import pytest

from tests.hanging_mount import HangingMount
from tests.patience import PATIENCE
from zlayer_native.replicas.guard import GuardClient, GuardRefused
from zlayer_native.replicas.guard_program import find_guard
from zlayer_native.replicas.status import status_of
from zlayer_native.replicas.streams.commands import _ask_guard

State = dict[str, Any]
NO_ANSWER = "no answer from the file system of"
ONE_TASK = {"ranges": [{"seq": 0, "first": 0, "count": 1, "attempt": 1}], "next_seq": 1}


@pytest.fixture
def mount(tmp_path: Path) -> Iterator[HangingMount]:
    """Has `home/tool`, which makes the file `ran` beside the mount."""
    with HangingMount(tmp_path) as mounted:
        (tool := mounted.source / "home/tool").parent.mkdir()
        tool.write_text(f"#!/bin/sh\n: >{tmp_path}/ran\n")
        tool.chmod(0o755)
        mounted.path.stat()  # Until its handshake is done, every wait for it can be killed.
        yield mounted


@pytest.fixture(params=["auto", "none"])
async def guard(tmp_path: Path, request: pytest.FixtureRequest) -> AsyncIterator[GuardClient]:
    client = await GuardClient.open(tmp_path / "guard", cgroup=request.param)
    yield client
    await client.close()
    os.kill(client.hello["pid"], signal.SIGKILL)


async def start(guard: GuardClient, name: str, *argv: object, **more: object) -> State:
    spec = {"replica": name, "fence": 1, "argv": [*map(str, argv)], "restart": {"on": "never"}}
    return await guard.start(spec | more)


async def until(guard: GuardClient, name: str, is_wanted: Callable[[State], object]) -> State:
    async with asyncio.timeout(PATIENCE):
        while True:
            (state,) = (found for found in await guard.list() if found["replica"] == name)
            if is_wanted(state):
                return state
            await asyncio.sleep(0.05)


def has_ended(state: State) -> bool:
    return bool(state["phase"] == "ended")


def holds_guards_files(pid: int) -> bool:
    held = [str(link.readlink()) for link in Path(f"/proc/{pid}/fd").iterdir()]
    return any("socket:" in target or "guard.lock" in target for target in held)


def says(text: str) -> Callable[[State], bool]:
    return lambda state: text in status_of(state)["detail"]


@pytest.mark.parametrize("is_killable", [True, False])
async def test_a_start_that_hangs_says_why_can_be_stopped_and_holds_up_nothing(
    guard: GuardClient, mount: HangingMount, tmp_path: Path, is_killable: bool
) -> None:
    web = await start(guard, "web", "sh", "-c", "while sleep 0.1; do echo line; done")
    mount.hang(is_killable=is_killable)
    home, stop = mount.path / "home", {"signal": signal.SIGWINCH, "timeout_ms": 3_600_000}
    await start(guard, "program", home / "tool", stop=stop)
    await start(guard, "path", "tool", env={"PATH": str(home)})
    await start(guard, "lane", "./tool", workdir=str(home), tasks={"run": 1})
    await guard.hand_tasks("lane", 1, ONE_TASK)
    causes = {"program": f"program {home}/tool", "path": "a folder in PATH"}
    for name, cause in (causes | {"lane": f"working directory {home}"}).items():
        state = await until(guard, name, says(f"node fault: {NO_ANSWER} {cause}"))
        assert (status_of(state)["state"], status_of(state)["cause"]) == ("starting", "node")
        assert not holds_guards_files(state["pid"])
        await guard.stop(name, 1)

    await start(guard, "other", "true")
    assert (await until(guard, "other", has_ended))["exit"]["code"] == 0
    written = (await until(guard, "web", bool))["log_end"]
    assert (await until(guard, "web", lambda now: now["log_end"] > written))["pid"] == web["pid"]
    for name in (*causes, "lane"):
        assert (await until(guard, name, has_ended))["exit"]["reason"] == "stopped"
    mount.resume()
    await until(guard, "web", lambda _: len(psutil.Process(guard.hello["pid"]).children()) == 1)
    assert not (tmp_path / "ran").exists()


async def test_a_slow_start_outlives_an_upgrade_and_goes_on_with_its_mount(
    guard: GuardClient, mount: HangingMount
) -> None:
    mount.hang()
    await start(guard, "web", "sleep", 1000, workdir=f"{mount.path}/home")
    await start(guard, "missing", mount.path / "none")
    await guard.upgrade(find_guard())
    await start(guard, "lane", "sleep", 1000, workdir=f"{mount.path}/home", tasks={"run": 1})
    await guard.hand_tasks("lane", 1, ONE_TASK)
    for name in ("web", "lane"):
        await until(guard, name, says(NO_ANSWER))
    mount.resume()
    await until(guard, "lane", lambda state: status_of(state)["state"] == "healthy")
    state = await until(guard, "web", lambda state: state["health"] == "healthy")
    assert status_of(state)["detail"] == ""
    await until(guard, "missing", says(f"could not start: {mount.path}/none: No such file"))


async def test_starts_end_at_their_deadline_and_a_job_leaves_only_so_many(
    guard: GuardClient, mount: HangingMount
) -> None:
    mount.hang(is_killable=False)
    for slot in range(8):
        await start(guard, f"lab..job.{slot}.1", mount.path / f"{slot}", start_timeout_ms=3000)
    for slot in range(8):
        status = status_of(await until(guard, f"lab..job.{slot}.1", has_ended))
        assert (status["cause"], NO_ANSWER in status["detail"]) == ("node", True)
    refused = await start(guard, "lab..job.8.1", "true")
    assert has_ended(refused)
    assert says("an earlier start still hangs")(refused)
    assert "pid" in await start(guard, "lab..other.0.1", "true")
    mount.resume()
    async with asyncio.timeout(PATIENCE):
        while has_ended(refused):
            await asyncio.sleep(0.1)
            refused = await start(guard, "lab..job.8.1", "true", fence=refused["fence"] + 1)


@contextlib.asynccontextmanager
async def guard_that_dies(folder: Path, cgroup: str = "auto") -> AsyncIterator[GuardClient]:
    client = await GuardClient.open(folder / "guard", cgroup=cgroup)
    process = psutil.Process(client.hello["pid"])
    try:
        yield client
    finally:
        await client.close()
        process.kill()
        process.wait(PATIENCE)


@pytest.mark.parametrize("cgroup", ["auto", "none"])
async def test_a_program_that_no_kill_ends_is_listed_by_later_guards_and_does_not_run_twice(
    mount: HangingMount, tmp_path: Path, cgroup: str
) -> None:
    mount.hang(is_killable=False)
    async with guard_that_dies(tmp_path, cgroup) as first:
        pid = (await start(first, "db.0.1", "cat", mount.path / "data"))["pid"]
        await until(first, "db.0.1", lambda _: mount.held())
    async with guard_that_dies(tmp_path, cgroup) as second:
        await start(second, "web", "sleep", 1000)
        await until(second, "web", lambda state: state["health"] == "healthy")
    async with guard_that_dies(tmp_path, cgroup) as third, asyncio.timeout(PATIENCE):
        await third.upgrade(find_guard())
        await until(third, "db.0.1", says(f"waiting for its killed processes to end: {pid}"))
        with pytest.raises(GuardRefused, match="have not ended yet"):
            await start(third, "db.0.1", "true")
        mount.resume()
        while await third.list():  # noqa: ASYNC110 - it asks another process
            await asyncio.sleep(0.05)
        assert "pid" in await start(third, "db.0.1", "true")


@pytest.mark.parametrize("program", [[], ["cat"]], ids=["unstarted", "running"])
async def test_a_probe_that_no_kill_ends_delays_neither_a_restart_nor_a_stop(
    guard: GuardClient, mount: HangingMount, program: list[str]
) -> None:
    mount.hang(is_killable=False)
    probe = {"kind": "exec", "argv": [*program, f"{mount.path}/home/tool"]}
    keys = {"health": {"probe": probe, "every_ms": 100, "timeout_ms": 3_600_000}}
    keys |= {"stop": {"timeout_ms": 3_600_000}, "restart": {"on": "always", "delay_ms": 1}}
    web = await start(guard, "web", "sleep", 1000, **keys)
    await until(guard, "web", lambda _: mount.held())
    os.kill(web["pid"], signal.SIGKILL)
    await until(guard, "web", lambda state: state["restarts"] == 1 and mount.held() == 2)
    await guard.stop("web", 1)
    assert (await until(guard, "web", has_ended))["exit"]["reason"] == "stopped"


async def test_a_mount_that_a_task_leaves_on_its_tmpdir_is_not_entered(
    guard: GuardClient, mount: HangingMount, tmp_path: Path
) -> None:
    script = f'[ -e go ] || mount --bind {mount.path} "$TMPDIR"; : >ready'
    script += "; until [ -e go ]; do sleep 0.02; done"
    tasks = {"run": 1, "tmp_prefix": f"{tmp_path}/tmp-"}
    await start(guard, "lane", "sh", "-c", script, tasks=tasks, workdir=str(tmp_path))
    both = {"ranges": [{"seq": 0, "first": 0, "count": 2, "attempt": 1}], "next_seq": 2}
    await guard.hand_tasks("lane", 1, both)
    try:
        await until(guard, "lane", lambda _: (tmp_path / "ready").exists())
        mount.hang()
        (tmp_path / "go").touch()
        await until(guard, "lane", lambda now: sum(end["count"] for end in now["outcomes"]) == 2)
    finally:
        mount.resume()
        await asyncio.to_thread(subprocess.check_call, ["umount", "--lazy", tmp_path / "tmp-0"])


async def test_a_start_that_no_kill_ends_does_not_keep_the_next_guard_away(
    mount: HangingMount, tmp_path: Path
) -> None:
    mount.hang(is_killable=False)
    async with guard_that_dies(tmp_path) as first:
        await start(first, "job", mount.path / "home/tool")
        hanging = psutil.Process((await until(first, "job", says(NO_ANSWER)))["pid"])
    async with guard_that_dies(tmp_path) as second:
        await start(second, "web", "sleep", 1000)
        await until(second, "web", lambda state: state["health"] == "healthy")
    assert hanging.is_running()
    mount.resume()
    hanging.wait(PATIENCE)
    assert not (tmp_path / "ran").exists()


async def test_a_probe_that_cannot_start_kills_no_healthy_service(
    guard: GuardClient, mount: HangingMount, tmp_path: Path
) -> None:
    def use_as_probe(program: str | Path) -> None:
        (tmp_path / "next").symlink_to(program)
        (tmp_path / "next").replace(tmp_path / "probe")

    mount.hang()
    use_as_probe("/bin/true")
    probe = {"kind": "exec", "argv": [f"{tmp_path}/probe"]}
    health = {"probe": probe, "every_ms": 100, "timeout_ms": 3000, "failures": 1}
    web = await start(guard, "web", "sleep", 1000, health=health)
    await until(guard, "web", lambda state: state["health"] == "healthy")
    for program, why in (("none", f"{tmp_path}/probe: No such"), (mount.path / "x", "no answer")):
        use_as_probe(program)
        state = await until(guard, "web", says(f"warning: its health check can't start: {why}"))
        assert (state["health"], state["pid"]) == ("healthy", web["pid"])
    use_as_probe("/bin/false")
    mount.resume()
    assert (await until(guard, "web", has_ended))["exit"]["reason"] == "probe"


async def test_a_callers_command_that_hangs_is_refused_at_the_deadline(
    guard: GuardClient, mount: HangingMount, tmp_path: Path
) -> None:
    mount.hang(is_killable=False)
    await start(guard, "web", "sleep", 1000, start_timeout_ms=3000)
    request = {"do": "exec", "replica": "web", "fence": 1, "argv": [f"{mount.path}/home/tool"]}
    with tempfile.TemporaryFile() as file:
        caller = await _ask_guard(tmp_path / "guard", request | {"env": {}}, [file.fileno()] * 3)
    with contextlib.closing(caller):
        await caller.receive()  # The greeting.
        answer, _ = await caller.receive()
    assert answer["error"]["message"] == f"{NO_ANSWER} program {mount.path}/home/tool"
