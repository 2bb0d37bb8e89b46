"""The account with a project's uid. It needs no entry in /etc/passwd."""

import contextlib
import json
import pwd
import threading
from pathlib import Path

from zlayer_native.replicas.account import Account, Ids, account_of

#: Where nss-systemd finds further users and groups (https://systemd.io/USER_RECORD).
_USERDB = Path("/run/userdb")

_writing = threading.Lock()


def project_account(project: str, uid: int, home: Path) -> Account:
    """Return a project's account. May block on a directory service.

    If an administrator has created an account with the uid, its name, groups and home are used.
    """
    name = f"zl-{project}"
    with contextlib.suppress(KeyError):
        if (existing := pwd.getpwuid(uid).pw_name) != name:
            return account_of(existing)
    # Only programs that look up their own user need the record, such as ssh and PostgreSQL.
    with _writing, contextlib.suppress(OSError):
        group: dict[str, object] = {"gid": uid, "disposition": "system"}
        user = group | {"uid": uid, "homeDirectory": str(home), "shell": "/bin/sh", "locked": True}
        _publish(name, uid, "group", {"groupName": name, **group})
        _publish(name, uid, "user", {"userName": name, **user})
    variables = {"HOME": str(home), "USER": name, "LOGNAME": name, "SHELL": "/bin/sh"}
    return Account(variables, Ids(uid, uid, [uid]))


def _publish(name: str, number: int, kind: str, record: dict[str, object]) -> None:
    """Write the record of a user or a group, which is found by its name and by its number."""
    file, text = _USERDB / f"{name}.{kind}", json.dumps(record)
    with contextlib.suppress(FileNotFoundError):
        if file.read_text() == text:
            return
    with contextlib.suppress(FileExistsError):
        _USERDB.mkdir()
        _USERDB.chmod(0o755)
    with contextlib.suppress(FileExistsError):
        (_USERDB / f"{number}.{kind}").symlink_to(file.name)
    new = file.with_name(f".{file.name}")
    new.write_text(text)
    new.chmod(0o644)
    new.replace(file)
