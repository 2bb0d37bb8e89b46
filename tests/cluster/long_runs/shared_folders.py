"""Starts, ends, kills, stops and resumes eight processes that share a folder, or three peers.

What they saw of each key must be linearizable, and no two holders of a lock may both write. After
every few operations all of them run again, and each must then make a write under the lock.

`python -m tests.cluster.long_runs.shared_folders --operations 1000 --folders 3` prints a report.
"""

import argparse
import contextlib
import itertools
import json
import multiprocessing
import os
import random
import shutil
import signal
import sys
import tempfile
import time
from collections import Counter
from dataclasses import dataclass
from multiprocessing.process import BaseProcess
from pathlib import Path
from typing import Any

import psutil

from tests.cluster.long_runs.linearizable import failure
from tests.cluster.support.folder_user import COUNTER, TTL, FolderUser, read_history
from tests.cluster.support.linearizability import OPEN, Call
from tests.harness import eventually
from tests.patience import LONG_PATIENCE
from tests.ports import free_port
from zlayer_native import blocking
from zlayer_native.identity.authority import Authority
from zlayer_native.identity.key_file import export_key_file
from zlayer_native.node.folder.serving_record import ServingRecord

PROCESSES = 8
#: Operations between two checks that all processes can work.
ROUND = 20
#: Longest pause after an operation, in seconds.
PAUSE = 0.5


@dataclass
class Slot:
    """One of the eight processes, through all of its starts."""

    keywords: dict[str, Any]
    process: BaseProcess | None = None
    history: Path = Path()
    is_stopped: bool = False

    def signal(self, number: int) -> None:
        os.kill(self.process.pid, number)

    def serves(self) -> bool:
        record = ServingRecord.read(self.keywords["data_dir"])
        return bool(record and self.process and record.pid == self.process.pid)

    def has_counted_since(self, since: float) -> bool:
        assert self.process.is_alive(), f"a process has ended with {self.process.exitcode}"
        return any(call.began > since for call in counter_writes(read_history(self.history)))


class Processes:
    """The processes, and the operations on them. They are forks, which start quickly."""

    def __init__(self, root: Path, folders: int, seed: int) -> None:
        self._root, self._seed = root, seed
        self._chance = random.Random(seed)
        self._started: list[BaseProcess] = []
        self._exiting: list[BaseProcess] = []
        keywords = itertools.cycle(keywords_of_folders(root, folders))
        self.slots = [Slot(next(keywords)) for _ in range(PROCESSES)]
        self.operations: Counter[str] = Counter()
        #: Ids of the processes that were seen serving a folder.
        self.servers: set[int] = set()

    def start(self, slot: Slot) -> None:
        slot.history = self._root / f"{len(self._started)}.history"
        user = FolderUser(slot.history, f"{self._seed}-{len(self._started)}")
        slot.process = multiprocessing.get_context("fork").Process(
            target=user.run, args=[slot.keywords]
        )
        # The signals wait until the child has its handlers.
        before = signal.pthread_sigmask(signal.SIG_BLOCK, (signal.SIGTERM, signal.SIGUSR1))
        slot.process.start()
        signal.pthread_sigmask(signal.SIG_SETMASK, before)
        self._started.append(slot.process)

    def exit(self, slot: Slot) -> None:
        self.resume(slot)
        slot.process.terminate()
        self._exiting.append(slot.process)
        slot.process = None

    def kill(self, slot: Slot) -> None:
        assert slot.process.is_alive(), f"a process has ended with {slot.process.exitcode}"
        slot.process.kill()
        slot.process, slot.is_stopped = None, False

    def stop(self, slot: Slot) -> None:
        slot.signal(signal.SIGSTOP)
        slot.is_stopped = True

    def resume(self, slot: Slot) -> None:
        slot.signal(signal.SIGCONT)
        slot.is_stopped = False

    def operate(self) -> None:
        """Makes one random operation; a third of them hit a serving process."""
        serving = [slot for slot in self.slots if slot.serves()]
        self.servers.update(slot.process.pid for slot in serving)
        slot = self._chance.choice(
            serving if self._chance.random() < 1 / 3 and serving else self.slots
        )
        if slot.process is None:
            operation = self.start
        elif slot.is_stopped:
            operation = self._chance.choice([self.resume, self.resume, self.kill])
        else:
            operation = self._chance.choice([self.exit, self.kill, self.stop])
        operation(slot)
        self.operations[operation.__name__] += 1
        time.sleep(self._chance.uniform(0, PAUSE))

    def recover(self) -> None:
        """Lets all processes run, and waits until each of them has counted."""
        for slot in self.slots:
            (self.start if slot.process is None else self.resume)(slot)
        self._wait_for_counts(self.slots)

    def _wait_for_counts(self, slots: list[Slot]) -> None:
        since = time.monotonic()
        for slot in slots:
            what = f"process {slot.process.pid} counts"
            eventually(lambda s=slot: s.has_counted_since(since), within=LONG_PATIENCE, what=what)

    def stop_a_holder(self) -> None:
        """Stops a guest between its read and its write, until another process has counted."""
        guest = self._chance.choice([slot for slot in self.slots if not slot.serves()])
        guest.signal(signal.SIGUSR1)
        status = psutil.Process(guest.process.pid).status
        eventually(lambda: status() == "stopped", within=LONG_PATIENCE, what="a holder stops")
        self._wait_for_counts([next(slot for slot in self.slots if slot is not guest)])
        self.recover()

    def plant_second_server(self) -> None:
        """Replaces the folder with a copy, whose locks are free: a new process serves it too."""
        (server,) = (slot for slot in self.slots if slot.serves())
        folder, original = server.keywords["data_dir"], self._root / "original"
        self.stop(server)
        self.kill(next(slot for slot in self.slots if slot is not server))
        shutil.copytree(folder.rename(original), folder, ignore=shutil.ignore_patterns("*.sock"))
        self.recover()
        self.recover()

    def exit_all(self) -> list[int | None]:
        """Ends the processes; returns the exit codes of all that were ever asked to exit."""
        for slot in self.slots:
            self.exit(slot)
        for process in self._exiting:
            process.join(LONG_PATIENCE)
        return [process.exitcode for process in self._exiting]

    def close(self) -> None:
        for process in self._started:
            process.kill()
            process.join()


def keywords_of_folders(root: Path, count: int) -> list[dict[str, Any]]:
    """Returns the arguments of `Cluster.open` for one folder, or for each of several peers."""
    if count == 1:
        return [{"data_dir": root / "data", "timeout": TTL}]
    Authority.create(root / "ca")
    (keys := root / "cluster.keys").write_bytes(export_key_file(root / "ca"))
    peers = {number: f"127.0.0.1:{free_port()}" for number in range(1, count + 1)}
    common = {"keys_file": keys, "peers": peers, "timeout": TTL}
    return [{"data_dir": root / f"data-{peer}", "node_id": peer, **common} for peer in peers]


def counter_writes(outcomes: list[Call | str]) -> list[Call]:
    """Returns the acknowledged writes of the counter."""
    return [
        call for call in outcomes if isinstance(call, Call) and call.key == COUNTER and call.made
    ]


def lock_violations(writes: list[Call]) -> list[str]:
    """Returns the successive writes of the counter whose count or fence did not rise."""
    values = [call.value for call in sorted(writes, key=lambda call: call.made)]
    return [
        f"{earlier!r}, then {later!r}"
        for earlier, later in itertools.pairwise(values)
        if any(int(earlier.split()[at]) >= int(later.split()[at]) for at in (0, 1))
    ]


def run(root: Path, arguments: argparse.Namespace) -> dict[str, Any]:
    """Makes the operations, and returns the report."""
    blocking.Cluster.open(data_dir=root / "imports").close()  # The forks inherit its imports.
    with contextlib.closing(Processes(root, arguments.folders, arguments.seed)) as processes:
        processes.recover()
        for operations in itertools.batched(range(arguments.operations), ROUND, strict=False):
            for _ in operations:
                processes.operate()
            processes.recover()
            processes.stop_a_holder()
        if arguments.plant_second_server:
            processes.plant_second_server()
        exit_codes = processes.exit_all()
    outcomes = [outcome for file in root.glob("*.history") for outcome in read_history(file)]
    calls = [outcome for outcome in outcomes if isinstance(outcome, Call)]
    return {
        "seed": arguments.seed,
        "operations": processes.operations,
        "servers": len(processes.servers),
        "calls": Counter(call.kind for call in calls),
        "unknown_outcomes": sum(call.ended == OPEN for call in calls),
        "writes_under_the_lock": len(counter_writes(outcomes)),
        "writes_refused_after_loss": outcomes.count("LockNotHeld"),
        "failed_exits": [code for code in exit_codes if code != 0],
        "smallest_failure": failure(calls),
        "lock_violations": lock_violations(counter_writes(outcomes)),
    }


def main() -> int:
    """Prints the report; returns 1 if it has a failure."""
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--operations", type=int, default=1000)
    parser.add_argument("--folders", type=int, choices=(1, 3), default=1)
    parser.add_argument("--seed", type=int, default=1)
    parser.add_argument("--plant-second-server", action="store_true", help="to test the checks")
    with tempfile.TemporaryDirectory() as root:
        report = run(Path(root), parser.parse_args())
    print(json.dumps(report, indent=2))
    return any(report[key] for key in ("failed_exits", "smallest_failure", "lock_violations"))


if __name__ == "__main__":
    sys.exit(main())
