"""The calls of a web application's process, on zlayer-native and on Redis.

Each caller is a process that makes one call at a time, on the store that its pipe names.
"""

import asyncio
import contextlib
import time
from collections.abc import Awaitable, Callable, Mapping
from multiprocessing.connection import Connection
from typing import Any, NamedTuple

import redis
import redis.asyncio

import zlayer_native as zl
from zlayer_native import blocking

OPERATIONS = (
    "get",
    "get 100 keys",
    "put",
    "put under a lock",
    "increment one counter",
    "lock and unlock",
    # In this order: adding is faster, and so leaves enough items to claim.
    "add an item to a queue",
    "claim and complete an item",
)

#: Items that each caller adds at its start, for measurements of a few calls.
_FIRST_ITEMS = 200

#: The consumer group of the stream that stands for a queue.
_GROUP = "workers"

#: What Redis needs for a write that is refused once its lock is lost.
_FENCED_SET = """
if redis.call('get', KEYS[1]) == 'holder' then return redis.call('set', KEYS[2], ARGV[1]) end
return redis.error_reply('the lock is lost')
"""

#: The calls of one store, by operation. With asyncio they return awaitables.
type Calls = Mapping[str, Callable[[], Any]]


class Store(NamedTuple):
    """How a caller reaches a store: its kind, and the arguments for that kind's class."""

    kind: str
    options: Mapping[str, Any]


class Order(NamedTuple):
    """A measurement that a caller is asked for."""

    store: str
    operation: str
    is_asyncio: bool
    seconds: float


class Workload:
    """The keys and values of the caller with this number."""

    def __init__(self, caller: int, value_bytes: int) -> None:
        self.value = bytes(value_bytes)
        self.keys = [f"bench/key{number}" for number in range(100)]
        self.own_key = f"bench/own{caller}"
        self.counter = "bench/counter"
        self.held_lock = f"bench/held{caller}"
        self.lock = f"bench/lock{caller}"
        self.queue = "bench/queue"
        self.consumer = f"consumer{caller}"

    def on_zlayer(self, store: Any, held: Any, pass_through: Callable[[Any], Any]) -> Calls:
        """Return the calls on a `Cluster` or `Client`, which holds the lock `held`."""
        values, queue = store.values, store.work_queue(self.queue)
        return {
            "get": lambda: values.get(self.keys[0]),
            "get 100 keys": lambda: values.get_many(self.keys),
            "put": lambda: values.put(self.own_key, self.value, if_held=False),
            "put under a lock": lambda: values.put(self.own_key, self.value, if_held=held),
            "increment one counter": lambda: values.increment(self.counter, if_held=False),
            "lock and unlock": lambda: pass_through(store.lock(self.lock, ttl=30)),
            "add an item to a queue": lambda: queue.put(self.value, if_held=False),
            "claim and complete an item": lambda: pass_through(queue.claim(wait=0)),
        }

    def on_redis(self, client: Any, pass_through: Callable[[Any], Any]) -> Calls:
        """Return the calls on a client of redis-py."""
        fenced_set = client.register_script(_FENCED_SET)

        def read_item() -> Any:
            return client.xreadgroup(_GROUP, self.consumer, {self.queue: ">"}, count=1)

        def acknowledge(streams: Any) -> Any:
            ((_, ((item_id, _),)),) = streams
            return client.xack(self.queue, _GROUP, item_id)

        async def consume_async() -> None:
            await acknowledge(await read_item())

        is_asyncio = isinstance(client, redis.asyncio.Redis)
        return {
            "get": lambda: client.get(self.keys[0]),
            "get 100 keys": lambda: client.mget(self.keys),
            "put": lambda: client.set(self.own_key, self.value),
            "put under a lock": lambda: fenced_set([self.held_lock, self.own_key], [self.value]),
            "increment one counter": lambda: client.incr(self.counter),
            "lock and unlock": lambda: pass_through(client.lock(self.lock, timeout=30)),
            "add an item to a queue": lambda: client.xadd(self.queue, {"value": self.value}),
            "claim and complete an item": (
                consume_async if is_asyncio else lambda: acknowledge(read_item())
            ),
        }


def _pass_through(lock: contextlib.AbstractContextManager[Any]) -> None:
    with lock:
        pass


async def _pass_through_async(lock: contextlib.AbstractAsyncContextManager[Any]) -> None:
    async with lock:
        pass


def _open(exits: contextlib.ExitStack, store: Store, workload: Workload) -> Calls:
    """Connect to a store, and write what the calls read."""
    stored = dict.fromkeys(workload.keys, workload.value)
    if store.kind == "Redis":
        client = exits.enter_context(redis.Redis(**store.options))
        client.mset({**stored, workload.held_lock: "holder"})
        if not client.exists(workload.queue):  # The callers start one after another.
            client.xgroup_create(workload.queue, _GROUP, mkstream=True)
        return workload.on_redis(client, _pass_through)
    opening = blocking.Client if store.kind == "Client" else blocking.Cluster.open
    opened = exits.enter_context(opening(**store.options))
    opened.values.put_many(stored)
    held = exits.enter_context(opened.lock(workload.held_lock, ttl=60))
    return workload.on_zlayer(opened, held, _pass_through)


async def _open_async(exits: contextlib.AsyncExitStack, store: Store, workload: Workload) -> Calls:
    if store.kind == "Redis":
        client = await exits.enter_async_context(redis.asyncio.Redis(**store.options))
        return workload.on_redis(client, _pass_through_async)
    opening = zl.Client if store.kind == "Client" else zl.Cluster.open
    opened = await exits.enter_async_context(opening(**store.options))
    held = opened.lock(f"{workload.held_lock}-asyncio", ttl=60)
    await held.acquire()  # Closing releases it.
    return workload.on_zlayer(opened, held, _pass_through_async)


def rate(call: Callable[[], object], seconds: float) -> float:
    """Repeat a call for that long, and return the calls a second."""
    began, count = time.perf_counter(), 0
    while (elapsed := time.perf_counter() - began) < seconds:
        call()
        count += 1
    return count / elapsed


async def _rate_async(call: Callable[[], Awaitable[object]], seconds: float) -> float:
    began, count = time.perf_counter(), 0
    while (elapsed := time.perf_counter() - began) < seconds:
        await call()
        count += 1
    return count / elapsed


def serve_orders(pipe: Connection, stores: Mapping[str, Store], workload: Workload) -> None:
    """Report that the stores are open, and answer each `Order` with a rate, until None arrives."""
    with contextlib.ExitStack() as exits:
        calls = {name: _open(exits, store, workload) for name, store in stores.items()}
        for store_calls in calls.values():
            for _ in range(_FIRST_ITEMS):
                store_calls["add an item to a queue"]()
        run = exits.enter_context(asyncio.Runner()).run
        async_exits = contextlib.AsyncExitStack()
        exits.callback(lambda: run(async_exits.aclose()))
        async_calls: dict[str, Calls] = {}
        pipe.send(None)
        for store, operation, is_asyncio, seconds in iter(pipe.recv, None):
            if not is_asyncio:
                pipe.send(rate(calls[store][operation], seconds))
                continue
            if store not in async_calls:
                async_calls[store] = run(_open_async(async_exits, stores[store], workload))
            pipe.send(run(_rate_async(async_calls[store][operation], seconds)))
