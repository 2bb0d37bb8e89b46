"""A process that holds silent sockets on servers' ports, dialled anew when they are closed.

Run as `python -m tests.cluster.support.flood HOST:PORT[=COUNT]...`. It ends with its input.
COUNT replaces the number of sockets of the largest source.
"""

import contextlib
import resource
import select
import socket
import subprocess
import sys
import time
from collections.abc import Iterator, Sequence
from pathlib import Path

#: Silent sockets of each source, on each port.
LARGEST = "127.0.0.2"
SOURCES = {LARGEST: 600, "127.0.0.3": 64, "127.0.0.4": 64, "127.0.0.5": 64}
#: Seconds between two dials, all ports together.
_PACE = 0.001
#: Seconds from round to round over the sockets.
_ROUND = 0.05


@contextlib.contextmanager
def flood(ports: Sequence[str]) -> Iterator[None]:
    """Holds silent sockets on each port until the block ends."""
    command = [sys.executable, "-m", "tests.cluster.support.flood", *ports]
    root = Path(__file__).parents[3]
    with subprocess.Popen(
        command, cwd=root, stdin=subprocess.PIPE, stdout=subprocess.PIPE, text=True
    ) as process:
        try:
            assert process.stdout is not None
            assert process.stdout.readline() == "holding\n"
            yield
            assert process.poll() is None, "the flood ended"
        finally:
            process.kill()


def _dial(source: str, port: tuple[str, int]) -> socket.socket | None:
    dialled = socket.socket()
    try:
        dialled.bind((source, 0))
        dialled.settimeout(1)
        dialled.connect(port)
        dialled.setblocking(False)
    except OSError:  # The server is down.
        dialled.close()
        return None
    return dialled


def _is_open(dialled: socket.socket | None) -> bool:
    if dialled is None:
        return False
    try:
        return dialled.recv(1) != b""
    except BlockingIOError:
        return True
    except OSError:
        return False


def main(ports: Sequence[str]) -> None:
    """Holds the sockets."""
    _, most = resource.getrlimit(resource.RLIMIT_NOFILE)
    resource.setrlimit(resource.RLIMIT_NOFILE, (most, most))
    wanted = []
    # Port by port, so that a cap is reached before the first sockets time out.
    for address, _, largest in (port.partition("=") for port in ports):
        host, _, number = address.rpartition(":")
        counts = SOURCES | ({LARGEST: int(largest)} if largest else {})
        wanted += [
            (source, (host, int(number))) for source in counts for _ in range(counts[source])
        ]
    held = [(source, target, _dial(source, target)) for source, target in wanted]
    print("holding", flush=True)
    while not select.select([sys.stdin], [], [], _ROUND)[0]:
        for at, (source, target, dialled) in enumerate(held):
            if not _is_open(dialled):
                if dialled is not None:
                    dialled.close()
                held[at] = (source, target, _dial(source, target))
                time.sleep(_PACE)


if __name__ == "__main__":
    main(sys.argv[1:])
