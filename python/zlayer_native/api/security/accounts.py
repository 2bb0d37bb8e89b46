"""Keeps members of a project out of work that runs as a colleague's account. The core decides."""

from __future__ import annotations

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
    """Return what the core has to know of the caller. `default` has no accounts of tokens."""
    token = access.token(request)
    return Member(token.user, token.scope is Scope.ADMIN and access.project(request) != DEFAULT)


async def check_entry(request: Request, replica: str) -> list[int] | None:
    """Check that the caller may enter `NAME.SLOT.FENCE`, or copy its files.

    Returns:
        The fences of the lanes whose left files the caller may read; None for all.

    Raises:
        Problem: it runs as the account of another token.
        Refused: its service or job is gone, so nobody knows whose it was.
    """
    if not _is_limited(request, replica):
        return None
    label, _, digits = replica.rpartition(".")
    name, fence = label.rpartition(".")[0], int(digits) if _is_fence(digits) else 0
    found = _ask(request, name, fence)
    if found["lanes"] is None:  # It may have been started through another server just now.
        await access.core(request).read_barrier()
        found = _ask(request, name, fence)
    if not found["exists"]:
        raise Refused(f"{label} is not running", code="not_running")
    _check(found)
    return found["lanes"] or []


async def check_volume(request: Request, volume: str) -> None:
    """Check that the caller may read, move, replace or delete a volume.

    Raises:
        Problem: it belongs to the account of another token.
    """
    if _is_limited(request, volume):
        await access.core(request).read_barrier()
        if "." not in volume:
            _check(_ask(request, shared_key("", volume), None))
        # The names of services and of volumes may both have dots.
        for at in (at for at, character in enumerate(volume) if character == "."):
            if volume[at + 1 :].partition(".")[0].isdecimal():
                _check(_ask(request, volume[:at], None))


def _is_limited(request: Request, name: str) -> bool:
    if access.token(request).scope is Scope.ADMIN:
        return False
    is_default = access.project(request) == DEFAULT
    if is_default and SEPARATOR in name:  # Only that project knows whose it is.
        raise Problem(403, "not_allowed", f"name the project of {name} with ?project=")
    return not is_default


def _is_fence(text: str) -> bool:
    return text.isdecimal() and len(text) < 20


def _ask(request: Request, name: str, fence: int | None) -> MemberAccess:
    token = access.token(request)
    return parse(access.core(request).member_access(name, fence, token.name, token.user))


def _check(found: MemberAccess) -> None:
    if found["refusal"] is not None:
        raise Problem(403, "not_allowed", found["refusal"])
