"""Five processes share a replicated list while servers and the processes themselves fail."""

import contextlib
import itertools
import json
import math
import random
import signal
import subprocess
import sys
from collections import Counter
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

import pytest

from tests.cluster.support.namespaces import Network, why_not
from tests.cluster.support.server_faults import Faults
from tests.cluster.support.servers import servers
from tests.harness import eventually
from tests.patience import LONG_PATIENCE

pytestmark = [pytest.mark.cluster, pytest.mark.timeout(900)]

PROCESSES = 5
#: The host of those processes; the three servers come before.
CLIENTS = 4
#: Writes of parts during a pause. They exceed a server's history of 16 MiB and a stream's buffers.
PADDED_WRITES = 70


class CallerProcesses:
    """Processes of `replicated_caller.py`, and the events that they have logged."""

    def __init__(self, exits, root, running, network, seed, options):
        self.root = root
        self.events = []
        self._exits = exits
        self._log = exits.enter_context((root / "events").open("ab"))
        self._unread = exits.enter_context((root / "events").open("rb"))
        self._partial_line = b""
        token = running.token("--role", "client", "--allow", "kv:rw:journal/")
        program = [sys.executable, "-m", "tests.cluster.support.replicated_caller", str(root)]
        self._program = network.program(CLIENTS, program) if network else program
        self._arguments = [str(seed), token, *(server.workers for server in running.all), *options]
        self._names = map(str, itertools.count())
        self.processes = [self._start() for _ in range(PROCESSES)]

    def _start(self):
        command = [*self._program, next(self._names), *self._arguments]
        process = subprocess.Popen(command, stdout=self._log, cwd=Path(__file__).parents[3])
        self._exits.enter_context(process)
        self._exits.callback(process.kill)
        return process

    def count(self, event):
        """Reads the new events, replaces killed processes, and counts one kind of event."""
        *lines, self._partial_line = (self._partial_line + self._unread.read()).split(b"\n")
        self.events += map(json.loads, lines)
        for index, process in enumerate(self.processes):
            if process.poll() == -signal.SIGKILL:
                self.processes[index] = self._start()
            else:
                assert not process.returncode, "a process has failed"
        return sum(logged["event"] == event for logged in self.events)

    def wait(self, event, count):
        eventually(lambda: self.count(event) >= count, within=LONG_PATIENCE, what=event)

    def pause_beyond_the_history(self, rng):
        (self.root / "pad").touch()
        self.wait("wrote parts", self.count("wrote parts") + 10)
        paused = rng.choice(self.processes)
        paused.send_signal(signal.SIGSTOP)
        self.wait("wrote parts", self.count("wrote parts") + PADDED_WRITES)
        paused.send_signal(signal.SIGCONT)
        (self.root / "pad").unlink()

    def finish(self):
        (self.root / "stop").touch()
        self.wait("stopped", PROCESSES)
        (self.root / "report").touch()
        self.wait("copy", PROCESSES)
        return self.events


@contextlib.contextmanager
def callers(root, seed, *options):
    with contextlib.ExitStack() as exits:
        network = None if why_not() else exits.enter_context(Network(CLIENTS))
        running = exits.enter_context(servers(root, 3, network, real_times=True))
        processes = CallerProcesses(exits, root, running, network, seed, options)
        processes.wait("appended", 50)
        yield processes, Faults(running, seed, network, CLIENTS)


def violations(events):
    """Returns the promises that a history breaks. The final list gives the order of all calls."""

    def logged(kind):
        return [event for event in events if event["event"] == kind]

    final, *others = (event["entries"] for event in logged("copy"))
    began = {event["entry"]: event["at"] for event in logged("began")}
    appended, reads = logged("appended"), logged("read")
    found = set()
    if any(other != final for other in others):
        found.add("copies differ")
    if max(Counter(final).values()) > 1:
        found.add("applied twice")
    if any(event["is_torn"] for event in reads + logged("copy")):
        found.add("partial commit")
    if {event["entry"] for event in logged("refused")}.intersection(final):
        found.add("refused but applied")
    if any(final[one["position"] - 1 :][:1] != [one["entry"]] for one in appended):
        found.add("lost or moved")
    if any(final[: one["length"]][-1:] != one["last"] for one in reads):
        found.add("read of another list")
    # Linearizable: no call ended before a call that precedes it in the list began.
    ended = {event["entry"]: event["at"] for event in appended}
    calls = [(at, began[entry], ended.get(entry, math.inf)) for at, entry in enumerate(final, 1)]
    calls += [(read["length"] + 0.5, read["began"], read["at"]) for read in reads]
    latest_beginning = -math.inf
    for _, beginning, end in sorted(calls):
        if end < latest_beginning:
            found.add("not linearizable")
        latest_beginning = max(latest_beginning, beginning)
    return found


@pytest.mark.parametrize(
    ("seed", "rounds"), [(1, 1), pytest.param(2, 8, marks=pytest.mark.slow, id="long")]
)
def test_every_acknowledged_command_is_applied_once_in_one_order(tmp_path: Path, seed, rounds):
    rng = random.Random(seed)
    with callers(tmp_path, seed) as (processes, faults), ThreadPoolExecutor(1) as thread:
        for number in range(1, rounds + 1):
            while faults.done.total() < 5 * number:  # Each kind of fault.
                fault = thread.submit(faults.run, 0.1)
                eventually(
                    lambda fault=fault: processes.count("appended") and fault.done(),
                    within=LONG_PATIENCE,
                    what="the end of a fault",
                )
                fault.result()
            processes.pause_beyond_the_history(rng)
        for event in (
            "fell behind",
            "killed in a commit",
            "cancelled",
            "lost a response",
            "repeated",
        ):
            processes.wait(event, 1)
        events = processes.finish()
    print(Counter(event["event"] for event in events), faults.done, faults.of_leaders)
    assert violations(events) == set()
    assert faults.of_leaders > 0

    read = max((event for event in events if event["event"] == "read"), key=lambda one: one["at"])
    assert violations([*events, {**read, "length": 0, "last": []}]) == {"not linearizable"}


@pytest.mark.parametrize(
    ("bug", "violation"),
    [("double-application", "applied twice"), ("partial-commit", "partial commit")],
)
def test_a_planted_bug_is_caught(tmp_path: Path, bug, violation):
    with callers(tmp_path, 1, "--plant", bug) as (processes, _):
        processes.wait("planted", 1)
        processes.wait("appended", processes.count("appended") + 50)
        assert violation in violations(processes.finish())
