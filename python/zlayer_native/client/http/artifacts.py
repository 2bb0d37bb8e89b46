"""Upload of an artifact through any server."""

import time
from collections.abc import Callable, Iterator
from dataclasses import dataclass

from zlayer_native.client.following.read_backend import is_transient
from zlayer_native.client.generated.paths import artifact_path
from zlayer_native.client.http.client import Api
from zlayer_native.errors import ApiError
from zlayer_native.model.text import text
from zlayer_native.system.processes.exits import UNKNOWN_CODE
lazy from zlayer_native.model.packing.packing import NO_SHA256, Contents, Packed

#: Upload attempts, and the base delay between them in seconds. Together they outlast an election.
_TRIES, _PAUSE_SECS = 4, 0.5
#: Slowest replication between servers that the timeout allows for, in bytes per second.
_COPY_RATE = 5 << 20


@dataclass(frozen=True)
class _Body:
    """The bytes of an artifact, from the start each time they are iterated."""

    packed: "(Packed)"
    on_progress: Callable[[int], None]

    def __iter__(self) -> Iterator[bytes]:
        sent = 0
        for chunk in self.packed.chunks():
            yield chunk
            sent += len(chunk)
            self.on_progress(sent)


def admit(api: Api, contents: Contents) -> None:
    """Check that the servers accept an artifact of this size.

    Raises:
        ApiError: it is too large, or no server answers. Other faults are left to the upload.
    """
    try:
        api.artifacts_offer(NO_SHA256, {"size": contents.size})
    except ApiError as error:
        if error.code == "artifact_too_large":
            error.args = (f"{error}; {contents.largest(text.size)}",)
        if error.code in ("artifact_too_large", ""):
            raise


def upload(api: Api, packed: Packed, on_progress: Callable[[int], None]) -> bool:
    """Make sure that the cluster has an artifact; return whether it had to be sent.

    An upload can safely be repeated, so it goes on with the next server if one fails.

    Args:
        api: the cluster.
        packed: the artifact.
        on_progress: gets the number of bytes that have been sent.

    Raises:
        ApiError: it was refused, or failed on every try.
        ConfigError: its files can't be read.
    """
    tries = 0
    was_sent = False
    while True:
        try:
            if api.artifacts_offer(packed.sha256, {"size": packed.size})["is_stored"]:
                return was_sent
            was_sent = True
            timeout = api.timeout + packed.size / _COPY_RATE
            api.upload(
                artifact_path(packed.sha256), packed.size, _Body(packed, on_progress), timeout
            )
        except ApiError as error:
            tries += 1
            # An error without a code means that no server accepted the connection.
            if tries == _TRIES or not is_transient(error) or not (error.code or was_sent):
                if error.code == UNKNOWN_CODE:
                    error.code, error.hint = "", "the service was not changed; try again"
                raise
            api.use_next_server()
            time.sleep(_PAUSE_SECS * tries)
        else:
            return True
