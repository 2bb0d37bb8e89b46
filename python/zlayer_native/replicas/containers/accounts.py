"""The account of a replica in an image or a sandbox."""

import dataclasses
import os
from collections.abc import Mapping, Sequence
from pathlib import Path
from typing import Any

from zlayer_native.replicas.account import Account, Ids, Root, account_of, has_project_account
from zlayer_native.replicas.cause import Unsupported
from zlayer_native.system.files import presence

_PATH = "/usr/local/sbin:/usr/local/bin:/usr/sbin:/usr/bin:/sbin:/bin"
_TABLE_BYTES_MAX = 1 << 20


def in_sandbox(account: Account, private: Sequence[str]) -> Account:
    """Return an account of this machine, for a sandbox that hides `private`."""
    user = account.ids or Ids(os.geteuid(), os.getegid(), os.getgroups())
    return dataclasses.replace(account, root=Root(user, private, (), {}))


def in_image(spec: Mapping[str, Any], image: Mapping[str, Any], private: Sequence[str]) -> Account:
    """Return the account that a service names, or else the one that its image names.

    A name is looked up in the image first, and then on this machine. A project's account is always
    the machine's, because an image could map that name to any uid.

    Raises:
        Unsupported: neither the image nor this machine has the account.
    """
    config, layers, named = image["config"], image["layers"], spec["user"]
    wanted = named or config.get("User") or "0"
    account = None if has_project_account(spec) else look_up(wanted, layers)
    if account is None and not named:
        raise Unsupported(f"the image runs as {wanted[:64]}, which it does not define: set user")
    if account is None:
        account = machine_account(named)
    user = account.ids or Ids(os.geteuid(), os.getegid(), [])
    declared = dict(setting.split("=", 1) for setting in config.get("Env") or () if "=" in setting)
    variables = {"PATH": _PATH, "PYTHONUNBUFFERED": "1", **account.variables, **declared}
    # A worker that is not root switches no ids: the launcher maps the container's user to the
    # worker's account.
    ids = user if os.geteuid() == 0 and user.uid != 0 else None
    return Account(variables, ids, Root(user, private, layers, config))


def machine_account(name: str) -> Account:
    """Return an account of this machine, with a home and a shell that exist in an image."""
    account = account_of(name)
    account.variables.update(HOME="/tmp", SHELL="/bin/sh")  # noqa: S108 - the container's own
    return account


def look_up(wanted: str, layers: Sequence[str]) -> Account | None:
    """Resolve `USER[:GROUP]`, given as names or numbers, in an image's layers as Docker does."""
    user, _, group = wanted.partition(":")
    users = [*_table(layers, "passwd", 7), ["root", "", "0", "0", "", "/", ""]]
    groups = [*_table(layers, "group", 4), ["root", "", "0", ""]]
    unlisted = ["", "", user or "0", "0", "", "/", ""]
    name, _, uid, gid, _, home, _ = next((row for row in users if user in row[0:3:2]), unlisted)
    others = [row[2] for row in groups if name and not group and name in row[3].split(",")]
    if group:
        gid = next((row[2] for row in groups if row[0] == group), group)
    if not all(
        number.isdecimal() and len(number) <= 10 and int(number) < 2**31
        for number in (uid, gid, *others)
    ):
        return None
    variables = {"HOME": home or "/"} | ({"USER": name, "LOGNAME": name} if name else {})
    return Account(variables, Ids(int(uid), int(gid), [*map(int, (gid, *others))]))


def _table(layers: Sequence[str], name: str, columns: int) -> list[list[str]]:
    """Read an /etc file from the top layer that has it, following no link out to the host."""
    for path in (Path(layer, "etc", name) for layer in layers):
        if (
            presence.is_symlink(path.parent)
            or presence.is_symlink(path)
            or (presence.exists(path) and not presence.is_file(path))
        ):
            break
        if presence.is_file(path):
            with path.open(errors="replace") as file:
                rows = (line.split(":") for line in file.read(_TABLE_BYTES_MAX).splitlines())
            return [row for row in rows if len(row) == columns]
    return []
