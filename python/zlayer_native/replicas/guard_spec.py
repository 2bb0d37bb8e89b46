"""From an assignment to what the guard runs."""

from __future__ import annotations

import grp
import os
import pwd
import re
import sys
from collections.abc import Mapping
from pathlib import Path
from typing import Any

from zlayer_native._bridge.session import NewReplica
from zlayer_native._bridge.spec import Restart, Spec
from zlayer_native.errors import ZLayerError
from zlayer_native.replicas.assigned import name_of, port_variable, ports_of, variables_of

#: Variables of the worker's own environment that its replicas get.
_INHERITED = ("HOME", "LANG", "LC_ALL", "PATH", "TZ")
#: A variable in a word of a command: `${PORT_HTTP}`.
_VARIABLE = re.compile(r"\$\{([A-Za-z_][A-Za-z0-9_]*)\}")


def guard_spec(replica: NewReplica, folder: Path, node_id: int) -> dict[str, Any]:
    """Return the guard's specification of a replica: docs/guard.md.

    Args:
        replica: the assignment.
        folder: replicas without a working directory of their own get one below it.
        node_id: id of this worker.

    Raises:
        ZLayerError: this worker can't run it; the message says why.
    """
    spec = replica["spec"]
    ports = ports_of(replica)
    user = None if spec["user"] is None else _user(spec["user"])
    inherited = {name: os.environ[name] for name in _INHERITED if name in os.environ}
    env = inherited | variables_of(replica, node_id)
    known = {**env, **{port_variable(name): str(port) for name, port in ports.items()}}
    found: dict[str, Any] = {
        "replica": name_of(replica),
        "fence": replica["fence"],
        "argv": [_filled(word, known) for word in _command(spec["run"])],
        "env": env,
        "ports": ports,
        "workdir": spec["workdir"] or str(_workdir(replica, folder, user)),
        "umask": spec["umask"],
        "user": user,
        "limits": _limits(spec),
        "stop": {"signal": spec["stop_signal"], "timeout_ms": spec["update"]["stop_within_ms"]},
        "restart": _restart(spec["restart"]),
        "health": None if spec["health"] is None else _health(spec["health"], ports, known),
        "logs": spec["logs"],
        "fence_after_ms": spec["disconnect"]["stop_on_worker_after_ms"],
    }
    return found


def _command(run: Any) -> list[str]:
    match run:
        case {"exec": list(words)}:
            return [str(word) for word in words]
        case {"python": str(function)}:
            return [sys.executable, "-m", "zlayer_native.replicas.run_function", function]
    raise ZLayerError("this worker's version does not know how to run it: upgrade it")


def _filled(word: str, known: Mapping[str, str]) -> str:
    """Put variables into a word; one that is not known stays as it is."""
    return _VARIABLE.sub(lambda found: known.get(found[1], found[0]), word)


def _user(name: str) -> dict[str, Any]:
    try:
        entry = pwd.getpwnam(name)
    except KeyError:
        raise ZLayerError(f"there is no user {name} on this machine") from None
    if os.geteuid() not in (0, entry.pw_uid):
        raise ZLayerError(f"only a worker that runs as root can run a replica as {name}")
    groups = [group.gr_gid for group in grp.getgrall() if name in group.gr_mem]
    return {"uid": entry.pw_uid, "gid": entry.pw_gid, "groups": groups}


def _workdir(replica: NewReplica, folder: Path, user: Mapping[str, Any] | None) -> Path:
    """Return the slot's own folder on this machine; it stays for the next replica."""
    path = folder / "work" / f"{replica['service']}.{replica['slot']}"
    path.mkdir(mode=0o700, parents=True, exist_ok=True)
    if user is not None and os.geteuid() == 0:
        os.chown(path, user["uid"], user["gid"])
    return path


def _limits(spec: Spec) -> dict[str, Any]:
    if spec["limit"] != "hard":
        return {}
    place = spec["place"]
    return {
        "memory_bytes": place["memory_bytes"] or None,
        "cpu_millis": place["cpu_millicores"] or None,
    }


def _restart(restart: Restart) -> dict[str, Any]:
    return {
        "on": restart["on"],
        "delay_ms": restart["delay_ms"],
        "factor": restart["factor_thousandths"] / 1000,
        "max_delay_ms": restart["max_delay_ms"],
        "jitter": restart["jitter_thousandths"] / 1000,
        "reset_after_ms": restart["reset_after_ms"],
        "give_up_after": restart["give_up_after"],
    }


def _health(
    health: Mapping[str, Any], ports: Mapping[str, int], known: Mapping[str, str]
) -> dict[str, Any]:
    match health["probe"]:
        case {"http": {"port": port, "path": path}}:
            probe: dict[str, Any] = {"kind": "http", "port": ports[port], "path": path}
        case {"tcp": {"port": port}}:
            probe = {"kind": "tcp", "port": ports[port]}
        case {"exec": words}:
            probe = {"kind": "exec", "argv": [_filled(word, known) for word in words]}
        case _:
            raise ZLayerError("this worker's version does not know the probe: upgrade it")
    return {
        "probe": probe,
        "every_ms": health["every_ms"],
        "timeout_ms": health["timeout_ms"],
        "start_within_ms": health["start_within_ms"],
        "failures": health["failures"],
    }
