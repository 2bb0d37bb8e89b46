"""A process that uses a few keys and a locked counter of a data folder, and records its calls."""

import contextlib
import dataclasses
import itertools
import json
import random
import signal
import time
from collections.abc import Iterator, Mapping
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path
from typing import Any

import zlayer_native as zl
from tests.cluster.support.coordination_load import FAILURES, KEY_SECS, KEYS
from tests.cluster.support.linearizability import Call
from zlayer_native import blocking

COUNTER = "counter"
#: Of the counter's lock, in seconds.
TTL = 2.0
#: Longest pause between two calls, in seconds.
PAUSE = 0.1
#: Errors after which a call has certainly had no effect.
NOT_DONE = (zl.LockLost, zl.NoLeader, zl.Overloaded)


class FolderUser:
    """Works until SIGTERM. After SIGUSR1, it stops itself between a locked read and its write.

    Args:
        history: file that gets a line when a call begins, and another when it ends.
    """

    def __init__(self, history: Path, seed: str) -> None:
        self._history = history
        self._seed = seed
        self._numbers = itertools.count()
        self._signals: set[int] = set()

    def run(self, keywords: Mapping[str, Any]) -> None:
        for number in (signal.SIGTERM, signal.SIGUSR1):
            signal.signal(number, lambda number, _: self._signals.add(number))
        signal.pthread_sigmask(signal.SIG_SETMASK, ())
        with blocking.Cluster.open(**keywords) as cluster, ThreadPoolExecutor(1) as thread:
            using_keys = thread.submit(self._use_keys, cluster.values)
            try:
                self._use_counter(cluster)
            finally:
                self._signals.add(signal.SIGTERM)
            using_keys.result()

    def _rounds(self, purpose: str) -> Iterator[random.Random]:
        chance = random.Random(f"{self._seed}-{purpose}")
        while signal.SIGTERM not in self._signals:
            yield chance
            time.sleep(chance.uniform(0, PAUSE))

    def _use_keys(self, values: blocking.KV) -> None:
        for chance in self._rounds("keys"):
            key = f"register/{time.monotonic() // KEY_SECS:.0f}-{chance.randrange(KEYS)}"
            with contextlib.suppress(*FAILURES, zl.RevisionMismatch):
                read = self._read(values, key)
                wanted = chance.choice([read.before, None])
                self._put(values, key, "", before=wanted, if_revision=wanted)

    def _use_counter(self, cluster: blocking.Cluster) -> None:
        for _ in self._rounds("counter"):
            with contextlib.suppress(*FAILURES), cluster.lock(COUNTER, TTL, wait=TTL) as lock:
                fence, read = lock.fence, self._read(cluster.values, COUNTER)
                if signal.SIGUSR1 in self._signals:
                    self._signals.remove(signal.SIGUSR1)
                    signal.raise_signal(signal.SIGSTOP)
                # The write has no condition, but the checker is told that it had one: only the
                # lock keeps others from writing in between.
                count = int(read.value.split()[0]) + 1 if read.value else 1
                self._put(cluster.values, COUNTER, f"{count} {fence} ", before=read.before)

    def _read(self, values: blocking.KV, key: str) -> Call:
        began = time.monotonic()
        entry = values.get(key)
        value, revision = (entry.value.decode(), entry.revision) if entry else (None, 0)
        read = Call(key, "read", began, time.monotonic(), value, revision)
        self._record(next(self._numbers), read)
        return read

    def _put(
        self, values: blocking.KV, key: str, text: str, before: int | None, **options: Any
    ) -> None:
        number = next(self._numbers)
        value = f"{text}{self._history.stem}-{number}"
        call = Call(key, "put", time.monotonic(), value=value, before=before)
        self._record(number, call)
        try:
            made = values.put(key, value, **options)
        except zl.RevisionMismatch as refused:
            ended, actual = time.monotonic(), refused.revision
            self._record(
                number, Call(key, "refused", call.began, ended, None, actual, None, before)
            )
            raise
        except NOT_DONE as error:
            self._record(number, type(error).__name__)
            raise
        self._record(number, dataclasses.replace(call, ended=time.monotonic(), made=made))

    def _record(self, number: int, outcome: Call | str) -> None:
        fields = dataclasses.asdict(outcome) if isinstance(outcome, Call) else outcome
        with self._history.open("a") as history:
            history.write(f"{json.dumps([number, fields])}\n")


def read_history(history: Path) -> list[Call | str]:
    """Returns the last word on each call: what it saw, or the error for which it had no effect."""
    lines = history.read_text().split("\n")[:-1] if history.exists() else []
    outcomes = dict(map(json.loads, lines)).values()
    return [Call(**outcome) if isinstance(outcome, dict) else outcome for outcome in outcomes]
