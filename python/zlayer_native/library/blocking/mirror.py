"""Mirrors of values without asyncio."""

import contextlib
from typing import Self

from zlayer_native._public import public_blocking
from zlayer_native.errors import Closed, ForkedProcess
from zlayer_native.library.blocking.loop import EventLoopThread
from zlayer_native.library.values.mirror import Mirror as AsyncMirror
from zlayer_native.library.values.mirror import MirroredValues
from zlayer_native.model.scalars.arguments import Duration


@public_blocking
class Mirror(MirroredValues):
    """The same as `zlayer_native.Mirror`, without asyncio; usable from any thread.

    A background thread updates the values, so two look-ups may see different revisions. Use `copy`
    to read several keys that belong together.
    """

    def __init__(self, mirror: AsyncMirror, loop: EventLoopThread) -> None:
        super().__init__(mirror._copy)
        self._mirror = mirror
        self._loop = loop

    def __enter__(self) -> Self:
        """Wait until the values are loaded; see `zlayer_native.Mirror`."""
        self._loop.run(self._mirror.__aenter__())
        return self

    def __exit__(self, *_: object) -> None:
        """Close the mirror."""
        self.close()

    def changed(self, timeout: Duration | None = None) -> bool:
        """Wait until the values have changed; return False if `timeout` has passed first."""
        return self._loop.run(self._mirror.changed(timeout))

    def close(self) -> None:
        """Stop following the values. Calls that wait for them, in any thread, raise `Closed`."""
        with contextlib.suppress(Closed, ForkedProcess):  # The mirror has ended with its loop.
            self._loop.run(self._mirror.close(), goes_on=True)
