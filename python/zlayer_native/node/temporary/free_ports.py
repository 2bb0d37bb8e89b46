"""Finds free ports for servers whose addresses must be known before they start."""

import socket


def free_ports(count: int) -> list[int]:
    """Find free ports. They are all bound at the same time, so that they are distinct."""
    probes = [socket.socket() for _ in range(count)]
    try:
        for probe in probes:
            probe.bind(("127.0.0.1", 0))
        return [int(probe.getsockname()[1]) for probe in probes]
    finally:
        for probe in probes:
            probe.close()
