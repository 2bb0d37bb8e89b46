"""Instructions per operation, counted by valgrind, for this build and for the last release.

Unlike times, the counts hardly depend on what else the machine does. The exit code is 1 if one has
grown by more than 10 %.
"""

import argparse
import os
import re
import shutil
import subprocess
import sys
import tempfile
from collections.abc import Mapping, Sequence
from pathlib import Path

sys.path.insert(0, str(Path(__file__).resolve().parents[1]))

from benches.instruction_loads import BATCH
from tests import builds
from zlayer_native.model.text.text_table import aligned

_LOADS_FILE = Path(__file__).with_name("instruction_loads.py")


#: Rounds of each function of that file.
LOADS = {"renew_many": 500, "renew_one": 50, "grant_and_expire": 50, "compute_ttl": 100}
#: Highest ratio to the last release that passes.
_TOLERANCE = 1.10


def count(python: Sequence[str], name: str, rounds: int) -> int:
    """Return the instructions of one run."""
    with tempfile.TemporaryDirectory() as folder:
        counts = Path(folder, "counts")
        command = ["valgrind", "--tool=cachegrind", "--cache-sim=no"]
        command += [f"--cachegrind-out-file={counts}", *python, "-P", str(_LOADS_FILE)]
        env = {**os.environ, "PYTHONHASHSEED": "0"}
        done = subprocess.run(
            [*command, name, str(rounds)], env=env, capture_output=True, text=True, check=False
        )
        if done.returncode:
            sys.exit(f"{name} failed with {python[0]}:\n{done.stderr}")
        return int(re.findall(r"^summary: (\d+)", counts.read_text(), re.MULTILINE)[0])


def per_operation(python: Sequence[str], name: str) -> float:
    """Return the instructions of one operation: what a second series of them adds to a run."""
    rounds = LOADS[name]
    # Once before, so that neither run compiles bytecode.
    subprocess.run([*python, "-P", str(_LOADS_FILE), name, "1"], check=True)
    once, twice = (count(python, name, rounds * times) for times in (1, 2))
    return (twice - once) / (rounds * BATCH)


def regressions(before: Mapping[str, float], now: Mapping[str, float]) -> list[str]:
    """Return the loads whose count has grown by more than the tolerance."""
    return [name for name in now if now[name] > before[name] * _TOLERANCE]


def _is_optimised(python: Sequence[str]) -> bool | None:
    """Return None for a release that does not say."""
    code = "from zlayer_native import _native as n; print(getattr(n, 'is_optimised', list)())"
    said = subprocess.check_output([*python, "-c", code], text=True).strip()
    return {"True": True, "False": False}.get(said)


def main() -> None:
    """Count, print a table, and exit."""
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--against", metavar="PYTHON", help="interpreter of another installation")
    parser.add_argument("--only", choices=LOADS, action="append", help="one load; repeatable")
    args = parser.parse_args()
    if shutil.which("valgrind") is None:
        sys.exit("valgrind is missing: install the package of that name")
    other = args.against or builds.last_release()
    python = (other,) if args.against else builds.release(other, optimised=True).python
    theirs = _is_optimised(python)
    if _is_optimised(builds.TODAY.python) != (theirs is not False):
        sys.exit("only one of the two cores is optimised: `make build-release` optimises this one")
    names = args.only or LOADS
    before = {name: per_operation(python, name) for name in names}
    now = {name: per_operation(builds.TODAY.python, name) for name in names}
    rows = [(n, f"{before[n]:,.1f}", f"{now[n]:,.1f}", f"{now[n] / before[n]:.3f}") for n in names]
    print("\n".join(aligned([("instructions", other, "now", "ratio"), *rows], right=True)))
    if grown := regressions(before, now):
        sys.exit(f"more instructions than {other}, beyond the tolerance: {', '.join(grown)}")


if __name__ == "__main__":
    main()
