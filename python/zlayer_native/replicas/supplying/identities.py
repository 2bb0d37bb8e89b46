"""Gives each replica of a service with `allow` its own identity, and keeps it renewed."""

import asyncio
import contextlib
import json
import os
import time
from collections.abc import Mapping, Set
from pathlib import Path

from zlayer_native.errors import ZLayerError
from zlayer_native.model.generated.session import NewReplica
from zlayer_native.model.replica_identity import IDENTITY_FILE, SERVERS_FILE, VARIABLE
from zlayer_native.replicas.account import Ids
from zlayer_native.replicas.driver import CannotStart
from zlayer_native.replicas.isolation.bulkhead import Bulkhead
from zlayer_native.replicas.isolation.faults import text_of
from zlayer_native.replicas.network.loopback import on_loopback
from zlayer_native.replicas.network.places import NODE_NAME, Places
from zlayer_native.replicas.workdir import private_link
from zlayer_native.system.files import presence
from zlayer_native.system.log import get_logger
from zlayer_native.system.supervision import spawn
lazy from zlayer_native._bridge.session import Session
lazy from zlayer_native.replicas.private_folders import PrivateFolders

_KIND = "identity"
#: Seconds between checks. Short, since a CA rotation may end right after the worker has renewed.
_CHECK_SECS = 0.5
#: Seconds before a failed renewal is retried. Well below a lock's default TTL.
_RETRY_SECS = 2.0
#: Seconds allowed for replacing a file, which delays the next renewals of other replicas.
_WRITE_SECS = 5.0
#: Maximum concurrent requests for identities. Together with the requests for secrets, this stays
#: below a server's limit per worker.
_REQUESTS_MAX = 8

_log = get_logger("zlayer_native.replicas.identities")


class IdentityProvider:
    """Fetches identities over the worker's session, and writes them to files; a `Provider`.

    Args:
        session: this worker's session.
        folder: the guard's folder.
        data_dir: the outermost ancestor of `folder` whose mode may be changed.
    """

    def __init__(self, session: Session, folder: Path, data_dir: Path) -> None:
        self._session = session
        self._folder, self._data_dir = folder, data_dir
        self._requests = asyncio.Semaphore(_REQUESTS_MAX)
        self._folders: PrivateFolders | None = None
        #: When each replica's identity is due for renewal, by the wall clock, which runs during a
        #: suspend.
        self._due: dict[int, float] = {}
        self._failing: set[int] = set()
        self._task: asyncio.Task[None] | None = None
        self._has_adopted = False

    def wants(self, replica: NewReplica) -> bool:  # noqa: D102 - see Provider
        return bool(replica["spec"].get("allow"))

    async def provide(self, replica: NewReplica, ids: Ids | None) -> Mapping[str, str]:  # noqa: D102
        fence = replica["fence"]
        before = self._renewals_and_servers()
        try:
            identity, due = await self._fetch(fence)
        except ZLayerError as error:
            raise CannotStart(
                f"waiting for the replica's certificate: {error}", is_early=True
            ) from None
        servers = (
            _servers_for_private_network(before[1]) if "network" in replica["spec"] else before[1]
        )
        files = {IDENTITY_FILE: identity, SERVERS_FILE: servers}
        write = self._open_folders().write
        path = await Bulkhead.of(replica).call("writing its identity", write, fence, files, ids)
        self._schedule(fence, due if self._renewals_and_servers() == before else 0.0)
        return {VARIABLE: str(path)}

    def keep_only(self, fences: Set[int]) -> None:  # noqa: D102 - see Provider
        if not self._has_adopted:
            self._adopt(fences)
            self._has_adopted = True
        if self._folders is not None:
            self._folders.keep_only(fences)
            self._due = {fence: due for fence, due in self._due.items() if fence in fences}
            self._failing &= self._due.keys()

    async def close(self) -> None:  # noqa: D102 - see Provider
        if self._folders is not None:
            await self._folders.wait_for_removals()

    def _adopt(self, fences: Set[int]) -> None:
        """Renew the identities of an earlier process at once: the CA or a port may have changed."""
        # Check the link first, so that an idle worker needn't import `PrivateFolders`.
        if presence.is_symlink(private_link(self._folder, _KIND)):
            for fence in self._open_folders().fences() & fences:
                self._schedule(fence, 0.0)

    def _open_folders(self) -> PrivateFolders:
        self._folders = self._folders or PrivateFolders(self._folder, _KIND, self._data_dir)
        return self._folders

    def _renewals_and_servers(self) -> tuple[int, bytes]:
        """Return how often the worker has renewed its certificate, and the servers file's content.

        When either changes, the replicas' files must be rewritten.
        """
        current = self._session.state()["server"]
        servers = dict.fromkeys([*([current] if current else []), *self._session.servers])
        return self._session.renewals, json.dumps({"servers": list(servers)}).encode()

    def _schedule(self, fence: int, due: float) -> None:
        self._due[fence] = due
        if self._task is None or self._task.done():
            work = self._keep_renewed(*self._renewals_and_servers())
            self._task = spawn(work, "zlayer-replica-identities")

    async def _keep_renewed(self, renewals: int, servers: bytes) -> None:
        while self._due and self._session.state()["state"] != "stopped":
            new_renewals, new_servers = self._renewals_and_servers()
            if new_renewals != renewals:
                # A CA rotation makes the worker renew at each stage, and its replicas follow.
                self._due = dict.fromkeys(self._due, 0.0)
            elif new_servers != servers:
                for fence in [*self._due]:
                    with contextlib.suppress(OSError):  # The next renewal reports it.
                        await self._replace(fence, SERVERS_FILE, new_servers)
            renewals, servers = new_renewals, new_servers
            due = [fence for fence, due_at in self._due.items() if due_at <= time.time()]
            await asyncio.gather(*(self._renew(fence, servers) for fence in due))
            await asyncio.sleep(_CHECK_SECS)

    async def _renew(self, fence: int, servers: bytes) -> None:
        try:
            await self._replace(fence, SERVERS_FILE, servers)
            identity, due = await self._fetch(fence)
            await self._replace(fence, IDENTITY_FILE, identity)
            self._failing.discard(fence)
        except Exception as error:
            due = time.time() + _RETRY_SECS
            if fence in self._due and fence not in self._failing:
                self._failing.add(fence)
                _log.warning("can't renew a replica's identity", fence=fence, why=text_of(error))
        if fence in self._due:
            self._due[fence] = due

    async def _replace(self, fence: int, name: str, content: bytes) -> None:
        bulkhead = Bulkhead(str(fence), claims=[f"identity {fence}"])
        replace = self._open_folders().replace
        if name == SERVERS_FILE and os.access(Places(self._folder).namespace(fence), os.F_OK):
            content = _servers_for_private_network(content)
        await bulkhead.call("renewing an identity", replace, fence, name, content, secs=_WRITE_SECS)

    async def _fetch(self, fence: int) -> tuple[bytes, float]:
        """Return a new identity, and the time of its renewal."""
        async with self._requests:
            with contextlib.closing(self._session.client()) as client:
                identity = await client.replica_material(fence, "identity")
        return identity, time.time() + json.loads(identity)["renew_after_secs"]


def _servers_for_private_network(servers: bytes) -> bytes:
    """Rewrite the servers file for a replica whose loopback is not its node's."""
    listed = [
        f"{NODE_NAME}:{local[1]}" if (local := on_loopback(server)) else server
        for server in json.loads(servers)["servers"]
    ]
    return json.dumps({"servers": listed}).encode()
