"""Keeps the cluster's CAs current in the `files` of the replicas that ask for them."""

import asyncio

from zlayer_native.replicas.isolation.bulkhead import Bulkhead
from zlayer_native.replicas.isolation.faults import text_of
from zlayer_native.system.log import get_logger
from zlayer_native.system.supervision import spawn
lazy from zlayer_native._bridge.session import Session
lazy from zlayer_native.replicas.private_folders import PrivateFolders

#: The entry of `files` whose content the worker replaces.
CA_FILE = "zlayer-cluster-ca.pem"
#: Seconds between checks, and before a retry after a failure.
_CHECK_SECS, _RETRY_SECS = 0.5, 30.0

_log = get_logger("zlayer_native.replicas.secrets")


class ClusterCaFiles:
    """Rewrites those files when the worker's own CAs change, for as long as any exist."""

    def __init__(self, session: Session) -> None:
        self._session = session
        self._written: str | None = None
        self._task: asyncio.Task[None] | None = None

    def watch(self, folders: PrivateFolders) -> None:
        """Start keeping the CA files current.

        Call it whenever replicas may have a new such file.
        """
        self._written = None
        if self._task is None or self._task.done():
            self._task = spawn(self._keep_current(folders), "zlayer-replica-cas")

    def close(self) -> None:
        """Stop rewriting."""
        if self._task is not None:
            self._task.cancel()

    async def _keep_current(self, folders: PrivateFolders) -> None:
        count = 0
        while count or self._written is None:
            await asyncio.sleep(_CHECK_SECS)
            try:
                if self._written != (ca_pem := self._session.ca_pem):
                    self._written = ca_pem
                    count = await Bulkhead("").call(
                        "renewing the CAs", folders.replace_all, CA_FILE, ca_pem.encode()
                    )
            except Exception as error:
                _log.warning("can't renew the CAs in a replica's files", why=text_of(error))
                self._written = None
                await asyncio.sleep(_RETRY_SECS)
