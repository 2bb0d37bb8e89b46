"""Following the log of a program that writes 5 MB a second loses and repeats no line."""

import re
from collections import Counter

import pytest

from tests.harness import event_kinds
from tests.programs.fleet import Fleet, Follower, Replica, Service
from tests.requirements import require

pytestmark = [pytest.mark.cluster, pytest.mark.slow, pytest.mark.timeout(600)]

_LINE = re.compile(rb"noisy\.0 \| (\d+) (\d{240})\n")
#: The last line of a replica, which the stop signal may have cut.
_CUT_LINE = re.compile(rb"noisy\.0 \| \d*( \d*)?\n")
#: Two seconds of output.
_LINES_OF_A_STEP = 40_000


class Tally:
    """Reads what the follower prints, and checks that each replica's lines count up from 1."""

    def __init__(self, follower: Follower) -> None:
        self._path = follower.output
        self._position = 0
        self.lines: Counter[int] = Counter()
        self.cut = 0
        self.ends = 0

    def read(self) -> Tally:
        with self._path.open("rb") as output:
            output.seek(self._position)
            for line in output:
                if not line.endswith(b"\n"):
                    break
                self._position += len(line)
                if found := _LINE.fullmatch(line):
                    fence = int(found[1])
                    self.lines[fence] += 1
                    assert int(found[2]) == self.lines[fence], f"a gap or a repeat in {fence}"
                elif _CUT_LINE.fullmatch(line):
                    self.cut += 1
                else:
                    assert line.startswith(b"noisy.0 * "), line
                    self.ends += line.startswith(b"noisy.0 * ended")
        return self


def test_every_line_arrives_once_and_the_worker_stays_connected(fleet: Fleet):
    require(pv="pv", by="test-programs-setup")
    zlayerd = fleet.cluster.cli
    revision = fleet.cluster.revision()
    service = Service(fleet, "noisy")
    service.apply(wait=True)
    with service.following() as follower:
        tally = Tally(follower)

        def goes_on(version: int, *, apart_from: str = "") -> Replica:
            (replica,) = service.settled(version, apart_from=apart_from)
            fence = replica["fence"]
            wanted = tally.read().lines[fence] + _LINES_OF_A_STEP
            service.wait(lambda: tally.read().lines[fence] >= wanted, f"line {wanted} of {fence}")
            return replica

        goes_on(1)
        service.apply(wait=True, RELEASE="2")
        drained = goes_on(2)["node_name"]
        zlayerd("node", "drain", drained)
        node = goes_on(2, apart_from=drained)["node_name"]
        events = fleet.cluster.events(revision)
        assert "suspect" not in event_kinds(events, drained) + event_kinds(events, node)
        assert follower.errors.read_text() == ""

        with fleet.daemon_killed(node):
            assert "suspect" in event_kinds(fleet.cluster.events(revision), node)
        goes_on(2)
        service.wait(lambda: tally.read().ends == 2, "the ends of the first two replicas")
        zlayerd("service", "rm", "noisy", "--yes")
        service.wait_removed()
    assert fleet.processes() == []
    assert len(tally.read().lines) == 3
    assert tally.cut <= 3
