"""Elections of three servers on a busy machine whose disk is slow at times, as one JSON object.

Beside the servers ten programs use all the processor that they get, and strace lets each fiftieth
fdatasync of a thread take 200 ms longer. Meanwhile eight clients write. The newest etcd runs beside
ours, at its defaults. No election is needed: no server fails.
"""

import argparse
import contextlib
import json
import shutil
import subprocess
import sys
import tempfile
from collections.abc import Iterator, Sequence
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

ROOT = Path(__file__).resolve().parents[1]
sys.path.insert(0, str(ROOT))

from benches.peers.etcd_releases import releases  # noqa: E402 - after the path is set
from benches.peers.peer_load import build_peer_load  # noqa: E402
from benches.peers.raft_etcd import EtcdTrio  # noqa: E402
from tests.cluster.support.servers import OneServer, Servers  # noqa: E402
from tests.cluster.support.write_load import WriteLoad  # noqa: E402
from tests.harness import ZLAYERD  # noqa: E402

#: Runs a command with a slow disk. `-D`: the process that is started is the command's own.
SLOW_DISK = ["strace", "-D", "-f", "-qq", "--seccomp-bpf", "-o", "/dev/null"]
SLOW_DISK += ["-e", "trace=fdatasync", "-e", "inject=fdatasync:delay_exit=200ms:when=50+50"]
SPINNERS = 10
WRITERS = 8
VALUE_BYTES = 100


class SlowServers(Servers):
    """Servers whose disk is slow at times."""

    def start(self, server: OneServer, program: Sequence[str] = ZLAYERD) -> None:
        super().start(server, [*SLOW_DISK, *program])


@contextlib.contextmanager
def busy_machine() -> Iterator[None]:
    """Keep programs running that use all the processor they get."""
    spinners = [
        subprocess.Popen([sys.executable, "-c", "while True: pass"]) for _ in range(SPINNERS)
    ]
    try:
        yield
    finally:
        for spinner in spinners:
            spinner.kill()
            spinner.wait()


def ours(seconds: float) -> dict[str, int]:
    """Return the elections of our servers, and how much they wrote meanwhile."""
    with (
        tempfile.TemporaryDirectory() as folder,
        contextlib.closing(SlowServers(Path(folder), real_times=True)) as running,
    ):
        before = running.form().status()["term"]
        with WriteLoad(running, writers=WRITERS, repeat=True) as load:
            load.go_on(seconds)
        term = running.leader().status()["term"]
        return {"elections": term - before, "commits": load.ledger.count()}


def etcds(program: Path, seconds: float) -> dict[str, int]:
    """Return the same of an etcd at its defaults."""
    with tempfile.TemporaryDirectory() as name:
        folder = Path(name)
        slow = folder / "slow-etcd"
        slow.write_text(f'#!/bin/sh\nexec {" ".join(SLOW_DISK)} {program} "$@"\n')
        slow.chmod(0o755)
        with EtcdTrio(slow, folder) as trio:
            before = trio.wait_leader().status()
            report = trio.commits(WRITERS, VALUE_BYTES, seconds)
            after = trio.wait_leader().status()
        assert before is not None
        assert after is not None
        return {"elections": after["term"] - before["term"], "commits": report["commits"]}


def main() -> None:
    """Count the elections of ours and of the newest etcd."""
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--seconds", type=float, default=600)
    args = parser.parse_args()
    if shutil.which("strace") is None:
        raise SystemExit("strace is missing: apt-get install strace")
    build_peer_load()
    with busy_machine(), ThreadPoolExecutor() as pool:
        runs = {"zlayer": pool.submit(ours, args.seconds)}
        for name, program in list(releases()[0].items())[:1]:
            runs[name] = pool.submit(etcds, program, args.seconds)
    print(
        json.dumps({"seconds": args.seconds} | {name: run.result() for name, run in runs.items()})
    )


if __name__ == "__main__":
    main()
