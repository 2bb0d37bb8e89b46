"""The scripts of `scripts/`, each with the commands that submit it in its lines `# $ …`."""

import json
import os
import re
import shlex
import shutil
import subprocess
from collections.abc import Mapping, Sequence
from pathlib import Path

from tests.harness import ZLAYERD
from zlayer_native.pytest_plugin import TemporaryCluster

SCRIPTS = Path(__file__).with_name("scripts")
NAMES = sorted(script.stem for script in SCRIPTS.glob("*.sbatch"))
#: What the scripts of the gate gave under Slurm. `test_beside_slurm.py` checks that they still do.
RECORDED = json.loads(Path(__file__).with_name("recorded.json").read_text())
#: As the node of `start.sh`. No script needs more than two cores.
NODE_LABELS = {"partition": "main", "fast": "yes", "disk": "big", "gpu": "a100"}


def outcome(
    name: str, folder: Path, env: Mapping[str, str], enter: Sequence[str] = ()
) -> dict[str, list[str]]:
    """Runs a script's commands in a new folder; returns the lines of each file, and their own."""
    (folder / "logs").mkdir(parents=True)
    given = [shutil.copy(SCRIPTS / file, folder) for file in (f"{name}.sbatch", "common.sh")]
    commands = re.findall(r"^# \$ (.*)", Path(given[0]).read_text(), re.MULTILINE)
    done = subprocess.run(
        [*enter, "bash", "-c", "\n".join(['cd "$TOP"', "umask 022", *commands])],
        env={"HOME": os.environ["HOME"], "TOP": str(folder.resolve()), **env},
        stdin=subprocess.DEVNULL,
        capture_output=True,
        text=True,
        timeout=280,
        check=False,
    )
    print(done.stderr)
    files = {
        str(file.relative_to(folder)): [
            f"mode {file.stat().st_mode & 0o777:o}",
            *file.read_text().splitlines(),
        ]
        for file in sorted(folder.rglob("*"))
        if file.is_file() and str(file) not in given
    }
    return {"(printed)": done.stdout.splitlines(), **files}


def our_variables(cluster: TemporaryCluster) -> dict[str, str]:
    """Returns the variables with which `sbatch` is `zlayerd sbatch` at this cluster."""
    (folder := cluster.folder / "bin").mkdir(exist_ok=True)
    zlayerd = [ZLAYERD[0], "-P", *ZLAYERD[1:]]  # As the installed one: not the folder's modules.
    for name, words in (("zlayerd", zlayerd), ("sbatch", [*zlayerd, "sbatch"])):
        # Not sh, which would drop exported functions.
        (folder / name).write_text(f'#!/bin/bash\nexec {shlex.join(words)} "$@"\n')
        (folder / name).chmod(0o755)
    return {**cluster.env, "PATH": f"{folder}:/usr/bin:/bin"}
