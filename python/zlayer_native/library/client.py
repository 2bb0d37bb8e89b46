"""`Client`: locks, elections, values and nodes for a program that is not a cluster node."""

import asyncio
import contextlib
import time
from collections.abc import AsyncIterator, Sequence
from dataclasses import dataclass
from pathlib import Path
from typing import Any, NoReturn, Self

from zlayer_native._bridge.client import Client as Core
from zlayer_native._public import public
from zlayer_native.enrollment import profile as machine
from zlayer_native.enrollment.enroller import Enroller
from zlayer_native.enrollment.instance_lock import InstanceLock
from zlayer_native.enrollment.registrar import SubprocessRegistrar
from zlayer_native.enrollment.renewal import CertificateRenewer, Timing
from zlayer_native.enrollment.server_list import ServerList
from zlayer_native.enrollment.settings import enrollment_settings
from zlayer_native.errors import ConfigError, FolderInUse, ForkedProcess, IdentityError, ZLayerError
from zlayer_native.identity.store import Identity, IdentityStore
from zlayer_native.library.access import ClusterAccess
from zlayer_native.library.client_identities import ClientIdentities
from zlayer_native.library.locks.hold import running_loop
from zlayer_native.library.replica_client import ReplicaClient, identity_folder, read_identity
from zlayer_native.library.values.lifetime import LockLifetime
from zlayer_native.model.scalars.arguments import Duration, optional_seconds, request_timeout
from zlayer_native.system.forks import close_if_dormant, reopen_after_fork
from zlayer_native.system.log import get_logger
from zlayer_native.system.supervision import spawn

#: Seconds between attempts to lock the identity folder.
_LOCK_RETRY_SECS = 0.05
#: Seconds between polls of the identity folder. Short, so that during a CA rotation all processes
#: switch soon after the first one has renewed.
_IDENTITY_POLL_SECS = 5.0
#: Time limit of one renewal call, in seconds. Later retries are scheduled separately.
_RENEW_SECS = 60.0

_log = get_logger("zlayer_native.worker.client")


@dataclass
class _Enrolment:
    """A client's latest identity, with its folder and what renews it."""

    folder: Path
    enroller: Enroller
    identity: Identity


@public
class Client(ClusterAccess):
    """A client of the cluster, used as an asynchronous context manager.

    ```python
    async with zl.Client(servers=["10.0.0.1:3670"], token_file="/etc/zlayer/token") as client:
        async with client.lock("reports/daily", wait=5) as lock:
            await client.values.put("reports/last", str(lock.fence))
    ```

    The first start with a token of `zlayerd token create --role client` enrols an identity, which
    belongs to that token. Later starts use the identity, even if the token has expired or its file
    is gone. Any number of processes can use one identity; each opens a connection of its own. A
    client is not a node: it sends no heartbeats and gets no work. `zlayer_native.blocking.Client`
    is for code without asyncio.

    After a fork, the client reconnects at its first use in the child.

    In a replica of a service with `allow`, `zl.Client()` needs no arguments: it uses the replica's
    own identity.

    Args:
        servers: server addresses, as `host:port`; None to use the replica's identity.
        token_file: file with the join token; `-` is standard input.
        token: the join token itself, instead of a file.
        name: name of the client; this host's name unless set.
        identity_dir: where the identities of all tokens are kept; `<data_dir>/client/identity`
            unless set.
        data_dir: `/var/lib/zlayerd` for root, `~/.local/share/zlayerd` for everybody else.
        enrol_timeout: how long to keep trying to enrol, or to renew an expired certificate, while
            servers can't be reached; None retries indefinitely.
        timeout: limit of each request. By default, a request is retried for 10 s, and a write that
            was sent waits up to 20 s for its response.

    Raises:
        ConfigError: an address or the name can't be used; or two tokens were given.
    """

    def __init__(
        self,
        *,
        servers: Sequence[str] | None = None,
        token_file: Path | str | None = None,
        token: str | None = None,
        name: str | None = None,
        identity_dir: Path | str | None = None,
        data_dir: Path | str | None = None,
        enrol_timeout: Duration | None = 60.0,
        timeout: Duration | None = None,
    ) -> None:
        self._timeout = None if timeout is None else request_timeout(timeout)
        self._owned_core: Core | None = None
        self._tasks: list[asyncio.Task[None]] = []
        self._replica_folder: Path | None = None
        if servers is None:
            if any(
                argument is not None
                for argument in (token_file, token, name, identity_dir, data_dir)
            ):
                raise ConfigError("a Client with a token, a name or a folder also needs `servers`")
            self._replica_folder = identity_folder()
            return
        self._settings = enrollment_settings(
            "client",
            servers=servers,
            token_file=token_file,
            token=token,
            name=name,
            identity_dir=identity_dir,
            data_dir=data_dir,
            enrol_secs=optional_seconds(enrol_timeout, "enrol_timeout"),
        )

    def __getattr__(self, name: str) -> NoReturn:
        if name in ("_core", "values", "node_id"):
            raise ZLayerError(
                "the client was not started: use `async with`, or `await client.start()`"
            )
        raise AttributeError(f"{type(self).__name__!r} object has no attribute {name!r}")

    def _describe(self) -> str:
        return super()._describe() if "node_id" in vars(self) else "not started"

    async def start(self) -> None:
        """Enrol if needed; the connection is opened by the first request.

        Raises:
            ZLayerError: it is already running.
            ConfigError: no token was given, and the folder does not hold exactly one identity.
            IdentityError: the identity folder or the token file can't be used.
            TokenInvalid: the token is malformed, or is not for clients.
            EnrollmentError: the cluster did not admit this client, or not in time.
        """
        if self._owned_core is not None:
            raise ZLayerError("the client is already running")
        if self._replica_folder is None:
            self._enrolment = _Enrolment(*await self._ensure_identity())
        unconnected = vars(self).copy()
        self._connect()
        reopen_after_fork(self, lambda: _reconnected(unconnected))

    def _connect(self) -> None:
        if self._replica_folder is None:
            self._connect_enrolled(self._enrolment)
            return
        identity = read_identity(self._replica_folder)
        core = self._owned_core = ReplicaClient.of(identity)
        self._call_through(core, identity.node_id, identity.fence)
        self._tasks = [spawn(core.follow(self._replica_folder, identity), "zlayer-client-identity")]

    def _call_through(self, core: Core, node_id: int, replica_fence: int | None = None) -> None:
        if self._timeout is not None:
            core = core.with_timeout(self._timeout)
        self._lifetime = LockLifetime(core, node_id, replica_fence)
        super().__init__(core, node_id, self._lifetime)

    async def _ensure_identity(self) -> tuple[Path, Enroller, Identity]:
        """Return the identity of this client's token, with its folder and its enroller."""
        settings = self._settings
        root, secs = settings.identity_dir, settings.enrol_secs
        registrar = SubprocessRegistrar(settings.servers, root, role="client")
        async with contextlib.AsyncExitStack() as locks:
            await locks.enter_async_context(_exclusive_access(root, secs))
            identities = ClientIdentities(root, lambda stored: registrar.token_id(stored, secs))
            chosen = await identities.choose(settings.token)
            if chosen.folder != root:
                await locks.aclose()
                await locks.enter_async_context(_exclusive_access(chosen.folder, secs))
            enroller = Enroller(
                IdentityStore(chosen.folder),
                SubprocessRegistrar(settings.servers, chosen.folder, role="client"),
                chosen.token,
                machine.describe(settings.name, {}, settings.data_dir),
                secs=secs,
            )
            identity = (await enroller.ensure_member(Timing().now())).identity
            enroller.note_name(identity)
        return chosen.folder, enroller, identity

    def _connect_enrolled(self, enrolment: _Enrolment) -> None:
        settings = self._settings
        folder, enroller, identity = enrolment.folder, enrolment.enroller, enrolment.identity
        server_list = ServerList(folder)
        core = self._owned_core = Core.start(
            {
                "cluster_id": identity.cluster_id,
                "servers": list(settings.servers),
                "learned": server_list.read(),
                "node_id": identity.node_id,
                "certificate_pem": identity.cert_pem,
                "key_pem": identity.key_pem,
                "ca_pem": identity.ca_pem,
            }
        )
        self._call_through(core, identity.node_id)

        async def renew() -> Identity:
            async with _exclusive_access(folder, None):
                # Another process with this identity may have renewed it.
                stored = IdentityStore(folder).load()
                if stored is not None and stored.not_after > enrolment.identity.not_after:
                    return stored
                return await enroller.renew(_RENEW_SECS)

        def use_identity(new: Identity) -> None:
            enrolment.identity = new
            core.set_identity(new.cert_pem, new.key_pem, new.ca_pem)

        async def reload_renewed_identity() -> None:
            """Pick up a certificate that another process with this identity has renewed."""
            while True:
                await asyncio.sleep(_IDENTITY_POLL_SECS)
                with contextlib.suppress(IdentityError):  # `renew` reports such errors.
                    # Not `load`, which would rename the files that a renewal is about to rename.
                    stored = await asyncio.to_thread(IdentityStore(folder).peek)
                    if stored is not None and stored.not_after > enrolment.identity.not_after:
                        use_identity(stored)

        renewer = CertificateRenewer(renew, use_identity, Timing())
        self._tasks = [
            spawn(reload_renewed_identity(), "zlayer-client-identity"),
            spawn(_keep_renewing(renewer, identity), "zlayer-client-renewal"),
            spawn(_renew_when_asked(core, renewer), "zlayer-client-rotation"),
            spawn(_save_server_lists(core, server_list), "zlayer-client-servers"),
        ]

    async def close(self) -> None:
        """Release everything that the client holds or waits for, and close it.

        Locks and terms that are still held are lost, and bound values are deleted. If no server
        answers, this returns within 2 s, and they expire after their TTL. In a forked child, this
        does not affect the parent.
        """
        if close_if_dormant(self):
            return
        core, self._owned_core = self._owned_core, None
        tasks, self._tasks = self._tasks, []
        if core is not None and core.is_inherited:
            return
        # Empty once the event loop has ended.
        running = [task for task in tasks if not task.done()]
        for task in running:
            task.cancel()
        if core is not None:
            self._lifetime.close()
            with contextlib.closing(core):
                await core.close_locks()
        if running:
            await asyncio.gather(*running, return_exceptions=True)

    async def __aenter__(self) -> Self:
        await self.start()
        return self

    async def __aexit__(self, *_: object) -> None:
        await self.close()


def _reconnected(state: dict[str, Any]) -> Client:
    """Return a client for a forked child, from the state of the parent's before it connected."""
    if running_loop() is None:
        raise ForkedProcess("this client reconnects after a fork: use it in a running event loop")
    client = Client.__new__(Client)
    vars(client).update(state)
    client._connect()
    return client


async def _keep_renewing(renewer: CertificateRenewer, identity: Identity) -> None:
    try:
        await renewer.run(identity)
    except ZLayerError as error:
        _log.error("this client's certificate can't be renewed any more", why=str(error))


async def _renew_when_asked(core: Core, renewer: CertificateRenewer) -> None:
    """Renew early whenever the cluster requests it for a CA rotation."""
    while True:
        renewer.hurry(await core.next_renewal())


async def _save_server_lists(core: Core, server_list: ServerList) -> None:
    """Save the server list that the cluster sends, for the next start."""
    known = server_list.read()
    while True:
        known = await core.next_servers(known)
        await asyncio.to_thread(server_list.save, known)


@contextlib.asynccontextmanager
async def _exclusive_access(folder: Path, secs: float | None) -> AsyncIterator[None]:
    """Lock the folder, so that no other process enrols or renews with it meanwhile.

    Raises:
        FolderInUse: another process held the lock for `secs` seconds, or runs a worker with this
            folder. With `secs` None, the wait has no limit.
    """
    deadline = None if secs is None else time.monotonic() + secs
    while True:
        try:
            lock = InstanceLock(folder)
        except FolderInUse:
            if deadline is not None and time.monotonic() >= deadline:
                raise
            await asyncio.sleep(_LOCK_RETRY_SECS)
        else:
            break
    try:
        yield
    finally:
        lock.release()
