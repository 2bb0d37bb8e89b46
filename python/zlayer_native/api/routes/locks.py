"""Handlers of `/api/v1/locks`: locks for programs that use plain HTTP.

The caller renews the lock itself, and counts the TTL from when it sent its last request.
"""

from typing import Annotated, Literal, TypedDict

from pydantic import Field
from starlette.requests import Request

from zlayer_native._bridge.documents import parse
from zlayer_native._bridge.server import Server
from zlayer_native.api.messages import fields, parsing
from zlayer_native.api.messages.answers import Json
from zlayer_native.api.messages.consistency import Consistency, wait_until_fresh
from zlayer_native.api.security import access
from zlayer_native.api.security.needed_grants import grant_for_lock
from zlayer_native.model.generated.commands import AcquireLock
from zlayer_native.model.generated.coordination import HeldLock
from zlayer_native.model.generated.views import LocksPage
from zlayer_native.model.limits import KEY_BYTES_MAX

_TTL_MS_MIN, _TTL_MS_MAX = 1000, 3_600_000
_WAIT_MS_MAX = 10_000


class WantedLock(parsing.Body):
    """A request to acquire a lock."""

    #: Random id of this acquisition; a retry with the same id gets the same response.
    holder: Annotated[str, Field(pattern="^[0-9a-f]{32}$"), fields.Expected("32 hex digits")]
    #: Human-readable name of the owner.
    owner: Annotated[str, Field(max_length=128)] = ""
    #: Milliseconds without a renewal after which the lock is released.
    ttl_ms: Annotated[int, fields.Whole(_TTL_MS_MIN, _TTL_MS_MAX)] = 30_000
    #: Join the queue if the lock is held. A place in the queue must be renewed like a held lock.
    queue: fields.Switch = False


class Renewal(parsing.Body):
    """The lease to renew."""

    #: Fencing token with which the lock is held, or will be held.
    fence: Annotated[int, fields.Whole(1, fields.ID_MAX)]
    #: For a queued caller, milliseconds to wait for the lock; keep this well below the TTL.
    wait_ms: Annotated[int, fields.Whole(0, _WAIT_MS_MAX)] = 0


class FenceParameters(parsing.Parameters):
    """Query parameters that identify the lock claim to release."""

    #: Fencing token with which the lock is held, or will be held.
    fence: Annotated[int, fields.Whole(1, fields.ID_MAX)]


class LockClaim(TypedDict):
    """The state of the caller's claim on a lock."""

    name: str
    #: Fencing token, which increases with each holder; 0 if `claim` is `gone`.
    fence: int
    claim: Literal["held", "waiting", "gone"]


class Locks:
    """Handlers of locks."""

    def __init__(self, core: Server) -> None:
        self._core = core

    async def index(self, request: Request, query: Consistency) -> Json[LocksPage]:
        """List all held locks and their waiters."""
        headers = await wait_until_fresh(query, self._core)
        if access.token(request).project is None:
            return Json(self._core.locks(), headers)
        page = parse(self._core.locks())
        visible = [
            lock
            for lock in page["items"]
            if access.is_within(request, grant_for_lock(lock["name"]))
        ]
        return Json({**page, "items": visible}, headers)

    async def acquire(self, request: Request, body: WantedLock) -> Json[LockClaim]:
        """Acquire a lock or join its queue, which is first come, first served."""
        name = request.path_params["lock"]
        command: AcquireLock = {
            "type": "acquire_lock",
            "name": name,
            "holder": body.holder,
            "owner": body.owner,
            "ttl_ms": body.ttl_ms,
        }
        if body.queue:
            command["queue"] = True
        outcome = await self._core.propose(command)
        is_held = outcome["type"] == "locked"
        claim: Literal["held", "waiting"] = "held" if is_held else "waiting"
        return Json({"name": name, "fence": outcome["fence"], "claim": claim})

    async def renew(self, request: Request, body: Renewal) -> Json[LockClaim]:
        """Renew the lease of a held lock or of a place in its queue, for the full TTL.

        For a queued caller, the response can wait until the lock is acquired.
        """
        lock: HeldLock = {"name": _name(request), "fence": body.fence}
        renewed = await self._core.admin_request({"renew_locks": {"items": [lock]}})
        if renewed["gone"]:
            return Json({"name": lock["name"], "fence": 0, "claim": "gone"})
        claim = await self._core.await_lock(lock["name"], body.fence, body.wait_ms / 1000)
        return Json({**lock, "claim": claim})

    async def release(self, request: Request, query: FenceParameters) -> Json[LockClaim]:
        """Release a lock or leave its queue. Repeating the request is not an error."""
        name = _name(request)
        lock: HeldLock = {"name": name, "fence": query.fence}
        await self._core.propose({"type": "release_locks", "items": [lock]})
        return Json({"name": name, "fence": 0, "claim": "gone"})


def _name(request: Request) -> str:
    """Return the lock's name. The core checks it only when the lock is acquired.

    Raises:
        Problem: it is too long.
    """
    name: str = request.path_params["lock"]
    if len(name.encode()) > KEY_BYTES_MAX:
        raise parsing.invalid_field("name", f"expected at most {KEY_BYTES_MAX} bytes")
    return name
