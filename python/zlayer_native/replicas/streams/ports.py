"""The stream kind `port-forward`: one TCP connection to a port of a replica."""

import asyncio
import contextlib
import fcntl
import socket
from pathlib import Path

from zlayer_native.errors import Refused
from zlayer_native.model.streams.frames import CHUNK_BYTES
from zlayer_native.model.streams.stream import Stream
from zlayer_native.model.streams.tunnel import tunnel
from zlayer_native.replicas.assigned import ports_of
from zlayer_native.replicas.network.kernel import inside
from zlayer_native.replicas.network.places import Places
from zlayer_native.replicas.streams.call import Call

_CONNECT_SECS = 5.0
_PORT_MAX = 65_535
_SIOCGIFADDR = 0x8915


async def serve(stream: Stream, call: Call) -> None:
    """Answer with the `port` number, then connect to it unless the request is only a `check`."""
    request, _ = await stream.receive()
    if (replica := call.assignment(call.fence)) is None:
        raise Refused(f"{call.label} is stopping", code="not_running")
    ports, wanted = ports_of(replica), str(request["port"])
    number = ports.get(wanted) or next(
        (port for port in ports.values() if str(port) == wanted), None
    )
    is_private = "network" in replica["spec"]
    # In its own network namespace, every port belongs to the replica.
    if is_private and wanted.isdecimal() and 0 < int(wanted[:6]) <= _PORT_MAX:
        number = number or int(wanted[:6])
    if number is None:
        known = ", ".join(f"{name} ({port})" for name, port in ports.items())
        hint = f"choose one of {known}" if known else "declare it under `ports`"
        raise Refused(f"{call.label} has no port {wanted}: {hint}", code="invalid")
    if request.get("check"):
        return await stream.send({"port": number})
    namespace = Places(call.processes.folder).namespace(call.fence) if is_private else None
    address = _address_in(namespace) if namespace else replica.get("address")
    for host in filter(None, ("127.0.0.1", "::1", address)):
        with contextlib.suppress(OSError):
            async with asyncio.timeout(_CONNECT_SECS):
                reader, writer = await _connect(host, number, namespace)
            break
    else:
        raise Refused(f"{call.label} does not listen on its port {number}", code="failed")
    with contextlib.closing(writer):
        await stream.send({"port": number})
        await tunnel(stream, reader, writer)
    return await stream.send({"done": True})


def _address_in(namespace: Path) -> str | None:
    """Return the address of a namespace's `eth0`."""
    with contextlib.suppress(OSError), inside(namespace), socket.socket() as probe:
        return socket.inet_ntoa(fcntl.ioctl(probe, _SIOCGIFADDR, b"eth0".ljust(40, b"\0"))[20:24])
    return None


async def _connect(
    host: str, port: int, namespace: Path | None
) -> tuple[asyncio.StreamReader, asyncio.StreamWriter]:
    with inside(namespace) if namespace else contextlib.nullcontext():
        connection = socket.socket(socket.AF_INET6 if ":" in host else socket.AF_INET)
    try:
        connection.setblocking(False)
        connection.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
        await asyncio.get_running_loop().sock_connect(connection, (host, port))
        return await asyncio.open_connection(sock=connection, limit=CHUNK_BYTES)
    except BaseException:
        connection.close()
        raise
