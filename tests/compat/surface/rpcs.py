"""Facts about the public gRPC package: its messages on the wire, and what a server answers."""

from __future__ import annotations

import subprocess
import sys
from collections.abc import Iterable
from pathlib import Path
from typing import Any

import grpc
from google.protobuf import descriptor_pb2, descriptor_pool

from tests.compat.surface.facts import Facts

_TYPE = descriptor_pb2.FieldDescriptorProto.Type
#: Not a protobuf message: a method refuses it at once, and changes nothing.
_UNREADABLE = b"\xff"


def declared(protos: Path) -> list[Any]:
    """Compiles `zlayer.cluster.*` from a folder like `proto/`; returns its methods."""
    names = sorted(str(p.relative_to(protos)) for p in protos.glob("zlayer/cluster/**/*.proto"))
    protoc = [sys.executable, "-m", "grpc_tools.protoc", f"-I{protos}", "--include_imports"]
    compiled = subprocess.check_output([*protoc, "--descriptor_set_out=/dev/stdout", *names])
    pool = descriptor_pool.DescriptorPool()
    for file in descriptor_pb2.FileDescriptorSet.FromString(compiled).file:
        pool.AddSerializedFile(file.SerializeToString())
    services = (s for name in names for s in pool.FindFileByName(name).services_by_name.values())
    return [method for service in services for method in service.methods]


def path_of(method: Any) -> str:
    return f"/{method.containing_service.full_name}/{method.name}"


def messages(methods: Iterable[Any]) -> Facts:
    """Yields the fields of each method by number. A message's name is not on the wire."""
    for method in methods:
        yield (thing := f"message {method.name}")
        for side, message, is_stream in (
            ("request", method.input_type, method.client_streaming),
            ("response", method.output_type, method.server_streaming),
        ):
            yield f"{thing} :: {side} is {'a stream' if is_stream else 'one message'}"
            yield from _fields(f"{thing} {side} ", message, ())


def _fields(thing: str, message: Any, above: tuple[str, ...]) -> Facts:
    if message.full_name in above:
        return
    described = descriptor_pb2.DescriptorProto()
    message.CopyToProto(described)
    for field, proto in zip(message.fields, described.field, strict=True):
        yield (name := f"{thing}.{field.number}")
        repeated = "repeated " if proto.label == proto.LABEL_REPEATED else ""
        yield f"{name} :: is {repeated}{_TYPE.Name(field.type).removeprefix('TYPE_').lower()}"
        yield f"{name} :: is named {field.name}"
        if field.enum_type is not None:
            yield from (f"{name} :: has the value {v.number}" for v in field.enum_type.values)
        if field.message_type is not None:
            yield from _fields(name, field.message_type, (*above, message.full_name))


def served(paths: Iterable[str], address: str, cluster_id: str, identity: Path) -> Facts:
    """Yields the methods that the worker port has, under each of its two TLS names."""
    ca, key, cert = ((identity / f"{name}.pem").read_bytes() for name in ("ca", "key", "cert"))
    for name in ("join", "server"):
        options = [("grpc.ssl_target_name_override", f"{name}.{cluster_id}.zlayer.internal")]
        credentials = grpc.ssl_channel_credentials(ca, key, cert)
        with grpc.secure_channel(address, credentials, options) as channel:
            assert not _is_served(channel, "/zlayer.cluster.v1.Nothing/Nothing")
            yield from (f"rpc {name} {path}" for path in paths if _is_served(channel, path))


def _is_served(channel: grpc.Channel, path: str) -> bool:
    call = channel.stream_stream(path)(iter([_UNREADABLE]), timeout=60, wait_for_ready=True)
    try:
        next(call, None)
    except grpc.RpcError:
        assert call.code() is not grpc.StatusCode.DEADLINE_EXCEEDED, path
        return call.code() is not grpc.StatusCode.UNIMPLEMENTED
    call.cancel()
    return True
