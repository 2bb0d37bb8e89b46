"""Owner of the process that listens on a loopback port, as the kernel lists it.

Any user of a machine can listen on the API's port while the server is down. The server's own admin
secret is not sent to such a listener.
"""

import ipaddress
import os
import sys
from collections.abc import Iterator
from pathlib import Path

from zlayer_native.errors import ApiError

_TABLES = (Path("/proc/net/tcp"), Path("/proc/net/tcp6"))
#: State of a listening socket in these tables.
_LISTEN = "0A"
#: Root may read every secret anyway.
_ROOT = 0


def check_listener(port: int, secret_file: Path) -> None:
    """Refuse to send a server's own secret to a listener of another user.

    A port that nobody listens on here is no fault: the connection may be forwarded elsewhere.

    Args:
        port: that the secret is sent to, on this machine.
        secret_file: in the server's data directory; its owner is the server's user.

    Raises:
        ApiError: a user that is neither root, nor this one, nor the file's owner listens there.
    """
    if sys.platform != "linux":  # No server runs here.
        return
    try:
        trusted = {_ROOT, os.geteuid(), secret_file.stat().st_uid}
    except OSError:
        return
    strangers = set(listeners(port)) - trusted
    if strangers:
        raise ApiError(
            f"the API secret is not sent to port {port}: user {min(strangers)} listens there, and"
            f" {secret_file} belongs to another user",
            code="listener_not_trusted",
            hint="is `zlayerd server` running? set its address with --addr or ZLAYER_ADDR",
        )


def listeners(port: int) -> Iterator[int]:
    """Yield the user id of each socket that accepts loopback connections on a port."""
    for table in _TABLES:
        try:
            lines = table.read_text().splitlines()[1:]
        except OSError:  # Not on every system.
            continue
        for line in lines:
            fields = line.split()
            address, _, number = fields[1].rpartition(":")
            if fields[3] == _LISTEN and int(number, 16) == port and _takes_loopback(address):
                yield int(fields[7])


def _takes_loopback(text: str) -> bool:
    """Whether an address from /proc/net/tcp (32-bit words in host order) covers loopback."""
    words = (int(text[at : at + 8], 16) for at in range(0, len(text), 8))
    address = ipaddress.ip_address(b"".join(word.to_bytes(4, sys.byteorder) for word in words))
    return address.is_loopback or address.is_unspecified
