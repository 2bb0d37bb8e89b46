"""Time until a lost leader or worker is noticed, as one JSON object; needs root for the network.

Three servers and a worker are hosts of a network of their own, which is cut without a word: no
connection is reset. `leader_host_gone_s` is until a write that is sent later is acknowledged, the
others until the event that the worker is Suspect.
"""

import json
import sys
import tempfile
import time
from collections.abc import Callable
from pathlib import Path

ROOT = Path(__file__).resolve().parents[1]
sys.path.insert(0, str(ROOT))

from tests.cluster.support.ledger import now  # noqa: E402
from tests.cluster.support.namespaces import Network, why_not  # noqa: E402
from tests.cluster.support.servers import Servers, servers  # noqa: E402
from tests.cluster.support.write_load import WriteLoad  # noqa: E402
from tests.harness import Process, eventually  # noqa: E402 - after the path is set

SERVERS, WORKER = [1, 2, 3], 4
#: Writers at the HTTP API while the leader is lost, and seconds between two writes of each.
WRITERS, PAUSE_SECS = 4, 0.06
#: Writes that are acknowledged before: the load is steady.
STEADY = 20


def lose_leader(running: Servers, network: Network) -> float:
    """Cut the leader off from all others; return the seconds until they take a write."""
    leader = running.leader()
    others = running.others(leader)
    with WriteLoad(running.only(others), writers=WRITERS, pause=PAUSE_SECS) as load:
        load.ledger.wait_count(STEADY, within=60)
        cut = now()
        rest = [host for host in (*SERVERS, WORKER) if host != leader.node_id]
        network.split([leader.node_id], rest)
        took = load.ledger.first_sent_after(now(), within=60).ended - cut
    network.heal()
    return round(took, 3)


def suspect(running: Servers, after: int) -> bool:
    return any(event["kind"] == "suspect" for event in running.leader().events(after))


def lose_worker(running: Servers, lose: Callable[[], None]) -> float:
    """Lose the worker; return the seconds until the servers say that it is Suspect."""
    after, began = running.leader().revision(), time.monotonic()
    lose()
    eventually(lambda: suspect(running, after), within=60, what="the worker is Suspect")
    return round(time.monotonic() - began, 3)


def main() -> None:
    """Lose each of them once."""
    if problem := why_not():
        raise SystemExit(problem)
    with (
        tempfile.TemporaryDirectory() as root,
        Network(WORKER) as network,
        servers(Path(root), len(SERVERS), network, real_times=True) as running,
    ):
        token = running.token(uses=1)

        def start(token: Path | None) -> Process:
            program = network.program(WORKER, [sys.executable, "-m", "zlayer_native.cli"])
            worker = running.start_worker("worker-1", token, program=program)
            eventually(
                lambda: running.leader().status()["workers"]["Ready"] == 1,
                within=60,
                what="the worker is Ready",
            )
            return worker

        worker = start(token)
        killed = lose_worker(running, worker.kill)
        start(None)
        gone = lose_worker(running, lambda: network.split([WORKER], SERVERS))
        network.heal()
        leader = lose_leader(running, network)
    print(
        json.dumps(
            {"leader_host_gone_s": leader, "worker_killed_s": killed, "worker_host_gone_s": gone}
        )
    )


if __name__ == "__main__":
    main()
