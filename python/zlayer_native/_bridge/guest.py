"""The Rust client of a guest, which calls the server of its data folder over a Unix socket."""

from collections.abc import Callable

from zlayer_native._bridge.client import Client
from zlayer_native._native import ClusterClient


class GuestClient(Client):
    """Stays connected to whichever process listens on a socket, with its locks and watches.

    Args:
        socket: path of the socket.
        cluster_id: id of the cluster.
        describe_server: names the serving process, for the errors of calls without an answer.
    """

    def __init__(self, socket: str, cluster_id: str, describe_server: Callable[[], str]) -> None:
        super().__init__(ClusterClient.start_guest(socket), cluster_id)
        self._completions.describe_server = describe_server

    async def wait_disconnected(self) -> None:
        """Wait until there is no connection, which may be at once."""
        await self._call(lambda ticket: self._client.wait_connected(ticket, False))
