"""A single gRPC call to a server whose identity is verified first."""

from collections.abc import Awaitable, Callable

import grpc.aio

from zlayer_native.enrollment.dial import Trust, check_server, open_channel
from zlayer_native.enrollment.rpc_errors import error_from_rpc


async def call_server[Result](
    address: str, trust: Trust, work: Callable[[grpc.aio.Channel], Awaitable[Result]]
) -> Result:
    """Run `work` on a channel to the server.

    Raises:
        EnrollmentError: the server is not this cluster's, is unreachable, or rejected the call.
    """
    verified = await check_server(address, trust)
    try:
        async with open_channel(verified, trust) as channel:
            return await work(channel)
    except grpc.aio.AioRpcError as error:
        raise error_from_rpc(error, address) from None
