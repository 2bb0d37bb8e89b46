"""The Python code of the README and of the Python guides does what it says."""

import asyncio
import contextlib
import json
import os
import re
import subprocess
import sys
from collections.abc import AsyncIterator, Callable, Iterator
from pathlib import Path
from typing import Any

import pytest

import zlayer_native as zl
from tests.clusters import configs
from tests.examples.blocks import blocks
from tests.examples.cells import python_blocks, run_cell
from tests.harness import Cluster, end_guards
from tests.patience import PATIENCE

pytestmark = [pytest.mark.cluster, pytest.mark.timeout(300)]

ROOT = Path(__file__).parents[2]
README = ROOT / "README.md"
FIRST, WORKER, CORE = python_blocks(README)
# `test_connect.py` runs the first two, and `test_embedded_signals.py` the two that handle SIGTERM.
_, _, CLIENT, _, _ = python_blocks(ROOT / "docs/guides/python.md")
# `test_embedded_operation.py` runs the others.
FOLDER, _, EMBEDDED, SERVICES, *_ = python_blocks(ROOT / "docs/guides/embedding.md")


class Printed(list[tuple[Any, ...]]):
    """Stands in for `print`: what was printed, for a test to wait for."""

    def __init__(self) -> None:
        super().__init__()
        self._more = asyncio.Event()

    def __call__(self, *values: object) -> None:
        self.append(values)
        self._more.set()

    async def until(self, check: Callable[[tuple[Any, ...]], object]) -> None:
        """Waits for a line."""
        async with asyncio.timeout(PATIENCE):
            while not any(map(check, self)):
                self._more.clear()
                await self._more.wait()


@contextlib.asynccontextmanager
async def endless(source: str, names: dict[str, Any]) -> AsyncIterator[asyncio.Task[None]]:
    """Runs code that ends with a loop over what never ends, until the block does."""
    task = asyncio.create_task(run_cell(source, names))
    try:
        yield task
    finally:
        task.cancel()
        with contextlib.suppress(asyncio.CancelledError):
            await task


def _here(source: str, running: Cluster, token: Path) -> str:
    source = source.replace("10.0.0.1:3670", f"127.0.0.1:{running.worker_port}")
    return source.replace("/etc/zlayer/token", str(token)).replace("client.token", str(token))


@pytest.fixture(autouse=True)
def folder(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Iterator[Path]:
    """The folder that the code runs in, with an identity of its own."""
    monkeypatch.chdir(tmp_path)
    monkeypatch.setattr("zlayer_native.enrollment.settings.default_data_dir", lambda: tmp_path)
    monkeypatch.setattr("zlayer_native.enrollment.settings.default_data_dir", lambda: tmp_path)
    yield tmp_path
    end_guards(tmp_path)


def test_the_first_program_runs_in_several_processes_at_once(folder: Path) -> None:
    (folder / "app.py").write_text(FIRST)
    with contextlib.ExitStack() as exits:
        copies = []
        for _ in range(3):
            copy = subprocess.Popen([sys.executable, "app.py"], stdout=subprocess.PIPE, text=True)
            copies.append(exits.enter_context(copy))
            exits.callback(copy.kill)
        printed = [copy.communicate(timeout=PATIENCE)[0] for copy in copies]
    assert [copy.returncode for copy in copies] == [0, 0, 0]
    assert sorted(printed) == ["ticket 1\n", "ticket 2\n", "ticket 3\n"]


def test_the_description_for_pypi_has_the_first_program() -> None:
    assert python_blocks(ROOT / "tools/pypi_description.md") == [FIRST]


def test_the_example_of_the_core_prints_what_its_comments_say(capsys) -> None:
    expected = re.findall(r"print\(.*\)  # (.*)", CORE)
    assert expected
    asyncio.run(run_cell(CORE, {"zl": zl}))
    assert capsys.readouterr().out.splitlines() == expected


async def test_a_folder_needs_no_set_up() -> None:
    await run_cell(FOLDER, {"zl": zl})
    async with zl.Cluster.open(data_dir="data") as cluster:
        assert await cluster.values.get("greeting") is not None


def test_a_worker_holds_a_lock(running: Cluster) -> None:
    token = running.token(args=["--allow", "lock:jobs/"])
    fences: list[int] = []
    names = {"train": lambda fence: fences.append(fence)}
    asyncio.run(run_cell(_here(WORKER, running, token), names))
    assert len(fences) == 1


async def test_a_client_watch_yields_existing_values_and_then_changes(running: Cluster) -> None:
    token = running.token(args=["--role", "client", "--allow", "kv:r:conf/"])
    running.cli("kv", "put", "conf/rate", "1")
    printed = Printed()
    async with endless(_here(CLIENT, running, token), {"zl": zl, "print": printed}):
        await printed.until(lambda line: line == ("conf/rate", b"1"))
        await asyncio.to_thread(running.cli, "kv", "put", "conf/rate", "2")
        await printed.until(lambda line: line == ("conf/rate", b"2"))


@pytest.fixture
async def others(folder: Path) -> AsyncIterator[list[zl.Cluster]]:
    """Two nodes of three, one with a GPU; `cluster.yaml` is the third one's."""
    first, *rest = (
        config.model_copy(
            update={"services": zl.ServicesConfig(ports=f"{port}-{port + 19}", stop_timeout=0)}
        )
        for port, config in zip((32_100, 32_120, 32_140), configs("raft", folder), strict=True)
    )
    (folder / "cluster.yaml").write_text(json.dumps(first.model_dump(mode="json")))
    async with contextlib.AsyncExitStack() as exits:
        found = [await exits.enter_async_context(zl.Cluster.open(config)) for config in rest]
        async with zl.Cluster.open(first) as cluster:  # All are there when a cluster forms.
            await cluster.wait_ready(PATIENCE)
            nodes, events = await cluster.watch_nodes()
            while found[0].node_id not in {node.id for node in nodes}:
                nodes.append((await anext(events)).node)  # type: ignore[union-attr]
            await cluster.label(found[0].node_id, {"gpu": "a100", "zone": "eu-1"})
        yield found


async def test_embedded_nodes_share_values_and_run_services(
    others: list[zl.Cluster], folder: Path
) -> None:
    second = others[0]
    (web,) = (
        command.printed
        for block in blocks((ROOT / "docs/guides/services.md").read_text())
        for command in block.commands
        if command.text == "cat web.yaml\n"
    )
    (folder / "web.yaml").write_text(web)
    fences: list[int] = []

    async def report(fence: int) -> None:
        fences.append(fence)

    printed = Printed()
    names: dict[str, Any] = {"zl": zl, "print": printed, "report": report}
    async with endless(EMBEDDED, names):
        await printed.until(lambda line: "GET / HTTP" in str(line[-1]))
        replicas = (await second.services.get("web")).replicas
        assert second.node_id not in {replica.node for replica in replicas}
    assert len(fences) == 1
    schema = await second.values.get("schema")
    assert schema is not None
    assert schema.value == b"7"
    assert [state for _, state, *_ in printed[:2]] == ["healthy"] * 2


async def test_a_program_of_the_cluster_declares_a_service(
    others: list[zl.Cluster], folder: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    program = folder / "bin" / "web"
    program.parent.mkdir()
    program.write_text("#!/bin/sh\necho serving; exec sleep 1000\n")
    program.chmod(0o700)
    monkeypatch.setenv("PATH", f"{program.parent}{os.pathsep}{os.environ['PATH']}")
    printed = Printed()
    await asyncio.wait_for(run_cell(SERVICES, {"zl": zl, "print": printed}), 2 * PATIENCE)
    assert [text for _, text in printed].count("serving") == 3
