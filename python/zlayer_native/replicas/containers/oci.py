"""The configuration of a container, as crun reads it, and the call of the guard's launcher."""

import contextlib
import json
import os
import shutil
from collections.abc import Iterable, Iterator, Mapping, Sequence
from pathlib import Path
from typing import Any

from zlayer_native._bridge import syscalls
from zlayer_native.replicas.account import Ids
from zlayer_native.replicas.guard_program import find_guard

Mount = dict[str, Any]

#: Root's capabilities, as in Podman. No MKNOD, since no device filter applies.
_CAPABILITIES = (
    "CHOWN DAC_OVERRIDE FOWNER FSETID KILL NET_BIND_SERVICE SETFCAP SETGID SETPCAP SETUID"
    " SYS_CHROOT"
)
#: System calls that need no capability, and reach beyond a container or deep into the kernel. They
#: are denied because Podman's allow list would triple the start time.
_REFUSED = (
    "add_key bpf io_uring_setup keyctl open_by_handle_at perf_event_open request_key syslog"
    " userfaultfd"
)
_ALSO_RUNS = {"x86_64": ["SCMP_ARCH_X86"], "aarch64": ["SCMP_ARCH_ARM"]}
_MASKED = "/proc/acpi /proc/kcore /proc/keys /proc/scsi /proc/timer_list /sys/firmware"
_READ_ONLY = "/proc/asound /proc/bus /proc/fs /proc/irq /proc/sys /proc/sysrq-trigger"
_SYSTEM = "/bin /etc /lib /lib32 /lib64 /nix/store /opt /sbin /usr"
_ENOSYS = 38


def bind(source: str | Path, at: str | None = None, *, read_only: bool = False) -> Mount:
    """Return the mount of a path of the host, by default at the same path."""
    options = ["rbind", "ro"] if read_only else ["rbind"]
    if read_only and os.path.isdir(source):  # noqa: PTH112 - it never raises
        options.append("rro")  # Also the mounts below it; crun refuses that for a file.
    return {**virtual_mount("bind", at or str(source), *options), "source": str(source)}


def pinned_mount(source: str | Path, at: str | Path, *, read_only: bool = False) -> Mount:
    """Return a bind mount whose source the launcher opens without following symbolic links.

    Use it for paths that a replica can change.
    """
    return {**bind(source, str(at), read_only=read_only), "pinned": True}


def anchored(mounts: Iterable[Mount], anchors: Mapping[str, str]) -> list[Mount]:
    """Make the launcher open the source of each `pinned_mount` as the container's user.

    `anchors` maps a source to the folder from which that user must be able to reach it.
    """
    return [
        {**mount, "pinned": anchors.get(mount["source"], mount["pinned"])}
        if "pinned" in mount
        else mount
        for mount in mounts
    ]


def virtual_mount(kind: str, at: str, *options: str) -> Mount:
    """Return the mount of a file system without a device."""
    return {"type": kind, "source": kind, "destination": at, "options": [*options]}


def read_only(paths: Iterable[str]) -> list[Mount]:
    """Return read-only mounts of those paths that this machine has."""
    return [bind(path, read_only=True) for path in paths if os.access(path, os.F_OK)]


def system_folders() -> list[Mount]:
    """Return the mounts of the host's programs, libraries and settings."""
    return read_only(_SYSTEM.split())


def configuration(
    user: Ids, cwd: str, mounts: Iterable[Mount], memory_bytes: int = 0
) -> dict[str, Any]:
    """Return a configuration. The launcher adds the command, its variables and the namespaces.

    Args:
        user: the program's user, as the container sees it.
        cwd: where the program starts.
        mounts: in any order.
        memory_bytes: the size of /dev/shm; 0 for half of the machine's memory, as on the host.
    """
    allowed = [f"CAP_{name}" for name in _CAPABILITIES.split()]
    held = allowed if user.uid == 0 else []
    size = f"size={memory_bytes or '50%'}"
    standard = [
        virtual_mount("proc", "/proc", "nosuid", "noexec", "nodev"),
        virtual_mount("tmpfs", "/dev", "nosuid", "mode=755", "size=1m"),
        virtual_mount("devpts", "/dev/pts", "nosuid", "newinstance", "ptmxmode=0666", "mode=0620"),
        virtual_mount("tmpfs", "/dev/shm", "nosuid", "nodev", "mode=1777", size),  # noqa: S108
        bind("/sys", read_only=True),
    ]
    groups = user.groups if os.geteuid() == 0 else []
    refused = {"names": _REFUSED.split(), "action": "SCMP_ACT_ERRNO", "errnoRet": _ENOSYS}
    return {
        "ociVersion": "1.0.2",
        "root": {"path": "root"},
        "process": {
            "cwd": cwd,
            "user": {"uid": user.uid, "gid": user.gid, "additionalGids": groups, "umask": 0o022},
            "capabilities": {"bounding": allowed, "effective": held, "permitted": held},
            "noNewPrivileges": True,
        },
        "mounts": sorted(
            [*standard, *mounts], key=lambda mount: len(Path(mount["destination"]).parts)
        ),
        "linux": {
            "maskedPaths": _MASKED.split(),
            "readonlyPaths": _READ_ONLY.split(),
            "seccomp": {
                "defaultAction": "SCMP_ACT_ALLOW",
                "architectures": _ALSO_RUNS.get(os.uname().machine, []),
                "syscalls": [refused],
            },
        },
    }


def allow_low_ports(config: dict[str, Any]) -> None:
    """Let a user other than root bind ports below 1024, as the host's network would not."""
    sets = config["process"]["capabilities"]
    for name in ("effective", "permitted", "inheritable", "ambient"):
        sets[name] = sorted({*sets.get(name, ()), "CAP_NET_BIND_SERVICE"})


def allow_raw_sockets(config: dict[str, Any]) -> None:
    """Add NET_RAW to root's capabilities, as Docker does for `ping`.

    Use it only in a private network, whose hub drops packets with a forged source. In the host's
    network, the container could read and forge all of the node's traffic.
    """
    process = config["process"]
    is_root = process["user"]["uid"] == 0
    for name in ("bounding", "effective", "permitted") if is_root else ("bounding",):
        process["capabilities"][name] = [*process["capabilities"][name], "CAP_NET_RAW"]


def container(folder: Path, config: Mapping[str, Any], layers: Sequence[str]) -> dict[str, Any]:
    """Return the `container` of the guard's specification."""
    return {
        "runtime": shutil.which("crun") or "crun",
        "folder": str(folder.absolute()),
        "config": json.dumps(config, separators=(",", ":")),
        "layers": [*layers],
    }


@contextlib.contextmanager
def launcher(
    container_spec: Mapping[str, Any], argv: Sequence[str], env: Mapping[str, str]
) -> Iterator[tuple[list[str], int]]:
    """Yield the command that runs a program in a container without a guard.

    The second value is a file descriptor that the command must inherit.
    """
    with json_memfd(
        {"container": container_spec, "role": "alone", "argv": argv, "env": env}
    ) as descriptor:
        yield [str(find_guard()), "launch", str(descriptor)], descriptor


@contextlib.contextmanager
def json_memfd(document: object) -> Iterator[int]:
    """Yield the descriptor of an anonymous in-memory file with this JSON."""
    descriptor = syscalls.memfd_create("zlayer")
    try:
        os.pwrite(descriptor, json.dumps(document).encode(), 0)
        yield descriptor
    finally:
        os.close(descriptor)
