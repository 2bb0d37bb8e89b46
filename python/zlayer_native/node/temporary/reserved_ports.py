"""Reserves ports for temporary servers and replicas, so that temporary clusters don't collide."""

import random
import socket
from collections.abc import Mapping

from zlayer_native.errors import CoreError

#: Below Linux's ephemeral ports, so that no outgoing connection takes a port while its server is
#: down.
_PORTS = range(10_000, 24_000)
#: Size and first ports of the blocks for replicas, in the same range.
_BLOCK = 100
_BLOCKS = range(24_000, 32_000, _BLOCK)


class ReservedPorts:
    """Reservations that last until `release`, or until the process ends.

    Each reservation is a name in the abstract socket namespace. Like the ports, it belongs to the
    network namespace, and it leaves no file behind.

    Args:
        by_purpose: the ports of an earlier run. A purpose gets the same port if that is free.
    """

    def __init__(self, by_purpose: Mapping[str, int] = {}) -> None:
        self._held: list[socket.socket] = []
        #: The port, or the first port of the block, that each named purpose has.
        self.by_purpose = dict(by_purpose)

    def port(self, purpose: str = "") -> int:
        """Reserve a TCP port that nobody listens on.

        Raises:
            CoreError: all are taken.
        """
        if (port := self._reserve(purpose, _PORTS, 1)) is None:
            raise CoreError(f"no TCP port from {_PORTS[0]} to {_PORTS[-1]} is free")
        return port

    def udp_port(self, purpose: str = "") -> int:
        """Reserve a UDP port that nobody has bound; raises as `port`."""
        if (port := self._reserve(purpose, _PORTS, 1, socket.SOCK_DGRAM)) is None:
            raise CoreError(f"no UDP port from {_PORTS[0]} to {_PORTS[-1]} is free")
        return port

    def block(self, purpose: str = "") -> str | None:
        """Reserve 100 ports, written as `services.ports` is; None if all 80 blocks are taken."""
        first = self._reserve(purpose, _BLOCKS, _BLOCK)
        return None if first is None else _format_block(first)

    def release(self) -> None:
        """Release all reservations."""
        while self._held:
            self._held.pop().close()

    def _reserve(
        self, purpose: str, firsts: range, count: int, kind: int = socket.SOCK_STREAM
    ) -> int | None:
        # Ignore a test's random seed, so that two runs don't try the ports in the same order.
        start = random.SystemRandom().randrange(len(firsts))
        if (former := self.by_purpose.get(purpose, 0)) in firsts:
            start = firsts.index(former)
        for offset in range(len(firsts)):
            first = firsts[(start + offset) % len(firsts)]
            lock = socket.socket(socket.AF_UNIX)
            try:
                lock.bind(f"\0zlayer-port-{first}")
                for port in range(first, first + count):
                    with socket.socket(type=kind) as probe:
                        if first == former and kind == socket.SOCK_STREAM:
                            # The connections of the earlier run may still be in TIME_WAIT.
                            probe.setsockopt(socket.SOL_SOCKET, socket.SO_REUSEADDR, 1)
                        probe.bind(("", port))
            except OSError:
                lock.close()
                continue
            self._held.append(lock)
            if purpose:
                self.by_purpose[purpose] = first
            return first
        return None


def shared_block() -> str:
    """Return an unreserved block of ports. A replica whose port is taken restarts on another."""
    return _format_block(random.SystemRandom().choice(_BLOCKS))


def _format_block(first: int) -> str:
    return f"{first}-{first + _BLOCK - 1}"
