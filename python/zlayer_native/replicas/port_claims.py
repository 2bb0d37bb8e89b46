"""Keeps the workers of one machine from starting two replicas with the same port.

The guard refuses a port that a process listens on, but a program needs time before it listens. If
another worker's replica took the port meanwhile, it would answer the health checks of both.
"""

import errno
import socket
from collections.abc import Collection, Iterator

from zlayer_native.model.generated.session import NewReplica
from zlayer_native.replicas.driver import CannotStart

#: Any account can take a claim's name, so a claim must not decide about a privileged port.
_PORT_MIN = 1024


class PortClaims:
    """The ports of one worker's replicas.

    A claim is a name in the abstract socket namespace. Like the port, that name belongs to the
    network namespace, and the kernel frees it when this process ends.
    """

    def __init__(self) -> None:
        self._sockets: dict[int, socket.socket] = {}
        self._ports_by_fence: dict[int, list[int]] = {}

    def __bool__(self) -> bool:
        """Return whether any replica has a claim."""
        return bool(self._ports_by_fence)

    def claim(self, replica: NewReplica, *, is_running: bool = False) -> None:
        """Claim a replica's ports.

        Raises:
            CannotStart: another worker has claimed a port of a service's new replica. Tasks are
                never refused, since all ranks of a job get a port that only the first one uses.
        """
        if ports := [*_ports_to_claim(replica)]:
            self._ports_by_fence[replica["fence"]] = ports
        for port in ports:
            if self._is_claimed_elsewhere(port) and not (is_running or replica.get("lane")):
                reason = f"port {port} is in use by another process"
                raise CannotStart(reason, cause={"port_taken": port})

    def keep_only(self, fences: Collection[int]) -> None:
        """Release the claims of all other replicas."""
        claims = self._ports_by_fence.items()
        self._ports_by_fence = {fence: ports for fence, ports in claims if fence in fences}
        for port in {*self._sockets}.difference(*self._ports_by_fence.values()):
            self._sockets.pop(port).close()

    def _is_claimed_elsewhere(self, port: int) -> bool:
        """Try to claim a port, and return whether another worker was first."""
        if port not in self._sockets:
            claim = socket.socket(socket.AF_UNIX)
            try:
                claim.bind(f"\0zlayer-replica-port-{port}")
            except OSError as error:
                claim.close()
                return error.errno == errno.EADDRINUSE
            self._sockets[port] = claim
        return False


def _ports_to_claim(replica: NewReplica) -> Iterator[int]:
    """Yield the replica's `auto` ports on the node, and its fixed ones if it has a health check."""
    spec = replica["spec"]
    for declared, port in zip(spec["place"]["ports"], replica["ports"], strict=False):
        if port >= _PORT_MIN and (declared["port"] == 0 or spec["health"] is not None):
            yield port
