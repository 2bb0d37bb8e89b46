"""Probes of the network path to a server."""

import asyncio
import contextlib
import os
import socket
from functools import partial

import grpc.aio
from grpc_reflection.v1alpha import reflection_pb2  # type: ignore[import-untyped]  # no stubs

from zlayer_native.enrollment.call import call_server
from zlayer_native.enrollment.dial import Trust, normal_address
from zlayer_native.errors import EnrollmentError
from zlayer_native.model.scalars.addresses import split
from zlayer_native.node.admission import reflection
from zlayer_native.system.network.address_race import first_address

#: Seconds for a TCP connection, which allows for three lost packets, and for an echo.
_CONNECT_SECS, _ECHO_SECS = 8, 15
#: Size of the MTU probe: above a jumbo frame, and below the Enrollment service's response limit.
_LARGE_BYTES = 10_000
LOWER_MTU = (
    "lower the MTU of this machine's interface to that of the path (try `ip link set DEVICE mtu"
    " 1280`, and restart the daemon), or let ICMP through the firewalls"
)


async def why_closed(address: str) -> str:
    """Return why no TCP connection to `host:port` can be made; empty if one can."""
    host, port = split(address)

    async def connect(ip: str) -> None:
        loop = asyncio.get_running_loop()
        transport, _ = await loop.create_connection(asyncio.Protocol, ip, port)
        transport.abort()

    try:
        async with asyncio.timeout(_CONNECT_SECS):
            await first_address(host, port, connect)
    except TimeoutError:
        return "no answer"
    except socket.gaierror:
        return f"the name {host} does not resolve"
    except OSError as error:
        return os.strerror(error.errno).lower() if error.errno else str(error)
    return ""


async def drops_large_packets(server: str, trust: Trust) -> bool:
    """Whether a worker port echoes a small message, but not a large one."""

    async def times_out(size: int) -> bool:
        try:
            async with asyncio.timeout(_ECHO_SECS):
                await call_server(normal_address(server), trust, partial(_echo, size))
        except TimeoutError:
            return True
        return False

    with contextlib.suppress(EnrollmentError):  # Other checks report a server that is down.
        # Probe twice, because a briefly stalled server also causes a timeout.
        return (
            await times_out(_LARGE_BYTES)
            and not await times_out(0)
            and await times_out(_LARGE_BYTES)
        )
    return False


async def _echo(size: int, channel: grpc.aio.Channel) -> None:
    """Send bytes in both directions: a gRPC reflection response quotes its request."""
    request = reflection_pb2.ServerReflectionRequest(list_services="x" * size)
    method = f"/{reflection.SERVICE_NAME}/ServerReflectionInfo"
    await channel.unary_unary(method)(request.SerializeToString())
