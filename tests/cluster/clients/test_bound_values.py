"""A value that is bound to a worker's lease is deleted when the lease expires, and not before."""

import asyncio
import contextlib
import sys
import textwrap
import time
from pathlib import Path

import pytest

import zlayer_native as zl
from tests.cluster.support.servers import Servers, servers
from tests.patience import PATIENCE

pytestmark = [pytest.mark.cluster, pytest.mark.timing]

TTL, GRACE = 2, 8
#: Seconds that a busy machine may add to the end of a lease.
SLACK = 15

WORKER = """
    import sys, zlayer_native as zl
    worker = zl.Worker(servers=sys.argv[3:], token_file=sys.argv[1], data_dir=sys.argv[2])
    with worker:
        worker.wait_ready(60)
        worker.values.put("bound/a", "here", bound=True)
        sys.stdin.read()
"""


@contextlib.contextmanager
def _cluster(root: Path, **more):
    ttl = {"heartbeat_min_ttl": TTL, "heartbeat_grace": GRACE}
    with servers(root, **ttl, **more) as running:
        yield running


def _client(running: Servers, root: Path) -> zl.Client:
    token = running.token("--role", "client", "--allow", "kv:r:")
    return zl.Client(servers=_addresses(running), token_file=token, data_dir=root / "client")


def _addresses(running: Servers) -> list[str]:
    return [server.workers for server in running.all]


@pytest.mark.timeout(300)
async def test_a_killed_workers_bound_value_is_deleted_when_its_lease_expires(
    tmp_path: Path,
) -> None:
    # A chance election starts the lease again, and must not make it longer.
    with _cluster(tmp_path, failover_heartbeat_ttl=TTL + GRACE) as running:
        token = running.token("--allow", "kv:rw:bound/")
        arguments = [str(token), str(tmp_path / "worker"), *_addresses(running)]
        worker = await asyncio.create_subprocess_exec(
            *(sys.executable, "-c", textwrap.dedent(WORKER), *arguments),
            stdin=asyncio.subprocess.PIPE,
        )
        try:
            async with _client(running, tmp_path) as client, asyncio.timeout(PATIENCE + SLACK):
                changes = client.values.watch("bound/")
                assert (await anext(changes)).value == b"here"
                killed = time.monotonic()
                worker.kill()
                assert (await anext(changes)).value is None
                took = time.monotonic() - killed
        finally:
            with contextlib.suppress(ProcessLookupError):
                worker.kill()
            await worker.wait()
    # The last heartbeat came at most a TTL before.
    assert GRACE - 0.5 <= took <= TTL + GRACE + 1 + SLACK


@pytest.mark.parametrize(
    "kills",
    [
        pytest.param(2, marks=pytest.mark.timeout(300), id="share"),
        pytest.param(20, marks=[pytest.mark.slow, pytest.mark.timeout(1200)], id="whole"),
    ],
)
async def test_a_live_workers_bound_value_survives_leader_changes(
    tmp_path: Path, kills: int
) -> None:
    with _cluster(tmp_path) as running:
        token = running.token("--allow", "kv:rw:bound/")
        worker = zl.Worker(
            servers=_addresses(running), token_file=token, data_dir=tmp_path / "worker"
        )
        seen: set[tuple[bytes | None, int]] = set()

        async def watch(client: zl.Client) -> None:
            async for change in client.values.watch("bound/"):
                seen.add((change.value, change.revision))

        async with worker, _client(running, tmp_path) as client:
            await worker.client().values.put("bound/a", "here", bound=True)
            watching = asyncio.create_task(watch(client))
            for _ in range(kills):
                leader = await asyncio.to_thread(running.leader)
                leader.kill()
                await asyncio.to_thread(running.leader)
                await asyncio.to_thread(running.restart, leader)
            # Longer than a lease that nobody renews any more.
            found = None
            until = time.monotonic() + TTL + GRACE + 1
            while time.monotonic() < until:
                found = await client.values.get("bound/a")
                assert found is not None
            watching.cancel()
        assert found is not None
        assert found.value == b"here"
        assert seen == {(b"here", found.revision)}
