"""Builds the guard's specification from an assignment and this machine's settings."""

import dataclasses
import ipaddress
import os
from collections.abc import Collection, Mapping
from pathlib import Path
from typing import Any

from zlayer_native._bridge.spec import fields_for_guard
from zlayer_native.errors import CoreError
from zlayer_native.model.generated.session import NewReplica
from zlayer_native.model.workload.private_parts import program_name
from zlayer_native.model.workload.variables import fill
from zlayer_native.replicas import inherited
from zlayer_native.replicas.account import account_of, is_kept_apart
from zlayer_native.replicas.additions import HOSTS, NOTHING, Additions
from zlayer_native.replicas.assigned import (
    command_of,
    folder_of,
    is_contained,
    keeps_low_ports,
    name_of,
    variables_of,
)
from zlayer_native.replicas.cause import Unsupported
from zlayer_native.replicas.isolation.faults import printable
from zlayer_native.replicas.lanes import INPUTS_FILE, restart_variables
from zlayer_native.replicas.status import NODE_FAULT
from zlayer_native.replicas.storage.volumes import prepare_volumes
from zlayer_native.replicas.workdir import make_workdir, without_own_links
from zlayer_native.system.machine.gpus import Gpus
from zlayer_native.system.processes import own_package

#: Version of the specification that this daemon writes for a guard that reads it.
SPEC_VERSION = 7
#: For each of the guard's limits, the key that asks for it and the controller that enforces it.
_LIMITS = {
    "memory_bytes": ("resources.limit: hard", "memory"),
    "cpu_millis": ("resources.limit: hard", "cpu"),
    "pids": ("resources.pids", "pids"),
}


def guard_spec(
    replica: NewReplica,
    folder: Path,
    node_id: int,
    gpus: Gpus | None = None,
    *,
    version: int = SPEC_VERSION,
    additions: Additions = NOTHING,
    address: str | None = None,
) -> dict[str, Any]:
    """Return the guard's specification of a replica: rust/zlayer-guard/README.md.

    Args:
        replica: the assignment.
        folder: replicas without a working directory of their own get one below it.
        node_id: id of this worker.
        gpus: all GPUs of this worker.
        version: the latest version of a specification that the guard reads.
        additions: what was prepared for it.
        address: the text to substitute for the node's address.

    Raises:
        Unsupported: this worker can't run it; the message says why.
        OSError: its folder can't be made.
    """
    spec, lane = replica["spec"], replica.get("lane")
    try:
        fields = fields_for_guard(spec, replica["ports"], lane["run"] if lane else None, version)
    except CoreError as error:
        raise Unsupported(f"{NODE_FAULT}{error}") from None
    if not _is_published(replica.get("address")):
        fields.pop("listening", None)
    if address:
        replica = {**replica, "address": address}
    account = additions.account or account_of(spec["user"])
    words, command_variables = _command(spec["run"], additions.environment)
    # An image has its own variables, and its `workdir` is not the host's.
    is_image = bool(spec.get("image"))
    base = (
        command_variables | ({} if is_image else inherited.worker_variables()) | account.variables
    )
    takes_bytes = not is_contained(replica)
    base = base if takes_bytes else inherited.only_utf8(base)
    workdir = None if is_image else spec["workdir"]
    own_folder = workdir or str(make_workdir(folder, folder_of(replica), account.ids))
    if account.root and not is_image:
        base["HOME"] = own_folder
    if additions.hostname:
        base["HOSTNAME"] = additions.hostname
    prepared = {"REPLICA_DIR": own_folder, **additions.variables}
    prepared |= restart_variables(replica)
    prepared |= prepare_volumes(replica, folder, account.ids, additions)
    if additions.folder is not None:
        prepared["REPLICA_ARTIFACT"] = str(additions.folder)
    is_isolated = is_contained(replica) or is_kept_apart(spec, account.ids)
    env = variables_of(replica, node_id, gpus or {}, base, prepared, is_isolated=is_isolated)
    env |= additions.variables
    env.pop(HOSTS, None)
    if (venv := additions.environment) is not None:
        env |= {"VIRTUAL_ENV": str(venv), "PATH": f"{venv}/bin:{env.get('PATH', os.defpath)}"}
    if (packages := additions.packages) is not None:
        env |= {"REPLICA_PACKAGES": str(packages), "PATH": f"{packages}/bin:{env['PATH']}"}
    if (spec.get("job") or {}).get("each"):
        fields["tasks"]["inputs"] = env.pop(INPUTS_FILE)
    probe = (fields["health"] or {}).get("probe", {})
    # Program names for the guard's errors, without the values of variables.
    names = {
        fill(word, env, strict=spec.get("strict", False)): program_name(word)
        for word in (*words[:1], *probe.get("argv", ())[:1])
    }
    if written := {real: shown for real, shown in names.items() if real != shown}:
        fields["written"] = written
    if "argv" in probe:
        probe["argv"] = command_of(replica, "health.exec", probe["argv"], env)
    elif probe.get("kind") == "https":
        program = own_package.current(Path(__file__).with_name("https_probe.py")).read_text()
        # Resolve the link: a virtual environment may be replaced while the replica runs.
        probe["client"] = [inherited.daemon_python(), "-S", "-P", "-c", program]
        probe["client"].append("499" if fields["health"].get("allow_4xx") else "399")
    if lane and "TMPDIR" not in {*spec["env"], *additions.variables}:
        # The path is short, since programs put Unix sockets there. The guard creates the folder,
        # and never reuses one that exists.
        fields["tasks"]["tmp_prefix"] = f"/tmp/zlayer-{os.urandom(5).hex()}-"  # noqa: S108
    if additions.anchors:
        fields["anchors"] = dict(additions.anchors)
    if account.ids and version >= 7 and keeps_low_ports(replica) and not is_contained(replica):
        fields["binds_low_ports"] = True
    if workdir:
        start = additions.host_paths.get(workdir, workdir)
    else:
        start = without_own_links(additions.folder or os.path.realpath(own_folder))
    return {
        **fields,
        "replica": name_of(replica),
        "fence": replica["fence"],
        "argv": command_of(replica, "exec", words, env),
        **(_split_by_encoding(env) if takes_bytes else {"env": env}),
        "workdir": start,
        "user": None if account.ids is None else dataclasses.asdict(account.ids),
    }


def _split_by_encoding(env: dict[str, str]) -> dict[str, Any]:
    """Return the guard's `env`, and `env_bytes` for the values that JSON can't carry as text."""
    text = {name: value for name, value in env.items() if name == printable(name)}
    # A value with a per-task placeholder (which contains NUL bytes) must stay in `env`, because the
    # guard fills in placeholders only there.
    non_utf8 = [
        name for name, value in text.items() if value != printable(value) and "\0" not in value
    ]
    raw = [[name, [*text.pop(name).encode(errors="surrogateescape")]] for name in non_utf8]
    return {"env": text, "env_bytes": raw} if raw else {"env": text}


def check_limits(limits: Mapping[str, int | None], controllers: Collection[str]) -> None:
    """Raise `Unsupported` if the guard lacks the cgroup controller for one of a spec's limits."""
    for name, (key, controller) in _LIMITS.items():
        if limits.get(name) is not None and controller not in controllers:
            raise Unsupported(
                f"{key} is not enforced on this node, whose guard has no cgroup v2 controller"
                f" `{controller}`: remove that key, or see `zlayerd doctor` on the node"
            )


def check_sendable(value: object, place: str = "") -> None:
    """Raise `Unsupported` if a path or a variable that this machine has added is not UTF-8."""
    if isinstance(value, str) and not value.isascii() and value != printable(value):
        raise Unsupported(f"its {place} is not UTF-8 on this node: rename or change it there")
    if isinstance(value, dict):
        for key, inner in value.items():
            check_sendable(inner, f"{place}.{key}" if place else key)
    elif isinstance(value, list):
        for inner in value:
            check_sendable(inner, place)


def _is_published(address: str | None) -> bool:
    """Return whether a node has an address for other machines."""
    try:
        return not ipaddress.ip_address(address or "").is_loopback
    except ValueError:
        return False


def _command(run: Any, venv: Path | None) -> tuple[list[str], dict[str, str]]:
    """Return the words of a replica's command, and the variables that it needs."""
    match run:
        case {"exec": list(words)}:
            return [str(word) for word in words], {}
        case {"python": str(function)} if venv is not None:
            return [f"{venv}/bin/python", "-c", _function_runner(), function], {}
        case {"python": str(function)}:
            python, *options = inherited.interpreter_command()
            if linked := inherited.linked_python():
                words = [str(linked), *options, "-c", _function_runner()]
            else:
                words = [python, *options, "-m", "zlayer_native.replicas.run_function"]
            return [*words, function], inherited.interpreter_variables()
    raise Unsupported(
        f"{NODE_FAULT}this worker's version does not support this kind of replica: upgrade the"
        " worker"
    )


def _function_runner() -> str:
    """Return the text of `run_function.py`, for an environment that may lack this package."""
    return own_package.current(Path(__file__).parents[1] / "run_function.py").read_text()
