"""`connect`, without asyncio."""

import os
from typing import Self

from zlayer_native._public import public_blocking
from zlayer_native.blocking.generated.administration import Administration
from zlayer_native.client.http.connection import SERVICE_CHANGE_SECS
from zlayer_native.client.remote import connection
from zlayer_native.library.blocking.loop import EventLoopThread
from zlayer_native.model.scalars.arguments import Duration


@public_blocking
class RemoteConnection(Administration):
    """The same as `zlayer_native.RemoteConnection`, without asyncio; usable from any thread."""

    def __init__(self, cluster: connection.RemoteConnection) -> None:
        super().__init__(cluster, EventLoopThread("call `connect` there"))
        self._cluster = cluster
        try:
            self._loop.start()
            self._loop.run(cluster.__aenter__())
        except BaseException:
            self._loop.end()
            raise

    def __repr__(self) -> str:
        return repr(self._cluster)

    def __enter__(self) -> Self:
        return self

    def __exit__(self, *_: object) -> None:
        self.close()

    def close(self) -> None:
        """Cancel the calls in flight, and close the connections. Safe to call more than once."""
        self._loop.end()
        if not self._loop.is_inherited:
            self._cluster._remote.close()


def connect(
    addr: str | None = None,
    *,
    context: str | None = None,
    project: str | None = None,
    token: str | None = None,
    token_file: str | os.PathLike[str] | None = None,
    ca: str | os.PathLike[str] | None = None,
    timeout: Duration = SERVICE_CHANGE_SECS,
) -> RemoteConnection:
    """Connect to a cluster's HTTP API; arguments and errors are those of `zlayer_native.connect`.

    `with blocking.connect() as cluster: …`, or without `with`, and `cluster.close()` at the end.
    """
    return RemoteConnection(
        connection.connect(
            addr,
            context=context,
            project=project,
            token=token,
            token_file=token_file,
            ca=ca,
            timeout=timeout,
        )
    )
