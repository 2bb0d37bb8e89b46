"""Handlers of `/api/v1/secrets`. No response contains a secret's value."""

import base64
from typing import TypedDict

from starlette.requests import Request

from zlayer_native.api.handlers import Handlers
from zlayer_native.api.messages import parsing
from zlayer_native.api.messages.answers import Json
from zlayer_native.api.messages.problem import Problem
from zlayer_native.api.operations.secrets import (
    SecretOperations,
    SecretsStored,
    SecretStored,
    SecretSummary,
)
from zlayer_native.api.security import access, actor


class NewSecret(parsing.Body):
    """A secret's value."""

    #: The value in Base64; 1 byte to 64 KiB before encoding.
    value: str
    #: Only the caller's own jobs can use the secret, and it can't be changed. It is removed with
    #: the last of them, or if none has used it within an hour.
    for_job: bool = False
    #: With `for_job`: store equal values of the caller only once. The server then chooses the name,
    #: and returns it. Not in mode `static`.
    deduplicate: bool = False


class NewSecrets(parsing.Body):
    """The values of several secrets."""

    #: Each value in Base64, by the name of its secret: at most 64, and 256 KiB before encoding.
    values: dict[str, str]


class SecretsAnswer(TypedDict):
    """All secrets, sorted by name."""

    items: list[SecretSummary]


class SecretRemoved(TypedDict):
    """The secret that was removed."""

    name: str
    removed: bool


class Secrets(Handlers):
    """Handlers that put, list and remove the secrets of services."""

    async def index(self, request: Request, query: parsing.AcrossProjects) -> Json[SecretsAnswer]:
        """List the secrets, with the services that use them."""
        is_all = access.lists_all(request, query)
        return Json({"items": await self._operations(request).summaries(all_projects=is_all)})

    async def put(self, request: Request, body: NewSecret) -> Json[SecretStored]:
        """Create or update a secret. Services that use a different value get a new version."""
        try:
            value = base64.b64decode(body.value, validate=True)
        except ValueError:
            raise parsing.invalid_field("value", "expected base64") from None
        if body.deduplicate:
            # In mode `static`, one node could delete the secret with its job while another node
            # gives it to the next job.
            if self._options.mode == "static" or not body.for_job:
                raise parsing.invalid_field(
                    "deduplicate", "only with for_job, and not in mode static"
                )
            return Json(await self._operations(request).put_once(value))
        name = request.path_params["name"]
        return Json(await self._operations(request).put(name, value, for_job=body.for_job))

    async def put_many(self, request: Request, body: NewSecrets) -> Json[SecretsStored]:
        """Create or update several secrets atomically. Each affected workload gets one version."""
        try:
            values = {
                key: base64.b64decode(text, validate=True) for key, text in body.values.items()
            }
        except ValueError:
            raise parsing.invalid_field("values", "expected base64") from None
        return Json(await self._operations(request).put_many(values))

    async def remove(self, request: Request) -> Json[SecretRemoved]:
        """Delete a secret. Fails with `secret_in_use` while a service uses it."""
        name = request.path_params["name"]
        await self._operations(request).remove(name)
        return Json({"name": name, "removed": True})

    def _operations(self, request: Request) -> SecretOperations:
        if self._options.secret_key is None:
            reason = "secrets are unavailable: this API was started without the cluster's keys"
            raise Problem(409, "refused", reason)
        return SecretOperations(access.core(request), self._options.secret_key, actor.name(request))
