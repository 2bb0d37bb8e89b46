"""`pytest --pyargs zlayer_native.bench` works outside the checkout, with only pytest-benchmark."""

from pathlib import Path

import pytest

from benches.leases import PYTHON
from tests.user_project import UserProject

PYARGS = ("--pyargs", "zlayer_native.bench", "-c", "/dev/null", "-pno:cacheprovider")


@pytest.mark.timeout(300)
@pytest.mark.parametrize(
    "chosen",
    [
        "not (lease_table or recovery or three)",
        pytest.param("lease_table or recovery or three", marks=pytest.mark.slow),
    ],
)
def test_each_benchmark_runs_once(tmp_path: Path, chosen: str) -> None:
    with UserProject(tmp_path, plugins=["benchmark"]) as project:
        output = project.run(*PYARGS, "--benchmark-disable", "-k", chosen, code=0)
        assert " passed" in output
        assert project.leftovers() == []


def test_the_suites_have_the_benchmarks_that_the_figures_are_read_from() -> None:
    from zlayer_native.bench.suites import test_lease_table

    assert set(PYTHON) <= set(vars(test_lease_table))
