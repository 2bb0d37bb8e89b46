"""Storages for the package `limits`, and so for Flask-Limiter and slowapi.

Importing this module registers the schemes `zlayer://` and `async+zlayer://`. It needs the extra
`limits`.
"""

import re
from collections.abc import Awaitable, Callable, Coroutine
from importlib.util import find_spec
from typing import Any, Concatenate

if find_spec("limits") is None:
    raise ModuleNotFoundError(
        "zlayer_native.limits needs the package limits: pip install limits", name="limits"
    )

from limits import storage
from limits.aio import storage as async_storage
from limits.errors import ConfigurationError, StorageError
from limits.storage.base import TimestampedSlidingWindow

from zlayer_native import blocking
from zlayer_native.errors import ZLayerError
from zlayer_native.library.blocking.value_calls import run_on
from zlayer_native.library.recipes.rate_windows import RateWindows, SlidingWindow
from zlayer_native.library.values.kv import KV
from zlayer_native.model.scalars.arguments import Duration, checked_key

__all__ = ["AsyncStorage", "Storage"]


def _open(uri: str | None, cluster: Any, timeout: Duration | None) -> Any:
    """Return the object with `values` that the arguments of a storage name."""
    folder = (uri or "").partition("://")[2]
    if bool(folder) == (cluster is not None) or re.fullmatch(r"[^/]+:\d+/?", folder):
        raise ConfigurationError(
            f"{uri}: name either a data folder, as in zlayer://data or zlayer:///var/lib/app, or"
            " pass a Cluster, Client or Worker as the option `cluster` with the URI zlayer://"
        )
    if folder:
        return blocking.Cluster.open(data_dir=folder, timeout=timeout)
    if timeout is not None:
        raise ConfigurationError(
            "timeout: pass it to the Cluster or Client in the option `cluster`"
        )
    return cluster


class Storage(
    storage.Storage,
    storage.MovingWindowSupport,
    storage.SlidingWindowCounterSupport,
    TimestampedSlidingWindow,
):
    """Rate limits in the values of a cluster, with fixed, sliding and moving windows.

    Args:
        uri: `zlayer://FOLDER` opens that data folder. `zlayer://` uses `cluster`.
        wrap_exceptions: raise `limits.errors.StorageError` in place of a `ZLayerError`.
        cluster: a `blocking.Cluster`, a `blocking.Client` or a `Worker`.
        key_prefix: start of all keys. A client needs the grant `kv:rw:` for it.
        timeout: limit of each request to a folder, as for `Cluster.open`.
    """

    STORAGE_SCHEME = ["zlayer"]  # noqa: RUF012 - as the base class declares it

    def __init__(
        self,
        uri: str | None = None,
        wrap_exceptions: bool = False,
        *,
        cluster: Any = None,
        key_prefix: str = "limits/",
        timeout: Duration | None = None,
    ) -> None:
        super().__init__(uri, wrap_exceptions)
        self._windows = RateWindows(checked_key(key_prefix, "key_prefix"))
        if isinstance(getattr(cluster, "__dict__", {}).get("values"), KV):
            raise ConfigurationError(
                "cluster: this one is for asyncio: take it from zlayer_native.blocking, or use the"
                " scheme async+zlayer://"
            )
        self._cluster = _open(uri, cluster, timeout)

    @property
    def base_exceptions(self) -> type[Exception]:
        """The errors that `wrap_exceptions` wraps."""
        return ZLayerError

    def incr(self, key: str, expiry: int, amount: int = 1) -> int:
        """Count hits in a fixed window, and return its hits."""
        return run_on(self._cluster.values, self._windows.hit_fixed, key, expiry, amount)

    def get(self, key: str) -> int:
        """Return the hits in a fixed window."""
        return run_on(self._cluster.values, self._windows.fixed_count, key)

    def get_expiry(self, key: str) -> float:
        """Return when a fixed window ends."""
        return run_on(self._cluster.values, self._windows.fixed_end, key)

    def acquire_sliding_window_entry(
        self, key: str, limit: int, expiry: int, amount: int = 1
    ) -> bool:
        """Count hits in a sliding window, if there is room."""
        return run_on(self._cluster.values, self._windows.hit_sliding, key, limit, expiry, amount)

    def get_sliding_window(self, key: str, expiry: int) -> SlidingWindow:
        """Return the hits and the remaining seconds of the previous and the current period."""
        return run_on(self._cluster.values, self._windows.sliding, key, expiry)

    def acquire_entry(self, key: str, limit: int, expiry: int, amount: int = 1) -> bool:
        """Count hits in a moving window, if there is room."""
        return run_on(self._cluster.values, self._windows.hit_moving, key, limit, expiry, amount)

    def get_moving_window(self, key: str, limit: int, expiry: int) -> tuple[float, int]:
        """Return the start of a moving window, and its hits."""
        return run_on(self._cluster.values, self._windows.moving, key, expiry)

    def clear(self, key: str) -> None:
        """Delete the hits of one limit."""
        run_on(self._cluster.values, self._windows.clear, key)

    def clear_sliding_window(self, key: str, expiry: int) -> None:
        """Delete the hits of one limit."""
        self.clear(key)

    def reset(self) -> int:
        """Delete all keys with the prefix, and return their number."""
        return run_on(self._cluster.values, self._windows.clear_all)

    def check(self) -> bool:
        """Return whether the cluster answers."""
        try:
            self.get("")
        except ZLayerError, StorageError:
            return False
        return True


class AsyncStorage(
    async_storage.Storage,
    async_storage.MovingWindowSupport,
    async_storage.SlidingWindowCounterSupport,
    TimestampedSlidingWindow,
):
    """`Storage` for `limits.aio`, as `async+zlayer://`. Its `cluster` may also be for asyncio."""

    STORAGE_SCHEME = ["async+zlayer"]  # noqa: RUF012 - as the base class declares it

    def __init__(
        self,
        uri: str | None = None,
        wrap_exceptions: bool = False,
        *,
        cluster: Any = None,
        key_prefix: str = "limits/",
        timeout: Duration | None = None,
    ) -> None:
        super().__init__(uri, wrap_exceptions)
        self._windows = RateWindows(checked_key(key_prefix, "key_prefix"))
        self._cluster = _open(uri, cluster, timeout)

    def _run[**Arguments, T](
        self,
        call: Callable[Concatenate[KV, Arguments], Coroutine[Any, Any, T]],
        *args: Arguments.args,
        **kwargs: Arguments.kwargs,
    ) -> Awaitable[T]:
        values: KV | blocking.KV = self._cluster.values
        if isinstance(values, KV):
            return call(values, *args, **kwargs)
        return values._loop.run_from_loop(call(values._inner, *args, **kwargs))

    @property
    def base_exceptions(self) -> type[Exception]:
        """The errors that `wrap_exceptions` wraps."""
        return ZLayerError

    async def incr(self, key: str, expiry: int, amount: int = 1) -> int:
        """Count hits in a fixed window, and return its hits."""
        return await self._run(self._windows.hit_fixed, key, expiry, amount)

    async def get(self, key: str) -> int:
        """Return the hits in a fixed window."""
        return await self._run(self._windows.fixed_count, key)

    async def get_expiry(self, key: str) -> float:
        """Return when a fixed window ends."""
        return await self._run(self._windows.fixed_end, key)

    async def acquire_sliding_window_entry(
        self, key: str, limit: int, expiry: int, amount: int = 1
    ) -> bool:
        """Count hits in a sliding window, if there is room."""
        return await self._run(self._windows.hit_sliding, key, limit, expiry, amount)

    async def get_sliding_window(self, key: str, expiry: int) -> SlidingWindow:
        """Return the hits and the remaining seconds of the previous and the current period."""
        return await self._run(self._windows.sliding, key, expiry)

    async def acquire_entry(self, key: str, limit: int, expiry: int, amount: int = 1) -> bool:
        """Count hits in a moving window, if there is room."""
        return await self._run(self._windows.hit_moving, key, limit, expiry, amount)

    async def get_moving_window(self, key: str, limit: int, expiry: int) -> tuple[float, int]:
        """Return the start of a moving window, and its hits."""
        return await self._run(self._windows.moving, key, expiry)

    async def clear(self, key: str) -> None:
        """Delete the hits of one limit."""
        await self._run(self._windows.clear, key)

    async def clear_sliding_window(self, key: str, expiry: int) -> None:
        """Delete the hits of one limit."""
        await self.clear(key)

    async def reset(self) -> int:
        """Delete all keys with the prefix, and return their number."""
        return await self._run(self._windows.clear_all)

    async def check(self) -> bool:
        """Return whether the cluster answers."""
        try:
            await self.get("")
        except ZLayerError, StorageError:
            return False
        return True
