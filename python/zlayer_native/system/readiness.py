"""Whether a descriptor can be read. On Windows, it must be a socket's."""

import select
import sys


def is_readable(descriptor: int, within: float = 0) -> bool:
    """Wait at most so many seconds until a read would not block."""
    if sys.platform == "win32":
        return bool(select.select([descriptor], [], [], within)[0])
    poller = select.poll()  # `select` fails for descriptors from 1024 on.
    poller.register(descriptor, select.POLLIN)
    return bool(poller.poll(within * 1000))
