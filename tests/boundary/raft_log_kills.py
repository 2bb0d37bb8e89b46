"""Kills a process at random points of its work on a `RaftLog`, and checks what is left each time.

It forks, so it needs a process without threads.
"""

import itertools
import os
import random
import signal
import time
import traceback
from collections.abc import Iterator
from operator import methodcaller
from typing import NamedTuple, NoReturn

from zlayer_native import RaftLog


class State(NamedTuple):
    first: int
    entries: list[tuple[int, bytes]]
    vote: tuple[int, int | None]


def changes(state: State, term: int) -> Iterator[tuple[methodcaller, State]]:
    """Yield calls, each with the state after it. The same arguments give the same calls."""
    chance = random.Random(term)
    while True:
        first, entries, _ = state
        count = chance.randint(0, len(entries))
        match chance.randrange(6):
            case 0:
                call = methodcaller("truncate_after", first + count - 1)
                state = state._replace(entries=entries[:count])
            case 1:
                call = methodcaller("purge_through", first + count - 1)
                state = state._replace(first=first + count, entries=entries[count:])
            case 2:
                state = state._replace(vote=(term, chance.randrange(1000)))
                call = methodcaller("save_vote", *state.vote)
            case _:
                sizes = chance.choices([0, 10, 500, 10_000], k=chance.randint(1, 4))
                added = [(term, chance.randbytes(8) * size) for size in sizes]
                call = methodcaller("append_many", added)
                state = state._replace(entries=entries + added)
        yield call, state


def work(folder: str, state: State, term: int, acknowledgements: int) -> NoReturn:
    try:
        log = RaftLog(folder)
        for call, _ in changes(state, term):
            call(log)
            os.write(acknowledgements, b"+")
    finally:
        traceback.print_exc()
        os._exit(1)


def kill_and_check(folder: str, kills: int) -> None:
    """Each acknowledged change must be there, and the next one whole or not at all."""
    state, chance = State(1, [], (0, None)), random.Random(0)
    for term in range(kills):
        reading, writing = os.pipe()
        if not (child := os.fork()):
            os.close(reading)
            work(folder, state, term, writing)
        os.close(writing)
        with os.fdopen(reading, "rb") as pipe:
            done = len(pipe.read(chance.randrange(6)))  # After none, the kill hits the opening.
            time.sleep(chance.uniform(0, 0.002))
            os.kill(child, signal.SIGKILL)
            assert os.waitstatus_to_exitcode(os.waitpid(child, 0)[1]) == -signal.SIGKILL
            done += len(pipe.read())
        states = itertools.chain([state], (after for _, after in changes(state, term)))
        allowed = list(itertools.islice(states, done, done + 2))
        with RaftLog(folder) as log:
            state = State(log.first_index, log.read(), log.vote)
        assert state in allowed, f"kill {term}, after {done} changes"
