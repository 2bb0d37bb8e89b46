"""A guest's calls other than locks and values: requests of the HTTP API, over a Unix socket."""

import socket
import time
from collections.abc import Callable

from zlayer_native._bridge.guest import GuestClient
from zlayer_native.client.http.client import Api
from zlayer_native.client.http.connection import SERVICE_CHANGE_SECS
from zlayer_native.client.http.dialling import Dialler
from zlayer_native.client.http.target import Address, Secret
from zlayer_native.client.http.transport import Transport
from zlayer_native.errors import ApiError, CoreStopped, NoLeader, OutcomeUnknown, Unreachable
from zlayer_native.node.folder.folder_backend import FolderBackend
from zlayer_native.node.folder.shared_folder import API_SOCKET, SharedFolder
from zlayer_native.system.processes.exits import UNKNOWN_CODE

#: Only fills the `Host` header.
_ADDRESS = Address("http://localhost:80", is_loopback=True)
#: Seconds between dials while the folder has no server.
_RETRY_SECS = 0.02


class GuestBackend(FolderBackend):
    """The backend of `connect`, for the process that serves a folder.

    Args:
        folder: the data folder.
        core: the guest's client, whose state this backend shares.
        describe_server: names the serving process, for errors.
    """

    def __init__(
        self, folder: SharedFolder, core: GuestClient, describe_server: Callable[[], str]
    ) -> None:
        self._describe_server = describe_server
        super().__init__(_GuestApi(folder), core)

    def _cluster_error(self, error: ApiError) -> Exception | None:
        if error.code == "core_stopped":
            return CoreStopped(f"{error}; {self._describe_server()}")
        if not isinstance(error, Unreachable) or error.code == "stream_broken":
            return None
        kind = OutcomeUnknown if error.code == UNKNOWN_CODE else NoLeader
        return kind(f"the server did not answer; {self._describe_server()}")


class _GuestApi(Api):
    def __init__(self, folder: SharedFolder) -> None:
        self._folder = folder
        # A connection for each request: a server that stops then knows which ones are to come.
        self._transport = Transport(_GuestDialler(folder), {"Connection": "close"})
        # The server goes by the caller's account, and ignores the secret.
        super().__init__([_ADDRESS], Secret("guest", "the kernel"), timeout=SERVICE_CHANGE_SECS)

    @property
    def url(self) -> str:
        record = self._folder.read_record()
        return (record and record.api_url) or "this server"

    def _client(self, address: Address) -> Transport:
        return self._transport


class _GuestDialler(Dialler):
    def __init__(self, folder: SharedFolder) -> None:
        super().__init__(_ADDRESS, None)
        self._folder = folder

    def dial_plain(self, timeout: float) -> socket.socket:
        """Connect, and wait for the next server if the folder has none."""
        deadline = time.monotonic() + timeout
        while True:
            try:
                return self._folder.connect(API_SOCKET, timeout)
            except FileNotFoundError, ConnectionRefusedError, BlockingIOError:
                if time.monotonic() > deadline:
                    raise
            time.sleep(_RETRY_SECS)
