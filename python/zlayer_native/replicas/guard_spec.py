"""From an assignment to what the guard runs."""

from __future__ import annotations

import dataclasses
import os
from collections.abc import Mapping
from pathlib import Path
from typing import Any

from zlayer_native._bridge.fencing import fencing_of
from zlayer_native._bridge.generated.session import NewReplica
from zlayer_native._bridge.generated.spec import Restart, Spec
from zlayer_native.machine.gpus import Gpus
from zlayer_native.machine.interpreter import find_interpreter
from zlayer_native.replicas import inherited
from zlayer_native.replicas.account import account_of
from zlayer_native.replicas.additions import NOTHING, Additions
from zlayer_native.replicas.assigned import name_of, ports_of, slot_of, variables_of
from zlayer_native.replicas.cause import Unsupported
from zlayer_native.replicas.lanes import task_policy
from zlayer_native.replicas.status import NODE_FAULT
from zlayer_native.replicas.workdir import make_workdir
from zlayer_native.services.private_parts import program_name
from zlayer_native.services.variables import fill

#: Version of the specification that this daemon writes for a guard that reads it.
SPEC_VERSION = 2
#: The least share of a core that the kernel enforces, in thousandths.
_CPU_MILLIS_MIN = 10
#: Fields of a service's spec that the guard gets as they are.
_COPIED = ("umask", "logs")


def guard_spec(
    replica: NewReplica,
    folder: Path,
    node_id: int,
    gpus: Gpus | None = None,
    *,
    version: int = SPEC_VERSION,
    user: str | None = None,
    additions: Additions = NOTHING,
) -> dict[str, Any]:
    """Return the guard's specification of a replica: docs/guard.md.

    Args:
        replica: the assignment.
        folder: replicas without a working directory of their own get one below it.
        node_id: id of this worker.
        gpus: all that this worker counts.
        version: the latest version of a specification that the guard reads.
        user: its account if its service names none; None for the worker's own.
        additions: what was prepared for it.

    Raises:
        Unsupported: this worker can't run it; the message says why.
        OSError: its folder can't be made.
    """
    spec = replica["spec"]
    ports = ports_of(replica)
    if (tasks := task_policy(replica)) and version < SPEC_VERSION:
        raise Unsupported(
            f"{NODE_FAULT}the worker's guard process is too old for jobs: see the worker's log"
        )
    account = account_of(spec["user"] or user)
    words, of_command = _command(spec["run"], additions.environment)
    base = of_command | inherited.worker_variables() | account.variables
    own_folder = spec["workdir"] or str(make_workdir(folder, slot_of(replica), account.ids))
    prepared = {"REPLICA_DIR": own_folder, **additions.variables}
    if additions.folder is not None:
        prepared["REPLICA_ARTIFACT"] = str(additions.folder)
    env = variables_of(replica, node_id, gpus or {}, base, prepared) | dict(additions.variables)
    if (venv := additions.environment) is not None:
        env |= {"VIRTUAL_ENV": str(venv), "PATH": f"{venv}/bin:{env.get('PATH', os.defpath)}"}
    if (packages := additions.packages) is not None:
        env |= {"REPLICA_PACKAGES": str(packages), "PATH": f"{packages}/bin:{env['PATH']}"}
    health = spec["health"]
    return {
        **{key: value for key, value in spec.items() if key in _COPIED},
        "replica": name_of(replica),
        "fence": replica["fence"],
        "argv": [fill(word, env) for word in words],
        "env": env,
        "ports": ports,
        "workdir": spec["workdir"] or str(additions.folder or own_folder),
        "user": None if account.ids is None else dataclasses.asdict(account.ids),
        "limits": _limits(spec),
        "stop": {"signal": spec["stop_signal"], "timeout_ms": spec["update"]["stop_within_ms"]},
        "restart": _restart(spec["restart"]),
        "health": None if health is None else _health(health, ports, env, version),
        **_fencing(spec, version),
        **_written(words, health, env, version),
        **tasks,
    }


def _command(run: Any, venv: Path | None) -> tuple[list[str], dict[str, str]]:
    """Return the words of a replica's command, and the variables that it needs."""
    match run:
        case {"exec": list(words)}:
            return [str(word) for word in words], {}
        case {"python": str(function)} if venv is not None:  # Which need not have this package.
            program = Path(__file__).with_name("run_function.py").read_text()
            return [f"{venv}/bin/python", "-c", program, function], {}
        case {"python": str(function)}:
            words = ["-m", "zlayer_native.replicas.run_function", function]
            return [*inherited.interpreter_command(), *words], inherited.interpreter_variables()
    raise Unsupported(
        f"{NODE_FAULT}this worker's version does not support this kind of replica: upgrade the"
        " worker"
    )


def _written(
    words: list[str], health: Mapping[str, Any] | None, env: Mapping[str, str], version: int
) -> dict[str, dict[str, str]]:
    """Return what the guard's errors call the programs: without the values of variables."""
    probe = [] if health is None else health["probe"].get("exec", [])
    names = {fill(word, env): program_name(word) for word in (*words[:1], *probe[:1])}
    written = {real: shown for real, shown in names.items() if real != shown}
    return {"written": written} if written and version >= SPEC_VERSION else {}


def _fencing(spec: Spec, version: int) -> dict[str, int | None]:
    """Return when a replica is stopped after the end of the lease, and how long that may take."""
    fencing = fencing_of(spec)
    if fencing is None or version < SPEC_VERSION:
        return {"fence_after_ms": spec["disconnect"]["stop_on_worker_after_ms"]}
    return {"fence_after_ms": fencing.after_ms, "fence_grace_ms": fencing.grace_ms}


def _limits(spec: Spec) -> dict[str, Any]:
    if spec["limit"] != "hard":
        return {}
    place = spec["place"]
    cpu = place["cpu_millicores"]
    return {
        "memory_bytes": place["memory_bytes"] or None,
        "cpu_millis": max(cpu, _CPU_MILLIS_MIN) if cpu else None,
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
    health: Mapping[str, Any], ports: Mapping[str, int], env: Mapping[str, str], version: int
) -> dict[str, Any]:
    match health["probe"]:
        case {"http": {"port": port, "path": path}}:
            probe: dict[str, Any] = {"kind": "http", "port": ports[port], "path": path}
        case {"tcp": {"port": port}}:
            probe = {"kind": "tcp", "port": ports[port]}
        case {"exec": words}:
            probe = {"kind": "exec", "argv": [fill(word, env) for word in words]}
        case {"endpoint": _} if version < SPEC_VERSION:
            raise Unsupported(
                f"{NODE_FAULT}the worker's guard process is too old for this health check: see the"
                " worker's log"
            )
        case {"endpoint": {"scheme": "tcp" | "http" | "https"} as endpoint}:
            probe = _endpoint(endpoint, ports)
        case _:
            raise Unsupported(
                f"{NODE_FAULT}this worker's version does not support this health check: upgrade"
                " the worker"
            )
    return {
        "probe": probe,
        "every_ms": health["every_ms"],
        "timeout_ms": health["timeout_ms"],
        "start_within_ms": health["start_within_ms"],
        "failures": health["failures"],
    }


def _endpoint(endpoint: Mapping[str, Any], ports: Mapping[str, int]) -> dict[str, Any]:
    kind = endpoint["scheme"]
    probe = {"kind": kind, "port": ports[endpoint["port"]], "address": endpoint["address"]}
    if kind != "tcp":
        probe["path"] = endpoint["path"]
    if kind == "https":
        program = Path(__file__).with_name("https_probe.py").read_text()
        # Not the link in a virtual environment, which may be replaced while the replica runs.
        probe["client"] = [str(Path(find_interpreter()).resolve()), "-S", "-P", "-c", program]
    return probe
