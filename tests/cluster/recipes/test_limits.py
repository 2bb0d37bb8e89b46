"""The storage for `limits` keeps each kind of window, with and without asyncio."""

import asyncio
from concurrent.futures import ThreadPoolExecutor

import limits
import limits.aio.strategies
import pytest
from limits.errors import ConfigurationError, StorageError
from limits.storage import storage_from_string
from limits.strategies import STRATEGIES

import zlayer_native as zl
import zlayer_native.limits
from tests.harness import eventually
from tests.patience import PATIENCE
from zlayer_native import blocking

pytestmark = pytest.mark.cluster

#: No window of this limit ends during a test.
LIMIT = limits.parse("10 per 20 years")


@pytest.fixture(scope="module")
def cluster(tmp_path_factory):
    with blocking.Cluster.open(data_dir=tmp_path_factory.mktemp("data")) as opened:
        yield opened


@pytest.fixture(params=STRATEGIES)
def limiter(request, cluster):
    storage = storage_from_string("zlayer://", cluster=cluster)
    storage.reset()
    return STRATEGIES[request.param](storage)


def test_simultaneous_hits_are_admitted_exactly_up_to_the_limit(limiter):
    user = "any text\n" * 100
    with ThreadPoolExecutor(8) as threads:
        assert sum(threads.map(lambda _: limiter.hit(LIMIT, user), range(30))) == 10
    assert not limiter.test(LIMIT, user)
    assert limiter.hit(LIMIT, "another", cost=4)
    assert limiter.get_window_stats(LIMIT, "another").remaining == 6
    limiter.clear(LIMIT, user)
    assert limiter.get_window_stats(LIMIT, user).remaining == 10
    assert limiter.get_window_stats(LIMIT, "another").remaining == 6


def test_a_window_ends_and_leaves_no_key(limiter, cluster):
    limit = limits.parse("1/second")
    assert limiter.hit(limit)
    eventually(lambda: not cluster.values.count("limits/"), within=PATIENCE, what="keys expire")
    assert limiter.hit(limit)


@pytest.mark.parametrize("strategy", STRATEGIES)
async def test_the_asyncio_storage_uses_either_kind_of_cluster(strategy, cluster, tmp_path):
    async with zl.Cluster.open(data_dir=tmp_path) as for_asyncio:
        for source in (cluster, for_asyncio):
            storage = storage_from_string("async+zlayer://", cluster=source, key_prefix="async/")
            limiter = limits.aio.strategies.STRATEGIES[strategy](storage)
            assert sum(await asyncio.gather(*(limiter.hit(LIMIT) for _ in range(15)))) == 10
            assert (await limiter.get_window_stats(LIMIT)).remaining == 0
            assert await storage.check()
            assert await storage.reset() > 0
        with pytest.raises(ConfigurationError, match=r"async\+zlayer"):
            storage_from_string("zlayer://", cluster=for_asyncio)


def test_a_closed_cluster_fails_the_check_and_its_errors_can_be_wrapped(tmp_path):
    with blocking.Cluster.open(data_dir=tmp_path) as cluster:
        storage = zlayer_native.limits.Storage(cluster=cluster, wrap_exceptions=True)
        assert storage.check()
    assert not storage.check()
    with pytest.raises(StorageError):
        storage.incr("a", 1)


@pytest.mark.parametrize("uri", ["zlayer://", "zlayer://10.0.0.1:3670"])
def test_a_uri_without_a_folder_is_refused(uri):
    with pytest.raises(ConfigurationError, match="data folder"):
        storage_from_string(uri)
