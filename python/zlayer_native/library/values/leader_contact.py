"""Confirms contact with the leader, once for all mirrors of a client.

A silent watch proves nothing, because its server may be paused or cut off.
"""

import asyncio
import contextlib
import contextvars
import time
from collections import OrderedDict
from collections.abc import Callable, Iterator

from zlayer_native.errors import NotGranted, ZLayerError
from zlayer_native.model.coordination import Values
from zlayer_native.model.limits import KEY_BYTES_MAX
from zlayer_native.system.supervision import spawn

#: Seconds between the reads that confirm contact.
_CONFIRM_SECS = 1.0
#: Seconds for which a confirmation counts, from when its read was sent.
_CONNECTED_SECS = 3.0

#: Ends a mirror whose prefix may not be read any more.
OnRefusal = Callable[[NotGranted], None]


class LeaderContact:
    """Reads one key a second, from the prefix of each mirror in turn."""

    def __init__(self, core: Values) -> None:
        self._core = core
        self._prefixes: OrderedDict[OnRefusal, str] = OrderedDict()
        self._connected_until = 0.0
        # The task outlives the mirror that starts it, and so takes nothing from its context.
        self._task = contextvars.Context().run(spawn, self._keep_confirming(), "contact of mirrors")

    @property
    def is_connected(self) -> bool:
        """Whether the leader has answered recently."""
        return time.monotonic() < self._connected_until

    def confirm(self, at: float) -> None:
        """Record that the leader was in contact at this time of the monotonic clock."""
        self._connected_until = max(self._connected_until, at + _CONNECTED_SECS)

    async def _keep_confirming(self) -> None:
        while True:
            await asyncio.sleep(_CONFIRM_SECS)
            on_refusal, prefix = next(iter(self._prefixes.items()))
            self._prefixes.move_to_end(on_refusal)
            sent = time.monotonic()
            try:
                # Any key that the grant covers will do.
                await self._core.read_value(f"{prefix}-"[:KEY_BYTES_MAX], stale=False)
            except NotGranted as error:
                on_refusal(error)
            except ZLayerError:
                continue  # The watches report the errors that last.
            self.confirm(sent)


_contacts: dict[Values, LeaderContact] = {}


@contextlib.contextmanager
def leader_contact(core: Values, prefix: str, on_refusal: OnRefusal) -> Iterator[LeaderContact]:
    """Have contact confirmed for a mirror during the block."""
    if core not in _contacts:
        _contacts[core] = LeaderContact(core)
    contact = _contacts[core]
    contact._prefixes[on_refusal] = prefix
    try:
        yield contact
    finally:
        del contact._prefixes[on_refusal]
        if not contact._prefixes:
            del _contacts[core]
            contact._task.cancel()
