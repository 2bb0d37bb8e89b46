"""The messages of `zlayer.cluster.v1`, compiled from the protos into a pool of their own."""

import subprocess
import sys
from functools import cache
from pathlib import Path
from typing import Any

from google.protobuf import descriptor_pb2, descriptor_pool, message_factory

PROTOS = Path(__file__).parents[2] / "proto"
PACKAGE = "zlayer.cluster.v1"


@cache
def _pool() -> descriptor_pool.DescriptorPool:
    names = ("control_plane", "coordination", "enrollment", "member")
    files = [f"zlayer/cluster/v1/{name}.proto" for name in names]
    done = subprocess.run(
        [
            *(sys.executable, "-m", "grpc_tools.protoc", f"-I{PROTOS}", "--include_imports"),
            "--descriptor_set_out=/dev/stdout",
            *files,
        ],
        capture_output=True,
        check=True,
        timeout=60,
    )
    # A pool of its own: the default one has the product's generated files by the same names.
    pool = descriptor_pool.DescriptorPool()
    for file in descriptor_pb2.FileDescriptorSet.FromString(done.stdout).file:
        pool.AddSerializedFile(file.SerializeToString())
    return pool


def message(name: str) -> Any:
    """The class of a message."""
    return message_factory.GetMessageClass(_pool().FindMessageTypeByName(f"{PACKAGE}.{name}"))
