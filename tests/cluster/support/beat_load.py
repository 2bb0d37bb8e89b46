"""One worker that beats all the time at one server: how long none of its beats was answered."""

import asyncio
import itertools
import sys
from collections.abc import Iterable
from pathlib import Path

from tests.cluster.support.ledger import now
from tests.cluster.support.servers import OneServer, Servers
from tests.conformance import client
from tests.harness import Process, eventually

#: What servers need in their `cluster` block to take so many beats.
UNLIMITED = {"worker_limits": {"beats_per_second_per_worker": 0}}
#: Seconds between an answer and the next beat.
_PAUSE = 0.02


def longest_pause(times: Iterable[float], since: float) -> float:
    """Return the longest time from `since` on in which there is none of these times."""
    later = sorted(time for time in times if time > since)
    return max(end - begin for begin, end in itertools.pairwise([since, *later]))


class BeatLoad:
    """The worker's process, on the host of its server; it ends with the servers."""

    def __init__(self, running: Servers, server: OneServer) -> None:
        program = server.program([sys.executable, "-m", __name__])
        self._answers = running.root / "answered-beats"
        self._answers.touch()
        args = [server.workers, str(running.token()), str(self._answers)]
        self._process = Process(args, running.root / "beats.log", program)
        running.processes.append(self._process)
        self.longest_pause(now())

    def longest_pause(self, since: float) -> float:
        """Wait for one more answer; return the longest time without any from `since` on."""
        asked = now()

        def answered() -> list[float]:
            assert self._process.popen.poll() is None, self._process.text()
            times = [float(line) for line in self._answers.read_text().split("\n")[:-1]]
            return times if times and times[-1] > asked else []

        return longest_pause(eventually(answered, within=60, what="a beat is answered"), since)


async def _beat(address: str, token: client.Token) -> None:
    """Print the time of each answer, for ever."""
    identity = await client.enrol(address, token, client.new_key(), "beats")
    while True:
        session = client.Session(address, identity, incarnation=1)
        try:
            await session.hello()
            while True:
                print(now(), flush=True)
                await asyncio.sleep(_PAUSE)
                await session.report()
        except client.Refused:
            # A server that has no leader for long sends its workers away.
            await session.channel.close()
            await asyncio.sleep(_PAUSE)


if __name__ == "__main__":
    with Path(sys.argv[3]).open("a") as sys.stdout:
        asyncio.run(_beat(sys.argv[1], client.decode_token(Path(sys.argv[2]).read_text())))
