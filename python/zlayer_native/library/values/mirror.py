"""Mirrors: the values with a prefix as a local mapping that keeps itself up to date."""

import asyncio
from collections.abc import ItemsView, Iterator, KeysView, Mapping, ValuesView
from typing import Self

from zlayer_native._public import public
from zlayer_native.errors import NoLeader
from zlayer_native.library.values.local_copy import LocalCopy
from zlayer_native.model.scalars.arguments import Duration, optional_seconds
from zlayer_native.system.process_bound import ProcessBound


class MirroredValues(ProcessBound, Mapping[str, bytes]):
    """The reads of a mirror, which are the same with and without asyncio."""

    def __init__(self, copy: LocalCopy) -> None:
        self._copy = copy

    def _describe(self) -> str:
        state = f"at revision {self.revision}" if self._copy.is_running else "not running"
        return f"{self._copy.prefix!r} {state}"

    @property
    def revision(self) -> int:
        """Revision of the cluster up to which the mirror has all changes."""
        return self._copy.revision

    @property
    def is_connected(self) -> bool:
        """Whether the leader has answered within 3 s. If not, the values may be out of date."""
        return self._copy.is_connected

    def __getitem__(self, key: str) -> bytes:
        return self._copy.values[key]

    def __iter__(self) -> Iterator[str]:
        return iter(self._copy.values.snapshot())

    def __len__(self) -> int:
        return len(self._copy.values)

    def keys(self) -> KeysView[str]:
        """Return the keys as they are now."""
        return self._copy.values.snapshot().keys()

    def values(self) -> ValuesView[bytes]:
        """Return the values as they are now."""
        return self._copy.values.snapshot().values()

    def items(self) -> ItemsView[str, bytes]:
        """Return the keys with their values as they are now."""
        return self._copy.values.snapshot().items()

    def copy(self) -> dict[str, bytes]:
        """Return a `dict` of the values, for reading several keys at one revision."""
        return self._copy.values.copy()


@public
class Mirror(MirroredValues):
    """A read-only mapping of whole keys to `bytes`: `async with values.mirror("conf/") as conf`.

    Look-ups are local, and changes arrive as whole transactions. While the servers can't be
    reached, the mirror keeps its last values. Once it has ended, because it was closed or its grant
    was revoked, look-ups raise that reason instead of returning outdated values.
    """

    def __init__(self, copy: LocalCopy, timeout: float | None = None) -> None:
        super().__init__(copy)
        self._timeout = timeout

    async def __aenter__(self) -> Self:
        """Wait until the values are loaded, even while the servers are unavailable.

        Raises:
            NotGranted: the worker or client may not read the prefix.
            NoLeader: the mirror's `timeout` has passed.
        """
        try:
            async with asyncio.timeout(self._timeout):
                await self._copy.load()
        except TimeoutError:
            raise NoLeader(
                f"the mirror of {self._copy.prefix!r} was not loaded within {self._timeout:g} s"
            ) from None
        return self

    async def __aexit__(self, *_: object) -> None:
        """Close the mirror."""
        await self.close()

    async def changed(self, timeout: Duration | None = None) -> bool:
        """Wait until the values have changed since they were loaded, or since the last call.

        Returns:
            True, or False if `timeout` has passed first.

        Raises:
            Closed: the mirror or its client was closed.
        """
        return await self._copy.wait_for_change(optional_seconds(timeout, "timeout"))

    async def close(self) -> None:
        """Stop following the values. Calls that wait for them raise `Closed`."""
        await self._copy.close()
