"""Records where a server's data folder was last used, so that a copy can detect the original."""

import asyncio
import contextlib
import json
import socket
import ssl
from dataclasses import asdict, dataclass, field
from pathlib import Path

from zlayer_native.errors import IdentityError, ServerCopied
from zlayer_native.identity.names import member_uri, server_name
from zlayer_native.model.generated.server_options import ServerOptions
from zlayer_native.model.scalars.addresses import split
from zlayer_native.system.files import private_files as files
from zlayer_native.system.machine import fingerprint

_FILE = "run/last-start.json"
#: Seconds to wait for the original to respond. A moved server's first start is delayed this long.
_RESPONSE_SECS = 3.0


@dataclass(frozen=True)
class LastStart:
    """The record of a server's latest start.

    Attributes:
        place: the machine's boot id and the data folder's id.
        peer_addr: `host:port` at which other servers dialled it; empty if it can't have peers.
        hosts: the hosts of the addresses that its core listened at.
    """

    place: str = ""
    peer_addr: str = ""
    hosts: list[str] = field(default_factory=list)

    @classmethod
    def read(cls, data_dir: Path) -> LastStart:
        """Return the last start; an empty one if its file is missing or damaged."""
        try:
            stored = json.loads(files.read_private(data_dir / _FILE))
            return cls(str(stored["place"]), str(stored["peer_addr"]), list(stored["hosts"]))
        except IdentityError, ValueError, KeyError, TypeError:
            return cls()


def record_start(options: ServerOptions, raft_address: str | None) -> None:
    """Record a start that has succeeded, with its Raft port at `raft_address`."""
    data_dir = Path(options["control_dir"]).parent
    listening = [options["listen"], options.get("dns")]
    peer_addr = ""
    if raft := options.get("raft"):
        listening.append(raft["listen"])
        peer_addr = raft["advertise"] or raft_address or ""
    if static := options.get("static_cluster"):
        listening.append(static["listen"])
        own_addresses = (
            peer["api_addr"] for peer in static["peers"] if peer["id"] == options["node_id"]
        )
        peer_addr = next(own_addresses, "")
    hosts = sorted({split(address)[0] for address in listening if address})
    start = LastStart(_location_id(data_dir), peer_addr, hosts)
    if start != LastStart.read(data_dir):
        with contextlib.suppress(IdentityError):  # A full disk must not prevent the start.
            files.write_private(data_dir / _FILE, json.dumps(asdict(start)).encode())


async def refuse_copy(data_dir: Path, cluster_id: str, node_id: int, ca_pem: str) -> None:
    """Check, before this server listens or votes, that it does not run elsewhere.

    Raises:
        ServerCopied: a server with this id answers where the folder was last used.
    """
    last = LastStart.read(data_dir)
    if (
        last.peer_addr
        and last.place != _location_id(data_dir)
        and await _is_server_running_at(last.peer_addr, cluster_id, node_id, ca_pem)
    ):
        raise ServerCopied(
            f"another machine is server {node_id}, at {last.peer_addr}, and {data_dir}"
            " is a copy of its data folder. Set the folder aside, and add this machine as a new"
            " server; `zlayerd setup server --as-new` with a server token does both. To move the"
            " server, stop it there, and copy its folder again"
        )


def _location_id(data_dir: Path) -> str:
    return f"{fingerprint.boot_id()} {fingerprint.folder_id(data_dir)}"


async def _is_server_running_at(address: str, cluster_id: str, node_id: int, ca_pem: str) -> bool:
    """Whether the server at `address` presents a certificate with this server's id."""
    context = ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT)
    context.set_alpn_protocols(["h2"])
    try:
        context.load_verify_locations(cadata=ca_pem)
        names = await asyncio.to_thread(
            _certificate_names_at, address, context, server_name(cluster_id)
        )
    except OSError, ValueError:
        return False
    return ("URI", member_uri(cluster_id, "server", node_id)) in names


def _certificate_names_at(address: str, context: ssl.SSLContext, name: str) -> tuple[object, ...]:
    with (
        socket.create_connection(split(address), _RESPONSE_SECS) as plain,
        context.wrap_socket(plain, server_hostname=name) as secured,
    ):
        return tuple((secured.getpeercert() or {}).get("subjectAltName", ()))
