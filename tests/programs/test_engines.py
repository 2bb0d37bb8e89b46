"""Follows docs/guides/engines.md with the real PyTorch, Dask and Ray.

The machines are network namespaces without a route to anything but each other. The packages are on
the workers' PATH, in place of the examples' `requirements`.
"""

import json
import os
import re
from typing import Any

import pytest

from tests.harness import eventually
from tests.patience import LONG_PATIENCE
from tests.programs.engine_site import Site, site

__all__ = ["site"]

pytestmark = [pytest.mark.cluster, pytest.mark.slow, pytest.mark.timeout(1200)]

_SUM = sum(number * number for number in range(100))


def _starts(output: str) -> list[tuple[int, int, int]]:
    """The rank, the number of ranks and the first epoch of each start of train.py."""
    found = re.findall(r"rank (\d+) of (\d+) starts at epoch (\d+)", output)
    return sorted((int(rank), int(ranks), int(epoch)) for rank, ranks, epoch in found)


def _weights(output: str, ranks: int) -> list[float]:
    """The trained weights. Ranks see different data, so they agree only if they share gradients."""
    found = re.findall(r"has the weights (\[.*?\])", output)
    assert found == found[:1] * ranks
    weights = json.loads(found[0])
    assert weights == pytest.approx([1] * 8, abs=0.01)
    return weights


def _nodes_of_ranks(job: dict[str, Any]) -> dict[int, str]:
    return {lane["task"]: lane["node_name"] for lane in job["lanes"] if lane["task"] is not None}


def test_a_gang_trains_and_resumes_from_its_checkpoint_when_a_node_is_lost(site: Site) -> None:
    output = site.follow("PyTorch")
    assert _starts(output) == [(0, 2, 1), (1, 2, 1)]
    undisturbed = _weights(output, ranks=2)

    # Rank 0 of the next run blocks when it opens this pipe for its third checkpoint.
    checkpoints = site.shared / "torch" / "2"
    checkpoints.mkdir()
    pipe = checkpoints / "epoch-0003.partial"
    os.mkfifo(pipe)
    site.run("zlayerd job trigger torch")
    eventually((checkpoints / "epoch-0002.pt").exists, within=LONG_PATIENCE, what="two checkpoints")
    name = eventually(
        lambda: _nodes_of_ranks(site.job("torch")).get(0), within=LONG_PATIENCE, what="rank 0 runs"
    )
    (lost,) = (worker for worker in site.workers if worker.name == name)
    # First the network, so that nobody is told of closed connections.
    site.network.split([lost.number], set(site.network.hosts) - {lost.number})
    lost.power_off()
    pipe.unlink()

    site.run("zlayerd job wait torch")
    output = site.server.attempt("zlayerd job logs torch").stdout  # Without the lost node's part.
    assert [start for start in _starts(output) if start[2] != 1] == [(0, 2, 3), (1, 2, 3)]
    assert _weights(output, ranks=2) == undisturbed
    assert site.job("torch")["run"]["retried"] == 0


def test_torchrun_starts_two_ranks_on_each_of_two_nodes(site: Site) -> None:
    output = site.follow("torchrun")
    assert _starts(output) == [(rank, 4, 1) for rank in range(4)]
    _weights(output, ranks=4)
    assert len({lane["node_name"] for lane in site.job("torchrun")["lanes"]}) == 2


def _wait_for_workers(site: Site, job: str, count: int) -> None:
    """Runs the job until it sees `count` workers: a replica is healthy before it has joined."""

    def sees_them() -> bool:
        site.server.attempt(f"zlayerd job trigger {job} --wait")
        output = site.run(f"zlayerd job logs {job}")
        return f"sum: {_SUM}\n" in output and f"workers: {count}\n" in output

    eventually(sees_them, within=3 * LONG_PATIENCE, what=f"{job} sees {count} workers")


@pytest.mark.parametrize(("heading", "head"), [("Dask", "dask-scheduler"), ("Ray", "ray-head")])
def test_workers_join_their_head_as_they_are_scaled_and_after_its_restart(
    site: Site, heading: str, head: str
) -> None:
    engine = heading.lower()
    assert f"sum: {_SUM}\n" in site.follow(heading)
    _wait_for_workers(site, f"{engine}-squares", 3)

    site.run(f"zlayerd service scale {engine}-worker=2 --wait")
    _wait_for_workers(site, f"{engine}-squares", 2)

    site.run(f"zlayerd service restart {head} --wait")
    _wait_for_workers(site, f"{engine}-squares", 2)

    assert site.engine_processes()
    for name in (f"{engine}-worker", head):
        site.run(f"zlayerd service rm {name} --yes --wait")
    eventually(lambda: not site.engine_processes(), within=LONG_PATIENCE, what="no process is left")
