"""Starts and stops the DNS server of one replica, `zlayer-guard resolve`. All calls block."""

import contextlib
import os
import socket
from pathlib import Path

from zlayer_native.errors import ZLayerError
from zlayer_native.replicas.guard_program import find_guard
from zlayer_native.replicas.network import kernel
from zlayer_native.replicas.network.places import RESOLVER_ADDRESS
from zlayer_native.replicas.network.support import run
from zlayer_native.system.files import presence
from zlayer_native.system.files.deletion import temporary_folder

#: The port that the resolver really listens on, so that the replica can bind port 53. IANA
#: reserves it, and it is never an ephemeral port.
_PORT = 1023
#: These rules rewrite the port in both directions. NAT would turn on connection tracking for all
#: of the replica's traffic, and a flood of queries would fill the tracking table.
_RULES = f"""
table ip zlayer-dns {{
    chain redirect-port {{
        type filter hook output priority -300
        ip daddr {RESOLVER_ADDRESS} udp dport 53 udp dport set {_PORT}
        ip daddr {RESOLVER_ADDRESS} tcp dport 53 tcp dport set {_PORT}
        ip saddr {RESOLVER_ADDRESS} udp sport {_PORT} udp sport set 53
        ip saddr {RESOLVER_ADDRESS} tcp sport {_PORT} tcp sport set 53
    }}
}}
"""


def keep_running(folder: Path, namespace: Path) -> None:
    """Start a resolver for a network namespace unless one runs. It outlives this process.

    A resolver holds a named pipe in `folder` open for reading, and exits once that pipe has data.
    So any later daemon can find and stop the resolver without its process id.

    Raises:
        OSError: the resolver can't start.
    """
    pipe = folder / f"{namespace.stat().st_ino}.stop"
    if _write_to_reader(pipe, b""):
        return
    with contextlib.ExitStack() as opened:
        with kernel.inside(namespace):
            udp = opened.enter_context(socket.socket(type=socket.SOCK_DGRAM))
            tcp = opened.enter_context(socket.socket())
            if not presence.exists(pipe):
                kernel.load_rules(_RULES)
                os.mkfifo(pipe, 0o600)
        tcp.setsockopt(socket.SOL_SOCKET, socket.SO_REUSEADDR, 1)
        udp.bind((RESOLVER_ADDRESS, _PORT))
        tcp.bind((RESOLVER_ADDRESS, _PORT))
        tcp.listen()
        stop_requests = opened.enter_context(pipe.open("r+b", buffering=0))
        _start(folder, [udp.fileno(), tcp.fileno(), stop_requests.fileno()])


def stop(folder: Path) -> None:
    """Tell the resolver of a folder to exit, if one runs."""
    for pipe in folder.glob("*.stop"):
        _write_to_reader(pipe, b"\n")


def try_out() -> None:
    """Raise `OSError` if a resolver can't start on this node. Nothing is left running."""
    run("nft", "--check", "-f", "-", text=_RULES)
    with temporary_folder() as folder, contextlib.ExitStack() as opened:
        folder.chmod(0o755)
        # Without a file of names, the resolver exits before it uses its descriptors.
        _start(folder, [opened.enter_context(socket.socket()).fileno() for _ in range(3)])


def _start(folder: Path, descriptors: list[int]) -> None:
    try:
        program = str(find_guard())
    except ZLayerError as error:
        raise OSError(str(error)) from None
    # The daemon's environment may have credentials.
    run(program, "resolve", str(folder), *map(str, descriptors), pass_fds=descriptors, env={})


def _write_to_reader(pipe: Path, data: bytes) -> bool:
    """Write to a named pipe, and return whether a process has it open for reading."""
    try:
        with os.fdopen(os.open(pipe, os.O_WRONLY | os.O_NONBLOCK), "wb", buffering=0) as writer:
            writer.write(data)
    except OSError:
        return False
    return True
