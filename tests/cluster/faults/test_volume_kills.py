"""Moves and imports whose caller, leader or workers are killed: one whole copy stays in use."""

import hashlib
import io
import os
import random
import subprocess
import tarfile
import time
from collections import Counter
from pathlib import Path
from typing import Any

import pytest

from tests.cluster.support.operating import Operator
from tests.harness import ZLAYERD, eventually
from tests.patience import LONG_PATIENCE

pytestmark = pytest.mark.cluster

#: Appends one number to its volume and to a ledger outside, so a start on older data shows.
PROGRAM = """
cd $VOLUME_DATA; exec 9>$LEDGER.lock; flock -n 9 || echo twice >>$LEDGER.wrong
sha256sum -c --quiet sums || echo torn >>$LEDGER.wrong
ledger=$LEDGER.$(cat generation); touch $ledger starts
cmp -s starts $ledger || echo stale >>$LEDGER.wrong
trap '' TERM; echo $$ >>starts; echo $$ >>$ledger; trap - TERM; exec sleep 3600
"""
VICTIMS = ("caller", "leader", "source", "target")


def archive(path: Path, generation: int, rng: random.Random) -> None:
    files = {f"table-{number}": rng.randbytes(1 << 20) for number in range(8)}
    sums = "".join(f"{hashlib.sha256(data).hexdigest()}  {name}\n" for name, data in files.items())
    files |= {"sums": sums.encode(), "generation": b"%d" % generation}
    with tarfile.open(path, "w") as tar:
        for name, data in files.items():
            member = tarfile.TarInfo(name)
            member.size = len(data)
            tar.addfile(member, io.BytesIO(data))


def in_use(operator: Operator) -> dict[str, Any]:
    """Waits until the replica has started on the volume's own data, and returns the volume."""

    def look() -> Any:
        service = operator.call("GET", "services/db").json()
        volume = operator.call("GET", "volumes/db.0.data").json()
        replicas = service.get("replicas", ())
        if [one["state"] for one in replicas] != ["healthy"] or not volume.get("path"):
            return None
        starts = Path(volume["path"], "starts")
        pids = starts.read_text().split() if starts.exists() else []
        return pids and Path(f"/proc/{pids[-1]}/cwd").resolve() == starts.parent and volume

    return eventually(
        look, within=LONG_PATIENCE, what=lambda: operator.call("GET", "services/db").text
    )


def run_rounds(operator: Operator, folder: Path, rounds: int, seed: int) -> Counter[str]:
    rng, ledger, tar = random.Random(seed), folder / "ledger", folder / "import.tar"
    archive(tar, 0, rng)
    operator.zlayerd("volume", "import", "db.0.data", "--node", "worker-1", "--yes", "-f", str(tar))
    operator.deploy(
        "db",
        accept_volumes=["data"],
        exec=["sh", "-c", PROGRAM],
        volumes={"data": {}},
        env={"LEDGER": str(ledger)},
    )
    outcomes, secs = Counter[str](), 0.0
    for number in range(rounds + 1):
        before = in_use(operator)
        generation = int(Path(before["path"], "generation").read_text())
        other = next(one for one in operator.workers if one != before["node"])
        is_move = number % 3 != 2
        if not is_move:
            archive(tar, number, rng)
        words = ["move", "--to", other] if is_move else ["import", "-f", str(tar)]
        victim = VICTIMS[number % len(VICTIMS)]
        killed = {"leader": operator.leader(), "source": before["node"], "target": other}.get(
            victim
        )
        command = [*ZLAYERD, "volume", words[0], "db.0.data", *words[1:], "--yes"]
        began = time.monotonic()
        with subprocess.Popen(
            command, env=os.environ | operator.env, stderr=subprocess.DEVNULL
        ) as caller:
            if number == 0:  # It measures the time in which the others are cut.
                assert caller.wait(LONG_PATIENCE) == 0
                secs = time.monotonic() - began
                continue
            time.sleep(rng.uniform(0.3, 1.1) * secs)
            if killed is None:
                caller.kill()
            else:
                operator.restart(killed)
            has_succeeded = caller.wait(LONG_PATIENCE) == 0
        # A server may go on for a moment after its caller has gone.
        eventually(
            lambda: "is in use" in operator.call("DELETE", "volumes/db.0.data").text,
            within=LONG_PATIENCE,
            what="the end of the hold",
        )
        after = in_use(operator)
        now = (after["node"], int(Path(after["path"], "generation").read_text()))
        old, new = (
            (before["node"], generation),
            (other, generation) if is_move else (before["node"], number),
        )
        assert now in ([new] if has_succeeded else [old, new]), (number, victim, words)
        assert not ledger.with_suffix(".wrong").exists(), ledger.with_suffix(".wrong").read_text()
        outcomes["switched" if now == new else "kept"] += 1
        if victim == "caller":
            # Keep the kills on both sides of the switch, also when the machine's load changes.
            secs *= 0.9 if now == new else 1.1
    return outcomes


@pytest.mark.timeout(600)
def test_a_kill_of_each_party_leaves_one_whole_copy_in_use(tmp_path: Path) -> None:
    with Operator(workers=2) as operator:
        assert run_rounds(operator, tmp_path, len(VICTIMS), seed=1).total() == len(VICTIMS)


@pytest.mark.slow
@pytest.mark.timeout(7200)
def test_many_kills_at_random_points_leave_one_whole_copy_in_use(tmp_path: Path) -> None:
    rounds = int(os.environ.get("VOLUME_ROUNDS", "200"))
    with Operator(servers=3, workers=2) as operator:
        outcomes = run_rounds(operator, tmp_path, rounds, seed=2)
    assert min(outcomes["switched"], outcomes["kept"]) >= rounds // 20, outcomes
