"""`exec --user`: a command may run as any account that its replica could declare as `user`."""

import json
import os
from collections.abc import Mapping
from pathlib import Path
from typing import Any

from zlayer_native.errors import Refused
from zlayer_native.model.scalars import labels
from zlayer_native.replicas.account import Account, account_of
from zlayer_native.replicas.cause import Unsupported
from zlayer_native.replicas.containers import accounts


def account_for(name: object, spec: Mapping[str, Any], container: Path, label: str) -> Account:
    """Return the variables and ids that replace a replica's own. Blocks.

    Args:
        name: the user that the caller asked for.
        spec: the replica's declaration.
        container: the folder of its container, if it has one.
        label: the replica's name in messages.

    Raises:
        Refused: the replica couldn't declare that account, or its node can't provide it.
    """
    parts = name.split(":", 1 if spec.get("image") else 0) if isinstance(name, str) else [""]
    if not isinstance(name, str) or not all(map(labels.is_name, parts)):
        expected = "USER or USER:GROUP" if spec.get("image") else "the name of an account"
        raise Refused(f"{label}: the user must be {expected}", code="invalid")
    if name == spec["user"]:
        return Account({}, None)
    if project := spec.get("project"):
        project_user = spec["user"] or "the project's account"
        reason = f"in project {project} it runs as {project_user} alone: leave the user out"
        raise Refused(f"{label}: {reason}", code="not_granted")
    try:
        account = _look_up_image_user(name, container) if spec.get("image") else account_of(name)
    except Unsupported as error:
        raise Refused(f"{label}: {error}", code="invalid") from None
    except FileNotFoundError, ProcessLookupError:
        raise Refused(f"{label}: its program is not running", code="not_running") from None
    kept = {*spec["env"], *spec.get("env_from_secret", ())}
    if spec.get("sandbox"):
        kept.add("HOME")
    return Account(
        {key: value for key, value in account.variables.items() if key not in kept}, account.ids
    )


def _look_up_image_user(name: str, container: Path) -> Account:
    """Look up a user in a running container's image.

    The launcher's working directory has the configuration, and a numbered link to each layer.
    """
    bundle = Path("/proc", (container / "started").readlink(), "cwd")
    process = json.loads((bundle / "config.json").read_bytes())["process"]
    numbers = sorted(int(entry.name) for entry in bundle.iterdir() if entry.name.isdecimal())
    layers = [str((bundle / str(number)).readlink()) for number in numbers]
    try:
        account = accounts.look_up(name, layers) or accounts.machine_account(name)
    except Unsupported:
        raise Unsupported(f"neither its image nor its node has the user {name}") from None
    uid = process["user"]["uid"]
    if os.geteuid() != 0:
        if account.ids is not None and account.ids.uid != uid:
            raise Unsupported(f"its worker is not root, so its container has only the user {uid}")
        return Account({}, None)
    variables = {"USER": "", "LOGNAME": "", **account.variables}
    default = accounts.look_up(str(uid), layers)
    if default and f"HOME={default.variables['HOME']}" not in process["env"]:
        del variables["HOME"]  # The image sets it for all users.
    return Account(variables, account.ids)
