"""After an outage, a value with `bound=True` is back, or the next write of its key raises."""

import json

import pytest

import zlayer_native as zl
from zlayer_native.library.values.bound_values import BoundValues, Lease


class Store:
    """The values of a cluster, and the lifetime of one process."""

    state, caller, timeout = "open", None, None

    def __init__(self, kind: str) -> None:
        self.kind = kind
        self.bound_values = BoundValues()
        self.values = zl.KV(self, self)
        self.records: dict[str, tuple[zl.KeyValue, object]] = {}
        self.revision = self.outages = 0
        #: Awaited once, before or after the next transaction takes effect.
        self.before_write = self.after_write = None

    async def lease(self, timeout=None):
        outages = self.outages
        binding = {"node": 1} if self.kind == "node" else {"lock": {"name": "s", "fence": outages}}
        return Lease(binding, lambda: self.outages != outages)

    async def read_value(self, key, *, stale):
        return self.records[key][0] if key in self.records else None

    async def transact(self, writes, conditions, if_held=None):
        hook, self.before_write = self.before_write, None
        if hook:
            await hook()
        for key, revision in conditions:
            if revision != (self.records[key][0].revision if key in self.records else 0):
                raise zl.RevisionMismatch(key)
        revision = self.revision = self.revision + 1
        for key, value, binding in writes:
            self.records.pop(key, None)
            if value is not None:
                record = zl.KeyValue(key, value, revision, revision)
                self.records[key] = record, binding and json.loads(binding)
        hook, self.after_write = self.after_write, None
        if hook:
            await hook()
        return revision

    async def put_value(self, key, value, if_revision):
        conditions = [] if if_revision is None else [(key, if_revision)]
        return await self.transact([(key, value, None)], conditions)

    async def put_values(self, values):
        return [await self.put_value(key, value, None) for key, value in values]

    async def delete_value(self, key, if_revision, if_held=None):
        return await self.put_value(key, None, if_revision)

    async def delete_prefix(self, prefix, if_held=None):
        keys = [key for key in self.records if key.startswith(prefix)]
        return await self.transact([(key, None, None) for key in keys], [])

    def outage(self, *, deletes: bool = True) -> None:
        self.outages += 1
        if deletes:
            self.records = {key: pair for key, pair in self.records.items() if pair[1] is None}

    async def recover(self) -> dict[str, bytes]:
        await self.bound_values.recover(self, self.lease)
        return {key: record.value for key, (record, _) in self.records.items()}


class Held:
    """Stands for a lock."""

    @property
    def held(self):
        return {"name": "lock", "fence": 1}


WRITES = {
    "put": lambda values: values.put("a/key", "plain"),
    "put_many": lambda values: values.put_many({"b": "plain", "a/key": "plain"}),
    "transact": lambda values: values.transact({"b": "plain", "a/key": None}),
    "delete": lambda values: values.delete("a/key"),
    "delete_prefix": lambda values: values.delete_prefix("a/"),
}


@pytest.fixture(params=["lock", "node"])
def store(request) -> Store:
    return Store(request.param)


@pytest.mark.parametrize("deletes", [True, False])
async def test_the_latest_value_outlasts_every_outage_and_stays_bound(store, deletes):
    for value in ("first", "latest"):
        await store.values.put("key", value, bound=True)
    for _ in range(2):
        store.outage(deletes=deletes)
        assert await store.recover() == {"key": b"latest"}
        assert store.records["key"][1] == (await store.lease()).binding
    await store.values.put("key", "next", bound=True)


async def test_without_an_outage_another_process_can_delete_the_value(store):
    await store.values.put("key", "value", bound=True)
    await store.delete_value("key", None)
    assert await store.recover() == {}


@pytest.mark.parametrize("write", WRITES.values(), ids=WRITES)
async def test_a_value_that_the_process_has_replaced_does_not_return(store, write):
    await store.values.put("a/key", "bound", bound=True)
    await write(store.values)
    await store.delete_value("a/key", None)
    store.outage()
    assert "a/key" not in await store.recover()


async def test_a_refused_write_leaves_the_value_bound(store):
    await store.values.put("key", "bound", bound=True)
    with pytest.raises(zl.RevisionMismatch):
        await store.values.put("key", "refused", bound=True, if_revision=0)
    store.outage()
    assert await store.recover() == {"key": b"bound"}


@pytest.mark.parametrize("is_noticed", [True, False])
@pytest.mark.parametrize("write", WRITES.values(), ids=WRITES)
@pytest.mark.parametrize("condition", [{"if_revision": 0}, {"if_held": Held()}], ids=["if", "held"])
async def test_the_loss_of_a_conditional_value_fails_one_write(store, condition, write, is_noticed):
    await store.values.put("a/key", "claim", bound=True, **condition)
    store.outage()
    if is_noticed:
        await store.recover()
    await store.values.put("other", "unaffected")
    with pytest.raises(zl.BindingEnded, match="a/key"):
        await write(store.values)
    assert await store.recover() == {"other": b"unaffected"}
    await write(store.values)


async def test_the_value_of_another_process_is_kept_and_the_loss_is_reported(store):
    await store.values.put("key", "same", bound=True)
    store.outage()
    revision = await store.put_value("key", b"same", 0)
    await store.recover()
    with pytest.raises(zl.BindingEnded):
        await store.values.put("key", "again", bound=True)
    assert store.records["key"] == (zl.KeyValue("key", b"same", revision, revision), None)


async def test_a_workers_conditional_value_is_not_lost_if_the_servers_kept_it():
    store = Store("node")
    revision = await store.values.put("key", "claim", bound=True, if_revision=0)
    store.outage(deletes=False)
    await store.recover()
    await store.values.put("key", "next", bound=True, if_revision=revision)


async def test_a_deletion_wins_over_a_rewrite_in_flight(store):
    await store.values.put("key", "bound", bound=True)
    store.outage()
    store.before_write = lambda: store.values.delete("key")
    assert await store.recover() == {}


async def test_a_rewrite_without_a_response_is_recognised(store):
    async def lose_response():
        raise zl.OutcomeUnknown("no response")

    await store.values.put("key", "bound", bound=True)
    store.outage()
    store.after_write = lose_response
    with pytest.raises(zl.OutcomeUnknown):
        await store.recover()
    assert await store.recover() == {"key": b"bound"}
    await store.values.put("key", "next", bound=True)
