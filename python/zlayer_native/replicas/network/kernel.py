"""Network namespaces, and calls that act on this thread's namespace. All may block."""

import contextlib
import os
import socket
from collections.abc import Iterator
from pathlib import Path

from zlayer_native.replicas.network import netlink
from zlayer_native.replicas.network.support import run
from zlayer_native.system.files import presence

_OWN_NAMESPACE = Path("/proc/thread-self/ns/net")
#: From linux/netfilter/nf_tables.h.
_NFT_GET_GENERATION, _GENERATION_ID = 0xA10, 1


@contextlib.contextmanager
def inside(namespace: Path) -> Iterator[None]:
    """Move this thread into a namespace. Sockets and processes that it creates stay there."""
    with _OWN_NAMESPACE.open("rb") as original, namespace.open("rb") as target:
        os.setns(original.fileno())  # Check that we can come back before we leave.
        os.setns(target.fileno())
        try:
            yield
        finally:
            os.setns(original.fileno())


def is_namespace(path: Path) -> bool:
    """Return whether a path is a mounted namespace, and not just its leftover mount point."""
    return presence.exists(path) and path.stat().st_dev == _OWN_NAMESPACE.stat().st_dev


def make_namespace(path: Path) -> None:
    """Create a namespace unless it exists."""
    ip(*prepare_namespace(path))


def prepare_namespace(path: Path, pid: int | None = None) -> list[str]:
    """Return the `ip` commands that create a namespace; none if it exists.

    With `pid`, they name that process's namespace instead. A leftover mount point is removed.
    """
    if is_namespace(path):
        return []
    path.unlink(missing_ok=True)
    is_apart = pid and not _OWN_NAMESPACE.samefile(f"/proc/{pid}/ns/net")
    return [f"netns attach {path.name} {pid}" if is_apart else f"netns add {path.name}"]


def remove_namespace(path: Path) -> None:
    """Remove a namespace's name. The namespace itself ends with its last process."""
    if presence.exists(path):
        ip(f"netns delete {path.name}")


def ip(*commands: str) -> None:
    """Run `ip` commands, stopping at the first that fails."""
    if commands:
        run("ip", "-batch", "-", text="".join(f"{command}\n" for command in commands))


def load_rules(text: str) -> None:
    """Load an nftables script atomically."""
    run("nft", "-f", "-", text=text)


def rules_generation() -> int:
    """Return a number that changes whenever any program changes nftables."""
    (response,) = netlink.call(_NFT_GET_GENERATION)
    return int.from_bytes(netlink.attributes(response)[_GENERATION_ID])


def links() -> set[str]:
    """Return the names of all links."""
    return {name for _, name in socket.if_nameindex()}


def sysctl(name: str) -> Path:
    """Return the file of a setting, such as `ipv4/ip_forward`."""
    return Path("/proc/sys/net", name)
