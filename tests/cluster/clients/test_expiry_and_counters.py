"""Expiry, counters, reads of several keys and Unicode keys, through every interface."""

import asyncio
import contextlib
import json
import pickle
import time
from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor
from datetime import timedelta
from pathlib import Path

import pytest

import zlayer_native as zl
from tests.harness import eventually
from tests.patience import PATIENCE
from zlayer_native import blocking
from zlayer_native._bridge.errors import error_of
from zlayer_native.model.limits import VALUE_BYTES_MAX
from zlayer_native.pytest_plugin import TemporaryCluster

pytestmark = [pytest.mark.cluster, pytest.mark.timeout(300)]

#: Seconds that the tests wait for a key to expire.
SHORT = 0.2


@pytest.fixture(scope="module")
def cluster() -> Iterator[TemporaryCluster]:
    with TemporaryCluster(timeout=PATIENCE) as running:
        yield running


def connect(cluster: TemporaryCluster, token: str = ""):
    env = cluster.env
    secret = {"token": token} if token else {"token_file": env["ZLAYER_TOKEN_FILE"]}
    return blocking.connect(env["ZLAYER_ADDR"], **secret)


@pytest.fixture(scope="module", params=["Cluster", "Client", "connect"])
def values(request, cluster: TemporaryCluster, tmp_path_factory) -> Iterator[blocking.KV]:
    openers = {
        "Cluster": lambda: blocking.Cluster.open({"data_dir": str(tmp_path_factory.mktemp("kv"))}),
        "Client": cluster.client,
        "connect": lambda: connect(cluster),
    }
    with openers[request.param]() as access:
        yield access.values


@pytest.fixture
def prefix(request) -> str:
    return f"{request.node.name}/"


def test_a_key_is_gone_as_soon_as_its_ttl_has_passed(values: blocking.KV, prefix: str):
    a, b, c, kept = (prefix + name for name in ("a", "b", "c", "kept"))
    values.put_many({a: "1", b: "2"}, ttl=SHORT)
    values.transact({c: "3", kept: "4"}, ttl={c: timedelta(seconds=SHORT)})
    time.sleep(SHORT + 0.01)
    assert values.get(c) is None
    assert [entry.key for entry in values.items(prefix)] == [kept]
    for _ in range(2):
        values.put(a, "1", ttl=SHORT, if_revision=0)
        time.sleep(SHORT + 0.01)
    assert values.count(prefix) == 1


def test_expire_and_put_replace_the_expiry(values: blocking.KV, prefix: str):
    before = values.now()
    revision = values.put(prefix, "1", ttl="1h")
    assert before + 3599 <= values.get(prefix).expires_at <= values.now() + 3601
    assert values.expire(prefix, "2h", if_revision=revision)
    entry = values.get_many([prefix])[prefix]
    assert (entry.value, entry.created_revision) == (b"1", revision)
    assert entry.expires_at >= before + 7199
    with pytest.raises(zl.RevisionMismatch):
        values.expire(prefix, None, if_revision=revision)
    assert values.expire(prefix, None)
    assert values.get(prefix).expires_at is None
    values.put(prefix, "2", ttl=60)
    values.put(prefix, "3")
    assert values.get(prefix).expires_at is None
    assert not values.expire(f"{prefix}missing", 60)


def test_watches_and_mirrors_see_the_deletion(values: blocking.KV, prefix: str):
    revision = values.put(prefix, "1")
    changes = values.watch(prefix, after=revision)
    with values.mirror(prefix) as mirror, contextlib.closing(changes):
        values.put(prefix, "2", ttl=SHORT)
        assert [next(changes).value for _ in range(2)] == [b"2", None]
        eventually(lambda: prefix not in mirror, within=PATIENCE, what="the deletion")


def test_concurrent_increments_are_all_counted(values: blocking.KV, prefix: str):
    first = values.increment(prefix, ttl="1h")
    with ThreadPoolExecutor(4) as threads:
        counts = [*threads.map(lambda _: values.increment(prefix, ttl="5h"), range(20))]
    assert [first, *sorted(counts)] == [*range(1, 22)]
    assert {count.expires_at for count in counts} == {values.get(prefix).expires_at}
    assert pickle.loads(pickle.dumps(first)).expires_at == counts[0].expires_at
    assert values.increment(prefix, -30) == -9
    assert values.get(prefix).value == b"-9"


def test_wrong_input_raises_a_named_error_and_changes_nothing(values: blocking.KV, prefix: str):
    text, largest = f"{prefix}text", f"{prefix}largest"
    values.put_many({text: "1.5", largest: str(2**63 - 1)})
    before = values.snapshot(prefix).items
    with pytest.raises(zl.NotACounter, match="text"):
        values.increment(text)
    for key, by in ((largest, 1), (prefix, 2**63)):
        with pytest.raises(zl.CounterOverflow):
            values.increment(key, by)
    for ttl in (0, -1, "soon", float("inf"), float("nan"), timedelta(days=40_000)):
        with pytest.raises(zl.InvalidTtl, match="ttl"):
            values.put(text, "2", ttl=ttl)
    with pytest.raises(zl.InvalidRequest, match="puts no key"):
        values.transact({text: None}, ttl={text: 5})
    for call in (lambda: values.increment(prefix, 1.0), lambda: values.get_many(text)):
        with pytest.raises(TypeError):
            call()
    for key in ("a\nb", "\x85", "\ud800", "é" * 129):
        with pytest.raises(zl.InvalidRequest):
            values.transact({key: ""})
    assert values.snapshot(prefix).items == before


def test_reads_select_keys_and_pages(values: blocking.KV, prefix: str):
    keys = [f"{prefix}{number:03}" for number in range(300)]
    values.transact({prefix[:-1]: "outside"})
    values.put_many(dict.fromkeys(keys, bytes(1000)), ttl="1h")
    assert (values.count(prefix), values.count(f"{prefix}1"), values.count("none")) == (300, 100, 0)
    assert [*values.get_many([keys[7], "none", keys[2], keys[7]])] == [keys[2], keys[7]]
    assert values.get_many([]) == {}

    def page(**options) -> list[str]:
        return [entry.key for entry in values.items(prefix, **options)]

    assert page(limit=2) == keys[:2]
    assert page(limit=200, after=keys[9]) == keys[10:210]
    assert page(after=keys[297]) == keys[298:]
    assert page(limit=0) == []


def test_unicode_keys_and_the_largest_value_come_back(values: blocking.KV, prefix: str):
    stored = {prefix + name: b"1" for name in ("a b", "été/東京", "🙂?#%2F+&", "\u2028")}
    stored[f"{prefix}large"] = b"\xff" * VALUE_BYTES_MAX
    for key, value in stored.items():
        values.put(key, value, ttl="1h")
        assert values.get(key).value == value
    assert values.increment(f"{prefix}été/東京", 0) == 1
    assert {key: entry.value for key, entry in values.get_many(stored).items()} == stored
    with values.mirror(prefix) as mirror:
        assert mirror == stored
    with pytest.raises(zl.NotACounter):
        values.increment(f"{prefix}large")


def test_grants_cover_the_new_calls_and_unicode_names(cluster: TemporaryCluster):
    grants = ["kv:rw:café noir/", "kv:r:menu/", "lock:café noir/"]
    allowed = [word for grant in grants for word in ("--allow", grant)]
    token = cluster.zlayerd("api-token", "create", "cafe", *allowed).strip()
    with cluster.client(grants=grants) as client, connect(cluster, token) as connection:
        with client.lock("café noir/é"):
            assert client.values.increment("café noir/a") == 1
        for values in (client.values, connection.values):
            values.put("café noir/b", "1", ttl=60)
            assert values.expire("café noir/b", 90)
            assert len(values.get_many(["café noir/a", "café noir/b"])) == 2
            assert values.count("menu/") == 0
            assert values.now() > 0
            for method, arguments in (
                (values.increment, ["menu/é"]),
                (values.expire, ["menu/é", 1]),
                (values.get_many, [["café noir/a", "other"]]),
                (values.count, ["café"]),
            ):
                with pytest.raises((zl.NotGranted, zl.ApiError), match="grant kv:"):
                    method(*arguments)


async def test_a_worker_has_the_calls_with_asyncio(cluster: TemporaryCluster):
    async with zl.Worker(**cluster.worker_options()) as worker:
        values = worker.client().values
        counts = await asyncio.gather(*(values.increment("worker/a", ttl=60) for _ in range(300)))
        assert sorted(counts) == [*range(1, 301)]
        await values.put("worker/b", "1", ttl=60, bound=True)
        assert [entry.key async for entry in values.items("worker/", limit=1)] == ["worker/a"]
        assert await values.count("worker/") == 2


def test_an_expiry_survives_a_restart_and_downtime_counts(tmp_path: Path):
    config = {"data_dir": str(tmp_path / "data")}
    with blocking.Cluster.open(config) as cluster:
        expires_at = cluster.values.increment("long", ttl="1h").expires_at
        cluster.values.put("short", "1", ttl=SHORT)
    time.sleep(SHORT)
    with blocking.Cluster.open(config) as cluster:
        assert [(item.key, item.expires_at) for item in cluster.values.items()] == [
            ("long", pytest.approx(expires_at, abs=1))
        ]


def test_the_command_line_has_the_calls(cluster: TemporaryCluster):
    def kv(*arguments: str) -> str:
        return cluster.zlayerd("kv", *arguments)

    kv("put", "cli/é 1", "text", "--ttl", "1h")
    assert kv("increment", "cli/n", "--by", "-5", "--ttl", "1h") == "-5\n"
    kv("expire", "cli/n", "never")
    assert kv("count", "cli/") == "2\n"
    header, row = kv("ls", "cli/", "--after", "cli/n", "--limit", "1").splitlines()
    assert header.endswith("EXPIRES")
    assert row.startswith("cli/é 1")
    items = json.loads(kv("get-many", "cli/n", "cli/é 1", "-o", "json"))["items"]
    assert ["expires_ms" in item for item in items] == [False, True]


def test_a_full_store_has_an_error_of_its_own():
    assert type(error_of({"code": "limit_reached", "what": "bytes of values"})) is zl.StoreFull
    assert type(error_of({"code": "limit_reached", "what": "locks"})) is zl.LimitReached
