"""The secrets that a cluster keeps for its services."""

import builtins
from collections.abc import Mapping, Sequence
from dataclasses import dataclass
from datetime import UTC, datetime

from zlayer_native._public import public
from zlayer_native.client.admin.secrets import awaited_version, users_of
from zlayer_native.client.connection.cluster_backend import ClusterBackend
from zlayer_native.client.connection.services import wait_for_version
from zlayer_native.client.following.read_backend import find_service
from zlayer_native.errors import RolloutFailed
from zlayer_native.model.scalars.arguments import Duration, optional_seconds, wrong_type
from zlayer_native.system.process_bound import ProcessBound
lazy from zlayer_native.client.generated.documents import SecretsStored, SecretStored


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
        restarted: names of the services that now replace their replicas, and of the jobs whose next
            run gets the value.
        outdated: names of those that keep the old value until they are applied again, because their
            project's settings have changed.
    """

    name: str
    version: int
    changed: bool
    restarted: tuple[str, ...]
    outdated: tuple[str, ...] = ()


def _bytes_of(value: bytes | str) -> bytes:
    if not isinstance(value, str | bytes | bytearray | memoryview):
        raise TypeError(f"value: expected bytes or str, got {type(value).__name__}")
    return value.encode(errors="surrogateescape") if isinstance(value, str) else bytes(value)


async def _wait(
    backend: ClusterBackend,
    names: Sequence[str],
    done: SecretStored | SecretsStored,
    timeout: float | None,
) -> None:
    """Wait for all services that use the secrets, even if unchanged: the call may be a retry."""
    for user in users_of(await backend.secrets(), names)[0]:
        if service := await find_service(backend, user):
            version = awaited_version(service, done["restarted"])
            await wait_for_version(backend, user, version, timeout, "put")
    if outdated := done.get("outdated"):
        message = f"the old value is kept by {', '.join(outdated)}: apply their files again"
        raise RolloutFailed(message, phase="done")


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

    async def put(
        self, name: str, value: bytes | str, *, wait: bool = False, timeout: Duration | None = None
    ) -> SecretChange:
        """Create or change a secret. If the value changes, services that use it are restarted.

        Args:
            name: name of the secret.
            value: 1 byte to 64 KiB; text is stored as UTF-8.
            wait: return only when all replicas of the services that use it have this value.
            timeout: how long to wait for each service; None waits indefinitely.

        Raises:
            InvalidRequest: the name or the value can't be used.
            LimitReached: there are too many secrets.
            RolloutFailed: with `wait`, a replica does not start with the value, which is stored.
            RolloutTimeout: with `wait`, the timeout expired.
        """
        timeout = optional_seconds(timeout, "timeout")
        content = _bytes_of(value)
        backend, (local_name,) = self._backend.locate(name)
        done = await backend.put_secret(local_name, content)
        restarted, outdated = tuple(done["restarted"]), tuple(done.get("outdated", ()))
        if wait:
            await _wait(backend, [local_name], done, timeout)
        return SecretChange(name, done["version"], done["changed"], restarted, outdated)

    async def put_many(
        self,
        values: Mapping[str, bytes | str],
        *,
        wait: bool = False,
        timeout: Duration | None = None,
    ) -> tuple[SecretChange, ...]:
        """Create or change several secrets of one project in one step, or none of them.

        No replica gets some of the new values without the others. `wait`, `timeout` and the errors
        are those of `put`.

        Args:
            values: by name; at most 64, and 256 KiB in all.
            wait: return only when all replicas of the services that use them have these values.
            timeout: how long to wait for each service.

        Returns:
            A result for each secret, in the order of `values`. Each has the same `restarted` and
            `outdated`, which are those of the whole step.
        """
        timeout = optional_seconds(timeout, "timeout")
        if not isinstance(values, Mapping):
            raise wrong_type("values", "a mapping by name", type(values))  # Never quote a secret.
        contents = [*map(_bytes_of, values.values())]
        backend, local_names = self._backend.locate(*values)
        done = await backend.put_secrets(dict(zip(local_names, contents, strict=True)))
        restarted, outdated = tuple(done["restarted"]), tuple(done["outdated"])
        if wait:
            await _wait(backend, local_names, done, timeout)
        stored = {
            secret["name"]: (secret["version"], secret["changed"]) for secret in done["secrets"]
        }
        return tuple(
            SecretChange(name, *stored[local], restarted, outdated)
            for name, local in zip(values, local_names, strict=True)
        )

    async def remove(self, name: str) -> None:
        """Remove a secret.

        Raises:
            SecretNotFound: there is no such secret.
            SecretInUse: a service uses it.
        """
        backend, (local_name,) = self._backend.locate(name)
        await backend.put_secret(local_name, None)

    async def list(self, *, all_projects: bool = False) -> builtins.list[Secret]:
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
