"""Ports for servers under test."""

import atexit
import time

from zlayer_native.node.temporary.reserved_ports import ReservedPorts

_ports, _blocks = ReservedPorts(), ReservedPorts()
atexit.register(_ports.release)


def free_port() -> int:
    """Returns a TCP port that nobody listens on, and that no other run of these tests gets."""
    return _ports.port()


def free_ports_for_replicas() -> str:
    """Returns 100 such ports as `services.ports` has them."""
    while (block := _blocks.block()) is None:
        time.sleep(0.1)
    return block


def release_ports_for_replicas() -> None:
    """Gives this process's blocks back: there are only 80 for all runs of the tests."""
    _blocks.release()
