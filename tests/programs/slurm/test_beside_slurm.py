"""The same scripts give the same files, variables and exit codes here and under Debian's Slurm."""

from collections.abc import Callable, Iterator
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

import pytest

from tests.fake_gpus import fake_two_gpus
from tests.patience import LONG_PATIENCE
from tests.programs.slurm import scenarios
from tests.programs.slurm.debian import debians_slurm
from zlayer_native.pytest_plugin import TemporaryCluster

pytestmark = [pytest.mark.cluster, pytest.mark.slow]

Run = Callable[[str, Path], dict[str, list[str]]]


@pytest.fixture(scope="module")
def slurm(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Run]:
    with debians_slurm(tmp_path_factory.mktemp("slurm")) as (enter, env):
        yield lambda name, work: scenarios.outcome(name, work, env, enter)


@pytest.fixture(scope="module")
def ours(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Run]:
    settings = {"cluster.heartbeat_grace": 600}
    with TemporaryCluster(settings=settings, timeout=LONG_PATIENCE) as cluster:
        with pytest.MonkeyPatch.context() as patch:
            fake_two_gpus(tmp_path_factory.mktemp("nvml"), patch)
            cluster.add_worker(labels=scenarios.NODE_LABELS)
        env = scenarios.our_variables(cluster)
        yield lambda name, work: scenarios.outcome(name, work, env)


@pytest.mark.parametrize("name", scenarios.NAMES)
def test_a_script_behaves_the_same_as_under_slurm(
    name: str, slurm: Run, ours: Run, tmp_path: Path
) -> None:
    with ThreadPoolExecutor(1) as pool:
        there = pool.submit(slurm, name, tmp_path / "slurm")
        here = ours(name, tmp_path / "ours")
    assert len(there.result()) > 1, "the script has written nothing"
    assert here == there.result()
    assert scenarios.RECORDED.get(name, here) == here
