"""Runs a service's `build` as the replica's user, in a copy of the artifact. Runs in the helper."""

import base64
import errno
import os
import shutil
import subprocess
import threading
from collections.abc import Callable
from pathlib import Path
from typing import Any, NotRequired, TypedDict

from zlayer_native.model.workload.private_parts import program_name
from zlayer_native.replicas.account import Ids, Root
from zlayer_native.replicas.containers import oci, view
from zlayer_native.replicas.lanes import filled_command
from zlayer_native.replicas.preparing import trees
from zlayer_native.replicas.preparing.failure import Failure
from zlayer_native.system.files import presence

_LINE_CHARACTERS_MAX = 8192
#: Seconds to wait for the last output: a process in the background may keep the pipe open.
_OUTPUT_SECS = 5.0
#: Free bytes below which a failed build is blamed on the disk.
_FULL_BYTES = 16 << 20


class BuildOrder(TypedDict):
    """The daemon's request for a build."""

    command: list[str]
    #: Paths of read-only cache entries: the unpacked artifact (`tree`), and the `environment` and
    #: `code` of `Packages`.
    tree: str | None
    environment: str | None
    code: str | None
    #: If there is no artifact: the files for the build's working directory, by name, in base64.
    files: NotRequired[dict[str, str]]
    #: Empty folders: for the result, and for temporary files.
    target: str
    scratch: str
    #: `uid`, `gid` and `groups` of the replica; None for this process's own.
    ids: dict[str, Any] | None
    #: The fields of the `Root` (image or sandbox) that the build runs in, if any.
    root: NotRequired[dict[str, Any]]
    variables: dict[str, str]
    #: Values that the output must not show.
    hidden: list[str]
    #: As in the spec.
    strict: bool


def build(order: BuildOrder, output: Callable[[str], None]) -> int:
    """Build in `target/source`, and return the size of `target`."""
    target, ids = Path(order["target"]), order["ids"]
    source = target / "source"
    owner = None if ids is None else [ids["uid"], ids["gid"]]
    if order["tree"] is None:
        _write_files(order["files"], source, owner)
    elif order["code"] is None:
        source.mkdir()
        trees.copy(order["tree"], str(source), owner, shares=False)
    else:
        trees.clone(order["code"], str(target), ids)
    if owner is not None:
        os.lchown(target, *owner)
        if "root" not in order:  # With a root, the launcher uses this folder, not the build.
            os.lchown(order["scratch"], *owner)
    with trees.as_user(ids):
        env = _variables(order)
    start = _start_contained if "root" in order else _start
    child = start(order, filled_command(order["command"], env, strict=order["strict"]), env, source)
    code = _follow(child, order["hidden"], output)
    if code and shutil.disk_usage(target).free < _FULL_BYTES:
        raise Failure("the build failed on a full disk", "disk")
    if code:
        how = f"exited with code {code}" if code > 0 else f"was killed by signal {-code}"
        raise Failure(f"the build {how}; its output is in the logs", "version")
    if presence.is_symlink(source):
        raise Failure("the build has replaced its folder with a link", "version")
    return trees.size_of(target)


def _write_files(files: dict[str, str], folder: Path, owner: list[int] | None) -> None:
    folder.mkdir()
    for name, content in files.items():
        (folder / name).write_bytes(base64.b64decode(content))
    if owner is not None:
        for path in (*folder.iterdir(), folder):
            os.lchown(path, *owner)


def _variables(order: BuildOrder) -> dict[str, str]:
    env = {"PATH": os.defpath, **order["variables"], "TMPDIR": order["scratch"]}
    if not os.access(env.get("HOME", ""), os.W_OK, effective_ids=True):
        env["HOME"] = order["scratch"]  # Package managers fail without a place for their caches.
    if venv := order["environment"]:
        env |= {"VIRTUAL_ENV": venv, "PATH": f"{venv}/bin:{env['PATH']}"}
    if order["code"] is not None:
        packages = f"{order['target']}/packages"
        env |= {"REPLICA_PACKAGES": packages, "PATH": f"{packages}/bin:{env['PATH']}"}
    return env


def _start_contained(
    order: BuildOrder, argv: list[str], env: dict[str, str], cwd: Path
) -> subprocess.Popen[str]:
    root = Root(**order["root"])._replace(user=Ids(**order["root"]["user"]))
    folder = Path(order["scratch"], "container")
    mounts = [oci.bind(order["target"])]
    mounts += view.environment_mounts(order["environment"]) if order["environment"] else []
    container = view.container(root, folder, view.configuration(root, folder, str(cwd), mounts))
    env |= dict.fromkeys(("HOME", "TMPDIR"), "/tmp")  # noqa: S108 - the container's own
    with oci.launcher(container, argv, env) as (command, descriptor):
        return _start({**order, "ids": None}, command, {}, Path("/"), descriptor)


def _start(
    order: BuildOrder, argv: list[str], env: dict[str, str], cwd: Path, *descriptors: int
) -> subprocess.Popen[str]:
    ids = order["ids"] or {}
    try:
        with trees.entered(cwd, order["ids"]) as entered:
            return subprocess.Popen(  # noqa: S603 - the service's own command, without a shell
                argv,
                cwd=entered,
                env=env,
                pass_fds=descriptors,
                stdin=subprocess.DEVNULL,
                stdout=subprocess.PIPE,
                stderr=subprocess.STDOUT,
                encoding="utf-8",
                errors="replace",
                user=ids.get("uid"),
                group=ids.get("gid"),
                extra_groups=ids.get("groups"),
            )
    except OSError as error:
        if error.errno not in (errno.ENOENT, errno.EACCES, errno.ENOEXEC, errno.ENOTDIR):
            raise
        message = f"the build can't run {program_name(order['command'][0])}: {error.strerror}"
        raise Failure(message, "version") from None


def _follow(child: subprocess.Popen[str], secrets: list[str], output: Callable[[str], None]) -> int:
    """Relay a process's output with secrets masked, and return its exit code."""
    hidden = sorted({part for value in secrets for part in value.split()}, key=len, reverse=True)
    writing, is_over = threading.Lock(), threading.Event()

    def read() -> None:
        while child.stdout and (line := child.stdout.readline(_LINE_CHARACTERS_MAX)):
            for secret in hidden:
                line = line.replace(secret, "****")
            with writing:
                if is_over.is_set():
                    return
                output(line.removesuffix("\n") + "\n")

    reader = threading.Thread(target=read, daemon=True)
    reader.start()
    code = child.wait()
    reader.join(_OUTPUT_SECS)
    is_over.set()
    with writing:  # Wait for a write in progress: the helper's answer uses the same pipe.
        return code
