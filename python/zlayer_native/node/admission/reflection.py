"""gRPC's reflection service. Its library is imported on the first call, which is rare."""

from collections.abc import AsyncIterator, Sequence
from typing import Any

import grpc
lazy from grpc_reflection.v1alpha import (  # type: ignore[import-untyped]
    reflection,
    reflection_pb2,
)

SERVICE_NAME = "grpc.reflection.v1alpha.ServerReflection"


def handler(names: Sequence[str]) -> grpc.GenericRpcHandler:
    """Return the service for a grpc.aio server; it lists these services and itself."""

    async def respond(requests: AsyncIterator[Any], context: object) -> AsyncIterator[bytes]:
        servicer = reflection.aio.ReflectionServicer([*names, SERVICE_NAME])
        async for response in servicer.ServerReflectionInfo(requests, context):
            yield response.SerializeToString()

    method: grpc.RpcMethodHandler[Any, bytes] = grpc.stream_stream_rpc_method_handler(
        respond, request_deserializer=_parse
    )
    return grpc.method_handlers_generic_handler(SERVICE_NAME, {"ServerReflectionInfo": method})


def _parse(content: bytes) -> Any:
    return reflection_pb2.ServerReflectionRequest.FromString(content)
