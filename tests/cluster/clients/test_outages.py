"""A process that outlives an outage gets its bound values back, or learns of their loss."""

import json
import signal
import subprocess
import sys
import time
from collections.abc import Iterator
from pathlib import Path

import pytest

from tests.harness import eventually
from tests.patience import PATIENCE
from zlayer_native.pytest_plugin import TemporaryCluster

pytestmark = [pytest.mark.cluster, pytest.mark.timeout(300)]

#: Seconds after which a silent client or embedded cluster loses its values.
TTL = 4

PROGRAM = f"""
import asyncio, contextlib, inspect, json, sys, time
import zlayer_native as zl
from zlayer_native import blocking
from zlayer_native.library.values import lifetime

lifetime._TTL_SECS = {TTL}
kind, api, options = sys.argv[1], sys.argv[2], json.loads(sys.argv[3])

async def result(call):
    return await call if inspect.isawaitable(call) else call

async def open_values(exits):
    module = zl if api == "asyncio" else blocking
    classes = {{"client": module.Client, "worker": zl.Worker}}
    opening = module.Cluster.open(options) if kind == "cluster" else classes[kind](**options)
    if api == "blocking":
        return exits.enter_context(opening).values
    opened = await exits.enter_async_context(opening)
    return (opened.client() if kind == "worker" else opened).values

async def main():
    async with contextlib.AsyncExitStack() as exits:
        values, prefix = await open_values(exits), f"{{kind}}/{{api}}/"
        first = await result(values.put(prefix + "address", "here", bound=True))
        await result(values.put(prefix + "claim", "mine", bound=True, if_revision=0))
        await result(values.put(prefix + "deleted", "", bound=True))
        await result(values.delete(prefix + "deleted"))
        print("written", flush=True)
        await asyncio.to_thread(sys.stdin.readline)
        found = None
        while found is None or found.revision == first:
            await asyncio.sleep(0.1)
            found = await result(values.get(prefix + "address"))
        try:
            await result(values.put(prefix + "claim", "still mine", bound=True))
        except zl.BindingEnded:
            print(found.value.decode(), await result(values.get(prefix + "deleted")), "reported")

asyncio.run(main())
"""


@pytest.fixture(scope="module")
def cluster() -> Iterator[TemporaryCluster]:
    with TemporaryCluster(timeout=PATIENCE) as running:
        yield running


@pytest.mark.parametrize("api", ["asyncio", "blocking"])
@pytest.mark.parametrize("kind", ["client", "worker", "cluster"])
def test_bound_values_after_a_pause(cluster: TemporaryCluster, tmp_path: Path, kind: str, api: str):
    options = {
        "client": cluster.client_options,
        "worker": cluster.worker_options,
        "cluster": lambda: {"data_dir": str(tmp_path), "services": {"enabled": False}},
    }[kind]()
    command = [sys.executable, "-c", PROGRAM, kind, api, json.dumps(options)]
    with (
        cluster.client() as observer,
        subprocess.Popen(command, stdin=subprocess.PIPE, stdout=subprocess.PIPE) as program,
    ):
        try:
            assert program.stdout.readline() == b"written\n"
            program.send_signal(signal.SIGSTOP)
            if kind == "cluster":
                time.sleep(TTL + 1)  # Its server is paused too.
            eventually(
                lambda: not observer.values.snapshot(f"{kind}/{api}/").items,
                within=PATIENCE,
                what="the values are deleted",
            )
            program.send_signal(signal.SIGCONT)
            output, _ = program.communicate(b"\n", timeout=PATIENCE)
        finally:
            program.kill()
        assert (output, program.returncode) == (b"here None reported\n", 0)
        assert observer.values.snapshot(f"{kind}/{api}/").items == []
