"""The account that a replica runs as."""

import os
import pwd
from collections.abc import Mapping, Sequence
from dataclasses import dataclass
from typing import Any, NamedTuple

from zlayer_native.replicas.cause import Unsupported


@dataclass(frozen=True, slots=True)
class Ids:
    """The user and the groups that a process changes to."""

    uid: int
    gid: int
    groups: list[int]


class Root(NamedTuple):
    """The image or the sandbox that an account's programs run in."""

    #: The user as the container sees it.
    user: Ids
    #: Paths of the host that the container must not see.
    private: Sequence[str]
    #: The folders of the image's layers, topmost first, and in `image` its settings, such as `Cmd`.
    #: Both are empty for a sandbox.
    layers: Sequence[str]
    image: Mapping[str, Any]


@dataclass(frozen=True, slots=True)
class Account:
    """An account of this machine, or of an image.

    Attributes:
        variables: those of `HOME`, `USER`, `LOGNAME` and `SHELL` that are known, and an image's
            variables.
        ids: the user and groups to switch to; None if the replica runs as the worker's account.
        root: the container's root; None outside a container.
        warning: why the replica does not have the account that it should have.
    """

    variables: dict[str, str]
    ids: Ids | None
    root: Root | None = None
    warning: str = ""


def account_of(name: str | None) -> Account:
    """Look up a service's `user`; None means the worker's. May block on a directory service.

    Raises:
        Unsupported: there is no such user, or this worker can't become it.
    """
    if name is None:
        return _own_account()
    try:
        entry = pwd.getpwnam(name)
    except KeyError:
        raise Unsupported(f"there is no user {name} on this machine") from None
    if os.geteuid() == 0:
        # Query by user, since a directory service need not enumerate its groups.
        groups = os.getgrouplist(entry.pw_name, entry.pw_gid)
        return Account(_variables(entry), Ids(entry.pw_uid, entry.pw_gid, groups))
    if os.geteuid() != entry.pw_uid:
        raise Unsupported(f"only a worker that runs as root can run a replica as {name}")
    return Account(_variables(entry), None)


def has_project_account(spec: Mapping[str, Any]) -> bool:
    """Return whether a service's `user` is the account of its project or its author's token."""
    is_of_image = (spec.get("image") or {}).get("resolves_user")
    return bool(spec.get("project") and spec["user"] and not is_of_image)


def is_kept_apart(spec: Mapping[str, Any], ids: Ids | None) -> bool:
    """Return whether a service belongs to a project and runs as another user than the worker."""
    return bool(spec.get("project")) and ids is not None and ids.uid != os.geteuid()


def _own_account() -> Account:
    try:
        variables = _variables(pwd.getpwuid(os.geteuid()))
    except KeyError:  # In a container, the uid may have no account.
        variables = {}
    if "HOME" in os.environ:
        variables["HOME"] = os.environ["HOME"]
    return Account(variables, None)


def _variables(entry: pwd.struct_passwd) -> dict[str, str]:
    return {
        "HOME": entry.pw_dir or "/",
        "USER": entry.pw_name,
        "LOGNAME": entry.pw_name,
        "SHELL": entry.pw_shell or "/bin/sh",
    }
