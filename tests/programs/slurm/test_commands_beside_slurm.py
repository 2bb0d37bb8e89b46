"""The commands of `commands.sh` have the same output and exit codes here and under Slurm."""

import re
import subprocess
from collections.abc import Mapping, Sequence
from pathlib import Path

import pytest

from tests.patience import LONG_PATIENCE
from tests.programs.slurm.debian import debians_slurm
from tests.programs.slurm.installed import Shell
from zlayer_native.client.generated.paths import value_path
from zlayer_native.client.http.connection import Remote
from zlayer_native.pytest_plugin import TemporaryCluster

pytestmark = [pytest.mark.cluster, pytest.mark.slow]

HERE = Path(__file__).parent
#: All job numbers have three digits on both sides, so that the columns line up alike.
FIRST_NUMBER = 301


def transcript(folder: Path, env: Mapping[str, str], enter: Sequence[str] = ()) -> list[str]:
    """Returns the script's lines, with the jobs numbered in their order."""
    command = [*enter, "env", f"--chdir={folder}", "bash", HERE / "commands.sh"]
    printed = subprocess.check_output(command, env=env, text=True, timeout=3 * LONG_PATIENCE)
    *lines, last = printed.replace(str(folder), "FOLDER").splitlines()
    numbers = last.split()
    pattern = re.compile(f"(?<![0-9])({'|'.join(numbers)})(?![0-9])")
    return [pattern.sub(lambda found: f"#{numbers.index(found[0]):02}", line) for line in lines]


def test_the_commands_print_the_same_as_under_slurm(
    tmp_path: Path, tmp_path_factory: pytest.TempPathFactory
) -> None:
    (numbering := tmp_path / "numbering.sh").write_text(
        f"echo FirstJobId={FIRST_NUMBER} >>slurm.conf"
    )
    folder = tmp_path_factory.mktemp("slurm")
    with debians_slurm(folder, numbering, HERE / "accounting.sh") as (enter, env):
        there = transcript(tmp_path, env, enter)
    with TemporaryCluster(
        settings={"cluster.heartbeat_grace": 600}, timeout=LONG_PATIENCE
    ) as cluster:
        cluster.add_worker("slurm-node", labels={"partition": "main", "default-partition": "main"})
        token = cluster.env["ZLAYER_TOKEN_FILE"]
        with Remote(cluster.env["ZLAYER_ADDR"], Path(token)).connect() as api:
            while api.put(value_path("filler"), {"value": ""})["revision"] < FIRST_NUMBER:
                pass
        here = transcript(tmp_path, Shell(cluster, tmp_path).env)
    for name, lines in (("here", here), ("there", there)):
        (tmp_path / f"{name}.txt").write_text("\n".join(lines))
    assert here == there, f"compare here.txt and there.txt in {tmp_path}"
