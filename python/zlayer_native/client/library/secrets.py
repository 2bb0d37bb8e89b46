"""The secrets that a cluster keeps for its services."""

from __future__ import annotations

from dataclasses import dataclass
from datetime import UTC, datetime

from zlayer_native._public import public
from zlayer_native.client.library.backend import ClusterBackend
from zlayer_native.system.process_bound import ProcessBound


@public
@dataclass(frozen=True, slots=True)
class Secret:
    """A secret, without its value.

    Attributes:
        name: name by which services refer to it.
        version: number of values that it has had.
        updated: time of the last change.
        updated_by: who made the last change.
        services: names of the services that use it.
        is_readable: False if restored from a backup without that cluster's keys; `put` it again.
    """

    name: str
    version: int
    updated: datetime
    updated_by: str
    services: tuple[str, ...]
    is_readable: bool


@public
@dataclass(frozen=True, slots=True)
class SecretChange:
    """The result of putting a secret.

    Attributes:
        name: name of the secret.
        version: number of values that it has had.
        changed: False if it had this value already.
        restarted: names of the services and jobs that got a new version; services now replace
            their replicas.
        outdated: names of those that keep the old value until they are applied again, because their
            project's settings have changed.
    """

    name: str
    version: int
    changed: bool
    restarted: tuple[str, ...]
    outdated: tuple[str, ...] = ()


@public
class ClusterSecrets(ProcessBound):
    """The secrets of a cluster's services. A value can't be read back: only replicas get it.

    Every method raises `NoLeader` while there is no leader. A change raises `OutcomeUnknown` when
    it may have been made.
    """

    def __init__(self, core: ClusterBackend) -> None:
        self._backend = core

    def _describe(self) -> str:
        return self._backend.state

    async def put(self, name: str, value: bytes | str) -> SecretChange:
        """Create or change a secret. If the value changes, services that use it are redeployed.

        Args:
            name: name of the secret.
            value: 1 byte to 64 KiB; text is stored as UTF-8.

        Raises:
            InvalidRequest: the name or the value can't be used.
            LimitReached: there are too many secrets.
        """
        if not isinstance(value, str | bytes | bytearray | memoryview):
            raise TypeError(f"value: expected bytes or str, got {type(value).__name__}")
        content = value.encode(errors="surrogateescape") if isinstance(value, str) else bytes(value)
        backend, (own,) = self._backend.locate(name)
        done = await backend.put_secret(own, content)
        restarted, outdated = tuple(done["restarted"]), tuple(done.get("outdated", ()))
        return SecretChange(name, done["version"], done["changed"], restarted, outdated)

    async def remove(self, name: str) -> None:
        """Remove a secret.

        Raises:
            SecretNotFound: there is no such secret.
            SecretInUse: a service uses it.
        """
        backend, (own,) = self._backend.locate(name)
        await backend.put_secret(own, None)

    async def list(self, *, all_projects: bool = False) -> list[Secret]:
        """Return the project's secrets, sorted by name.

        Args:
            all_projects: those of all projects that the caller may see. Outside `default`, their
                names are then `PROJECT..NAME`.
        """
        return [
            Secret(
                name=item["name"],
                version=item["version"],
                updated=datetime.fromtimestamp(item["updated_ms"] / 1000, UTC),
                updated_by=item["updated_by"],
                services=tuple(item["services"]),
                is_readable=item["is_readable"],
            )
            for item in await self._backend.secrets(all_projects=all_projects)
        ]
