"""Servers whose wall clocks a test moves."""

from collections.abc import Sequence
from pathlib import Path

from tests.cluster.support.servers import OneServer, Servers
from tests.cluster.support.wall_clock import WallClock, build
from tests.harness import ZLAYERD

HOUR = 3600
#: Seconds that a clock is wrong: the cluster's time follows a jump after two or three.
WRONG_SECS = 5.0


class SkewedServers(Servers):
    """Servers with a wall clock each."""

    def __init__(self, root: Path, count: int) -> None:
        super().__init__(root, count, real_times=True)
        library = build(root)
        self.clocks = {
            server.node_id: WallClock(library, server.root / "wall") for server in self.all
        }

    def start(self, server: OneServer, program: Sequence[str] = ZLAYERD) -> None:
        super().start(server, self.clocks[server.node_id].program(program))
