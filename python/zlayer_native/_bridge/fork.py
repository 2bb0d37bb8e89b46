"""Cleans up in a forked child, which inherits the parent's sockets but none of its threads."""

import contextlib
import os

from zlayer_native._native import inherited_sockets


def _close_inherited() -> None:
    """Close the parent's sockets in a forked child, so that they don't outlive the parent."""
    for descriptor in inherited_sockets():
        with contextlib.suppress(OSError):
            os.close(descriptor)


os.register_at_fork(after_in_child=_close_inherited)
