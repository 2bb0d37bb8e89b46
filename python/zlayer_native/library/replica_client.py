"""The connection of a `Client` inside a replica, whose worker supplies and renews its identity."""

import asyncio
import contextlib
import json
import os
import re
from collections.abc import Awaitable, Callable, Iterator
from pathlib import Path
from typing import Any, NamedTuple, cast

from zlayer_native._bridge.client import Client
from zlayer_native.errors import ConfigError, IdentityError, NotGranted, WorkerRemoved, ZLayerError
from zlayer_native.model.replica_identity import IDENTITY_FILE, SERVERS_FILE, VARIABLE
lazy from zlayer_native.model.coordination import LockLease
lazy from zlayer_native.model.generated.coordination import LockRequest

#: Seconds between polls of the identity files; far less than a call waits for a connection.
_FOLLOW_SECS = 1.0


class ReplicaIdentity(NamedTuple):
    """The content of a replica's identity folder."""

    cluster_id: str
    node_id: int
    fence: int
    #: Certificate, key and CA.
    pems: tuple[str, str, str]
    servers: list[str]

    def __repr__(self) -> str:
        return f"ReplicaIdentity(fence={self.fence})"


def identity_folder() -> Path:
    """Return the identity folder of the replica that this process belongs to.

    Raises:
        ConfigError: this process is not a replica with an identity.
    """
    if folder := os.environ.get(VARIABLE):
        return Path(folder)
    raise ConfigError(
        f"a Client needs `servers`, because {VARIABLE} is not set: to use Client() without"
        " arguments in a replica, add `allow` to its service"
    )


def read_identity(folder: Path) -> ReplicaIdentity:
    """Read a replica's identity folder.

    Raises:
        IdentityError: it is gone, belongs to another user, or is damaged.
    """
    try:
        document = json.loads((folder / IDENTITY_FILE).read_bytes())
        servers = json.loads((folder / SERVERS_FILE).read_bytes())["servers"]
        pems = (document["certificate_pem"], document["key_pem"], document["ca_pem"])
        return ReplicaIdentity(
            document["cluster_id"], document["node_id"], document["fence"], pems, servers
        )
    except (OSError, ValueError, KeyError, TypeError) as error:
        raise IdentityError(
            f"{folder}: can't read the replica's identity ({error}): only the replica's user can"
            " read it, and only while the replica runs"
        ) from None


class ReplicaClient(Client):
    """A client whose permission errors point to the service file."""

    @classmethod
    def of(cls, identity: ReplicaIdentity) -> ReplicaClient:
        """Start a client with this identity."""
        certificate, key, ca = identity.pems
        started = cls.start(
            {
                "cluster_id": identity.cluster_id,
                "servers": identity.servers,
                "node_id": identity.node_id,
                "certificate_pem": certificate,
                "key_pem": key,
                "ca_pem": ca,
            }
        )
        return cast("ReplicaClient", started)

    async def follow(self, folder: Path, current: ReplicaIdentity) -> None:
        """Apply the identities and server lists that the worker writes, until cancelled."""
        while True:
            await asyncio.sleep(_FOLLOW_SECS)
            # The folder is removed with the replica; calls then get the cluster's refusal.
            with contextlib.suppress(ZLayerError):
                latest = read_identity(folder)
                if latest.servers != current.servers:
                    self.set_servers(latest.servers)
                if latest.pems != current.pems:
                    self.set_identity(*latest.pems)
                current = latest

    async def _call(self, send: Callable[[int], None]) -> Any:
        with _replica_errors():
            return await super()._call(send)

    async def _await_write[T](self, writing: Awaitable[T]) -> T:
        with _replica_errors():
            return await super()._await_write(writing)

    async def acquire_lock(self, wanted: LockRequest) -> LockLease:
        """Acquire a lock; see `Coordination.acquire_lock`."""
        with _replica_errors():
            return await super().acquire_lock(wanted)


@contextlib.contextmanager
def _replica_errors() -> Iterator[None]:
    try:
        yield
    except WorkerRemoved:
        raise WorkerRemoved("this replica has ended, so its identity is no longer valid") from None
    except NotGranted as error:
        if (match := re.search(r"grant (\S+): ", str(error))) is None:
            raise
        raise NotGranted(
            f"this replica lacks the grant {match[1]}: add it to `allow` in the service file",
            code=error.code,
        ) from None
