"""A failed step of a preparation, and what is to blame."""

import errno
from typing import Literal

#: What caused a failure. `version`: the service's declaration, so it would fail on any node.
#: `unsupported`: this node lacks something that others may have. `node`: a possibly transient fault
#: of this machine or of something that it depends on. `disk`: like `node`, and emptying the cache
#: may help.
Blame = Literal["version", "unsupported", "node", "disk"]


class Failure(Exception):
    """A step has failed. The message is for the user."""

    #: Tells `is_expected` that this error is not a bug. The class is not a `ZLayerError`, since the
    #: helper process doesn't import those.
    is_expected = True

    def __init__(self, message: str, blame: Blame) -> None:
        super().__init__(message)
        self.blame = blame


def from_os_error(error: OSError, doing: str) -> Failure:
    """Convert a system error into a failure that blames the node or its disk."""
    is_full = error.errno in (errno.ENOSPC, errno.EDQUOT)
    return Failure(f"{doing}: {error.strerror or error}", "disk" if is_full else "node")
