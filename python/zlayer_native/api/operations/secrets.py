"""Operations on secrets."""

from collections.abc import Mapping
from dataclasses import dataclass
from typing import NotRequired, TypedDict, cast

from zlayer_native._bridge.documents import parse
from zlayer_native._bridge.server import Server
from zlayer_native.client.admin.secrets import check_amount
from zlayer_native.errors import InvalidRequest
from zlayer_native.identity.secret_key import SecretKey
from zlayer_native.model.generated.commands import Command, SecretsWritten, SecretWritten
from zlayer_native.model.limits import SECRET_BYTES_MAX
from zlayer_native.model.scalars import labels
from zlayer_native.model.scalars.projects import local_name, qualify


class SecretSummary(TypedDict):
    """A secret, without its value."""

    name: str
    #: Version of the secret: the number of values it has had.
    version: int
    updated_ms: int
    updated_by: str
    #: Names of the services that use it.
    services: list[str]
    #: The jobs among `services`; left out if there are none.
    jobs: NotRequired[list[str]]
    #: False if it was restored from a backup without the original cluster's keys; set it again.
    is_readable: bool
    #: True if it belongs to a job of `updated_by`, and is removed with it; otherwise left out.
    for_job: NotRequired[bool]


class SecretStored(TypedDict):
    """The result of writing a secret."""

    name: str
    #: Version of the secret: the number of values it has had.
    version: int
    #: False if the secret already had this value.
    changed: bool
    #: Names of the services and jobs that got a new version; services now replace their replicas.
    restarted: list[str]
    #: Names of the services and jobs that keep the old value until they are applied again, because
    #: their project's settings have changed; left out if there are none.
    outdated: NotRequired[list[str]]


class SecretVersion(TypedDict):
    """One of several secrets that were written."""

    name: str
    #: Version of the secret: the number of values it has had.
    version: int
    #: False if the secret already had this value.
    changed: bool


class SecretsStored(TypedDict):
    """The result of writing several secrets in one step."""

    #: Sorted by name.
    secrets: list[SecretVersion]
    #: Names of the services and jobs that got a new version, which has all the new values.
    restarted: list[str]
    #: Names of the services and jobs that keep the old values until they are applied again, because
    #: their project's settings have changed.
    outdated: list[str]


@dataclass(frozen=True)
class SecretOperations:
    """Changes secrets of the core's project on behalf of `actor`."""

    core: Server
    key: SecretKey
    actor: str

    async def put(self, name: str, value: bytes, *, for_job: bool = False) -> SecretStored:
        """Encrypt and store a value; `for_job` is described at `NewSecret`."""
        _check_name(name)
        _check_size("value", value)
        qualified = qualify(self.core.project, name)
        sealed = self.key.seal(qualified, value)
        if for_job:
            sealed["for_job"] = True
        command: Command = {"type": "put_secret", "name": qualified, "value": sealed}
        outcome = cast("SecretWritten", await self._propose(command))
        stored: SecretStored = {
            "name": name,
            "version": outcome["version"],
            "changed": outcome["changed"],
            "restarted": [*map(local_name, outcome["restarted"])],
        }
        if outdated := outcome.get("outdated"):
            stored["outdated"] = [*map(local_name, outdated)]
        return stored

    async def put_once(self, value: bytes) -> SecretStored:
        """Store a secret for the actor's jobs under a name derived from its value, to reuse it."""
        name = self.key.name_for(self.core.project, self.actor, value)
        return await self.put(name, value, for_job=True)

    async def put_many(self, values: Mapping[str, bytes]) -> SecretsStored:
        """Encrypt and store all of these values, or none."""
        check_amount(values)
        sealed = {}
        for name, value in values.items():
            _check_name(name)
            _check_size(f"values.{name}", value)
            qualified = qualify(self.core.project, name)
            sealed[qualified] = self.key.seal(qualified, value)
        outcome = cast(
            "SecretsWritten", await self._propose({"type": "put_secrets", "values": sealed})
        )
        return {
            "secrets": [
                {
                    "name": local_name(name),
                    "version": version,
                    "changed": name in outcome["changed"],
                }
                for name, version in sorted(outcome["versions"].items())
            ],
            "restarted": [*map(local_name, outcome["restarted"])],
            "outdated": [*map(local_name, outcome["outdated"])],
        }

    async def remove(self, name: str) -> None:
        """Remove a secret that no service uses."""
        _check_name(name)
        await self._propose({"type": "remove_secret", "name": qualify(self.core.project, name)})

    async def summaries(self, *, all_projects: bool = False) -> list[SecretSummary]:
        """Return the project's secrets by name, or all in the core's scope."""
        core = self.core if all_projects else self.core.within(self.core.project)
        await self.core.read_barrier()
        summaries = []
        for item in parse(core.secrets())["items"]:
            summary: SecretSummary = {
                "name": item["name"],
                "version": item["version"],
                "updated_ms": item["updated_ms"],
                "updated_by": item["updated_by"],
                "services": item["services"],
                "is_readable": item["key_id"] == self.key.key_id,
            }
            if jobs := item.get("jobs"):
                summary["jobs"] = jobs
            if item.get("for_job"):
                summary["for_job"] = True
            summaries.append(summary)
        return summaries

    async def _propose(self, command: Command) -> object:
        return await self.core.propose({"type": "by", "actor": self.actor, "command": command})


def _check_size(field: str, value: bytes) -> None:
    if not 1 <= len(value) <= SECRET_BYTES_MAX:
        reason = f"{field}: a secret has 1 to {SECRET_BYTES_MAX} bytes, got {len(value)}"
        raise InvalidRequest(reason, code="invalid")


def _check_name(name: str) -> None:
    # The error does not quote the name, because the user may have passed the value by mistake.
    if not labels.is_name(name):
        raise InvalidRequest(f"name: expected {labels.NAME_EXPECTED}", code="invalid")
