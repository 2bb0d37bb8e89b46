"""Detects this node's support for private networks, and generates its tunnel key."""

import contextlib
import ipaddress
import os
import shutil
import subprocess
import sys
from collections.abc import Iterator, Mapping, Sequence
from pathlib import Path
from typing import NamedTuple

from zlayer_native.replicas.isolation.bulkhead import LOOK_UP_SECS, Bulkhead
from zlayer_native.replicas.network.places import PREFIX, Places
from zlayer_native.replicas.settings import NetworkSettings
from zlayer_native.system.files import presence
from zlayer_native.system.log import get_logger
from zlayer_native.system.machine.fingerprint import boot_key
lazy from zlayer_native.model.generated.inventory import NetworkSupport, NodeNetwork

#: CAP_NET_ADMIN and CAP_SYS_ADMIN, which root in a container may lack.
_CAPABILITIES = 1 << 12 | 1 << 21
#: A route with a shorter prefix counts as a default route, as VPNs use them.
_PREFIX_MIN = 8
#: Seconds that a program may take.
_PROGRAM_SECS = 30

_log = get_logger(__name__)


class NetworkOffer(NamedTuple):
    """What a node tells the cluster, and the private key that it keeps to itself."""

    announced: "NodeNetwork | None" = None
    private_key: str = ""


def find_program(name: str) -> str | None:
    """Return the path of a program. A service's PATH may lack the sbin folders."""
    return shutil.which(name) or shutil.which(name, path="/usr/sbin:/sbin:/usr/bin")


def run(
    name: str,
    *arguments: str,
    text: str = "",
    pass_fds: Sequence[int] = (),
    env: Mapping[str, str] | None = None,
) -> str:
    """Run a program in this thread's network namespace, and return its output. Blocks.

    Raises:
        OSError: it has failed. The message has the first line of its error output.
    """
    if (program := find_program(name)) is None:
        raise OSError(f"{name} is not installed: see `zlayerd doctor`")
    try:
        result = subprocess.run(  # noqa: S603 - no shell
            [program, *arguments],
            input=text.encode(),
            capture_output=True,
            timeout=_PROGRAM_SECS,
            check=False,
            pass_fds=pass_fds,
            env=env,
            start_new_session=True,
        )
    except subprocess.TimeoutExpired:
        raise OSError(f"{name} has not ended within {_PROGRAM_SECS} s") from None
    if result.returncode:
        first_line = result.stderr.decode(errors="replace").strip().partition("\n")[0]
        raise OSError(f"{name}: {first_line or f'exit code {result.returncode}'}")
    return result.stdout.decode(errors="replace")


def routes() -> Iterator[tuple[str, ipaddress.IPv4Network]]:
    """Yield the link and the destination of each route in this thread's main table."""
    for line in Path("/proc/thread-self/net/route").read_text(errors="replace").splitlines()[1:]:
        link, destination, *_, mask = line.split()[:8]
        first = int(destination, 16).to_bytes(4, sys.byteorder)
        yield link, ipaddress.IPv4Network((first, int(mask, 16).bit_count()), strict=False)


def overlapping_route(addresses: str) -> str:
    """Describe a route of this machine that overlaps a range; empty if there is none."""
    network = ipaddress.IPv4Network(addresses)
    for link, route in routes():
        if (
            route.prefixlen >= _PREFIX_MIN
            and route.overlaps(network)
            and not link.startswith(PREFIX)
        ):
            return f"{route} on {link}"
    return ""


def support_of(settings: NetworkSettings) -> NetworkSupport:
    """Return whether this process can run replicas in networks, or what it lacks."""
    effective = Path("/proc/self/status").read_bytes().partition(b"CapEff:")[2].split()[0]
    if os.geteuid() != 0 or int(effective, 16) & _CAPABILITIES != _CAPABILITIES:
        return "not_root"
    if not (find_program("ip") and find_program("nft")):
        return "no_tools"
    return "range_overlaps" if overlapping_route(settings.range) else "ready"


async def find_offer(guard_folder: Path, node_id: int, settings: NetworkSettings) -> NetworkOffer:
    """Return this node's support for private networks."""
    if os.geteuid() != 0:
        return NetworkOffer()
    try:
        return await Bulkhead("").call(
            "checking for networks", _offer, guard_folder, node_id, settings, secs=LOOK_UP_SECS
        )
    except OSError as error:
        _log.warning("this node runs no replicas in private networks", why=str(error))
        return NetworkOffer()


def _offer(guard_folder: Path, node_id: int, settings: NetworkSettings) -> NetworkOffer:
    support = support_of(settings)
    # A route that has appeared since the hub was made must not cut off running replicas after a
    # restart.
    if support == "range_overlaps" and presence.exists(Places(guard_folder).hub):
        support = "ready"
    has_tunnel = support == "ready" and find_program("wg")
    private, public = (
        _keys(guard_folder.parent / ".tunnel-key", node_id) if has_tunnel else ("", "")
    )
    first = settings.range.partition("/")[0]
    return NetworkOffer(
        {"support": support, "range": first, "port": settings.port, "key": public}, private
    )


def _keys(file: Path, node_id: int) -> tuple[str, str]:
    """Return the private and the public WireGuard key.

    They are replaced at each boot, so a clone or a backup of this machine can't use them.
    """
    owner = f"{boot_key()}/{node_id}"
    with contextlib.suppress(OSError, ValueError):
        private, public, stored_owner = file.read_text().split()
        if stored_owner == owner:
            return private, public
    private = run("wg", "genkey").strip()
    public = run("wg", "pubkey", text=private).strip()
    with contextlib.suppress(OSError):  # On a full disk, the next process generates another key.
        file.touch(0o600)
        file.write_text(f"{private} {public} {owner}\n")
    return private, public
