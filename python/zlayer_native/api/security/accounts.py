"""Denies project members access to replicas and volumes of another member's Unix account."""

from starlette.requests import Request

from zlayer_native._bridge.documents import parse
from zlayer_native.api.messages.problem import Problem
from zlayer_native.api.operations.services import Member
from zlayer_native.api.security import access
from zlayer_native.api.security.auth import Scope
from zlayer_native.errors import Refused
from zlayer_native.model.generated.views import MemberAccess
from zlayer_native.model.scalars.projects import DEFAULT, SEPARATOR
from zlayer_native.model.scalars.volume_names import shared_key


def member(request: Request) -> Member:
    """Return the caller's identity for the core. In `default`, tokens have no accounts."""
    token = access.token(request)
    return Member(token.user, token.scope is Scope.ADMIN and access.project(request) != DEFAULT)


async def check_entry(request: Request, replica: str) -> list[int] | None:
    """Check that the caller may exec into the replica `NAME.SLOT.FENCE`, or copy its files.

    Returns:
        The fences of the lanes whose leftover files the caller may read; None for all.

    Raises:
        Problem: the replica runs under the account of another token.
        Refused: its service or job was removed, so its owner is unknown.
    """
    if not _needs_ownership_check(request, replica):
        return None
    label, _, digits = replica.rpartition(".")
    name, fence = label.rpartition(".")[0], int(digits) if _is_fence(digits) else 0
    verdict = _access_to(request, name, fence)
    if verdict["lanes"] is None:  # The replica may have just been started through another server.
        await access.core(request).read_barrier()
        verdict = _access_to(request, name, fence)
    if not verdict["exists"]:
        raise Refused(f"{label} is not running", code="not_running")
    _raise_if_refused(verdict)
    return verdict["lanes"] or []


async def check_volume(request: Request, volume: str) -> None:
    """Check that the caller may read, move, replace or delete a volume.

    Raises:
        Problem: the volume belongs to the account of another token.
    """
    if _needs_ownership_check(request, volume):
        await access.core(request).read_barrier()
        if "." not in volume:
            _raise_if_refused(_access_to(request, shared_key("", volume), None))
        # The names of services and of volumes may both have dots.
        for index in (index for index, character in enumerate(volume) if character == "."):
            if volume[index + 1 :].partition(".")[0].isdecimal():
                _raise_if_refused(_access_to(request, volume[:index], None))


def _needs_ownership_check(request: Request, name: str) -> bool:
    if access.token(request).scope is Scope.ADMIN:
        return False
    is_default = access.project(request) == DEFAULT
    if is_default and SEPARATOR in name:  # Ownership can be checked only within that project.
        raise Problem(403, "not_allowed", f"name the project of {name} with ?project=")
    return not is_default


def _is_fence(text: str) -> bool:
    return text.isdecimal() and len(text) < 20


def _access_to(request: Request, name: str, fence: int | None) -> MemberAccess:
    token = access.token(request)
    return parse(access.core(request).member_access(name, fence, token.name, token.user))


def _raise_if_refused(verdict: MemberAccess) -> None:
    if verdict["refusal"] is not None:
        raise Problem(403, "not_allowed", verdict["refusal"])
