"""`timeout=` limits a request while no server answers, and the error says what became of it."""

import contextlib
import time

import pytest

import zlayer_native as zl
from tests.cluster.support.both_apis import Blocking, WithAsyncio, done, on_both
from tests.clusters import configs
from tests.harness import eventually
from tests.patience import PATIENCE
from zlayer_native import blocking
from zlayer_native.pytest_plugin import TemporaryCluster

pytestmark = [pytest.mark.cluster, pytest.mark.timing, pytest.mark.timeout(300)]

SHORT = "100ms"
#: Less than any request takes to fail without a timeout.
LIMIT_SECS = 4


@pytest.fixture(scope="module")
def cluster():
    with TemporaryCluster(timeout=PATIENCE) as running:
        yield running


@pytest.fixture(params=["asyncio", "blocking"])
def opened(request):
    package, kind = (blocking, Blocking) if request.param == "blocking" else (zl, WithAsyncio)
    with contextlib.ExitStack() as exits:
        yield lambda opening: kind(exits, opening(package))


@pytest.fixture
def api(opened, cluster):
    return opened(lambda package: package.Client(**cluster.client_options(), timeout=SHORT))


async def fails_soon(error, call):
    began = time.monotonic()
    with pytest.raises(error):
        await done(call())
    assert time.monotonic() - began < LIMIT_SECS


def writes(values, **options):
    return [
        lambda: values.put("a", "late", **options),
        lambda: values.put("a", "late", bound=True, **options),
        lambda: values.put_many({"a": "late"}, **options),
        lambda: values.transact({"a": "late"}, **options),
        lambda: values.delete("a", **options),
        lambda: values.delete_prefix("a", **options),
    ]


def requests(access):
    return [
        *writes(access.values),
        lambda: access.values.get("a"),
        lambda: access.values.snapshot(),
        lambda: access.lock_holder("a"),
        access.lock("a", wait=0).acquire,
        access.lock("a").acquire,
        access.lock("a").locked,
    ]


@on_both
async def test_a_write_that_found_no_server_in_time_is_never_applied(api, cluster):
    values, server = api.access.values, cluster.leader()
    await done(values.put("a", "kept", timeout=PATIENCE))
    cluster.kill(server)
    try:
        await fails_soon(zl.NoLeader, lambda: values.get("a"))
        for call in (*requests(api.access), api.access.nodes, lambda: api.access.endpoints("a")):
            await fails_soon(zl.NoLeader, call)
    finally:
        cluster.restart(server)
    assert (await done(values.get("a", timeout=PATIENCE))).value == b"kept"


@on_both
async def test_a_silent_server_leaves_a_write_unknown_and_no_lock_behind(api, cluster):
    access, server = api.access, cluster.leader()
    await done(access.values.get("b", timeout=PATIENCE))
    cluster.pause(server)
    try:
        await fails_soon(zl.NoLeader, access.lock("b", ttl=3600).acquire)
        await fails_soon(zl.OutcomeUnknown, lambda: access.values.put("b", "1"))
        await fails_soon(zl.NoLeader, lambda: access.values.get("b"))
    finally:
        cluster.resume(server)
    await done(access.values.put("b", "2", timeout=PATIENCE))
    with cluster.client() as other, other.lock("b", wait=PATIENCE):
        pass


def test_a_peer_without_a_majority_fails_soon(opened, tmp_path):
    config = configs("raft", tmp_path)[0]
    api = opened(lambda package: package.Cluster.open(config, timeout=SHORT))
    for call in (*requests(api.access), lambda: api.access.wait_ready(SHORT)):
        api.run(fails_soon(zl.NoLeader, call))


def test_a_calls_own_timeout_needs_none_on_the_object(opened, tmp_path):
    config = configs("raft", tmp_path)[0]
    api = opened(lambda package: package.Cluster.open(config))
    values = api.access.values

    async def load_mirror():
        async with api.block(values.mirror(timeout=SHORT)):
            pytest.fail("there is no leader")

    for call in (*writes(values, timeout=SHORT), lambda: values.get("a", timeout=0.1), load_mirror):
        api.run(fails_soon(zl.NoLeader, call))


def test_a_wait_for_a_lock_may_take_longer_than_a_request(cluster):
    with cluster.client() as holder, holder.lock("c"):
        client = blocking.Client(**cluster.client_options(), timeout=1)
        with contextlib.closing(client.start()):
            began = time.monotonic()
            assert not client.lock("c").acquire(timeout=1.5)
            assert time.monotonic() - began >= 1.5


def test_short_requests_still_leave_a_silent_server():
    with (
        TemporaryCluster(servers=3, timeout=PATIENCE) as cluster,
        blocking.Client(**cluster.client_options(), timeout="500ms") as client,
    ):

        def is_written() -> bool:
            with contextlib.suppress(zl.NoLeader, zl.OutcomeUnknown):
                return bool(client.values.put("a", "1"))
            return False

        for server in ("server", "server-2", "server-3"):
            eventually(is_written, within=PATIENCE, what="all servers run")
            cluster.pause(server)
            eventually(is_written, within=PATIENCE, what=f"{server} is silent")
            cluster.resume(server)
