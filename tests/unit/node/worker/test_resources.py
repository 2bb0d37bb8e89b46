"""Samples of the machine's use."""

import asyncio
import threading
from pathlib import Path

import pytest

from tests.patience import PATIENCE
from tests.unit.node.worker.fakes import FakeSession
from zlayer_native.node.worker.resources import ResourceSampler, ResourceUsage


class Counters:
    """RateLimited and total seconds of all cores, set by a test."""

    def __init__(self) -> None:
        self.at = (0.0, 0.0)

    def __call__(self) -> tuple[float, float]:
        return self.at


@pytest.fixture
def _disk_is_waited_for(monkeypatch: pytest.MonkeyPatch) -> None:
    """Otherwise a sample has no figures of the disk if their thread is a moment late."""
    for name in ("_FIRST_SECS", "_QUICK_SECS"):
        monkeypatch.setattr(f"zlayer_native.node.worker.resources.{name}", PATIENCE)


def sampler(cpu: Counters, cores: int = 4) -> ResourceSampler:
    return ResourceSampler(Path("/"), cpu=cpu, memory=lambda: 7, disk=lambda: (9, 5), cores=cores)


@pytest.mark.usefixtures("_disk_is_waited_for")
def test_cpu_is_the_mean_since_the_last_sample_in_thousandths_of_a_core():
    cpu = Counters()
    sampler_under_test = sampler(cpu)
    cpu.at = (10.0, 40.0)  # A quarter of four cores.
    assert sampler_under_test.sample() == ResourceUsage(1000, 7, 9, 5)
    cpu.at = (50.0, 80.0)
    assert sampler_under_test.sample().cpu_millicores == 4000
    cpu.at = (50.0, 120.0)
    assert sampler_under_test.sample().cpu_millicores == 0


@pytest.mark.parametrize(
    "then", [(0.0, 0.0), (0.01, 0.01), (-1.0, 40.0)], ids=["no time", "one tick", "steps back"]
)
def test_unusable_cpu_counters_give_zero_load(then: tuple[float, float]):
    cpu = Counters()
    sampler_under_test = sampler(cpu)
    cpu.at = then
    assert sampler_under_test.sample().cpu_millicores == 0


@pytest.mark.usefixtures("_disk_is_waited_for")
async def test_figures_come_soon_and_then_every_ten_seconds():
    session, naps = FakeSession({}), []

    async def sleep(seconds: float) -> None:
        assert len(session.resources) == len(naps)
        naps.append(seconds)
        if len(naps) == 4:
            raise asyncio.CancelledError

    with pytest.raises(asyncio.CancelledError):
        await sampler(Counters()).report(session, sleep)
    assert naps == [1.0, 10.0, 10.0, 10.0]
    assert session.resources == [(0, 7, 9, 5)] * 3


@pytest.mark.usefixtures("_disk_is_waited_for")
def test_the_real_machine_has_figures_that_fit_it(tmp_path: Path):
    use = ResourceSampler(tmp_path).sample()
    assert use.memory_bytes > 0
    assert use.disk_bytes > 0
    assert use.disk_free_bytes > 0


@pytest.mark.usefixtures("_disk_is_waited_for")
def test_a_folder_that_is_not_there_yet_is_counted_where_it_will_be(tmp_path: Path):
    there = ResourceSampler(tmp_path).sample().disk_bytes
    assert ResourceSampler(tmp_path / "a" / "b").sample().disk_bytes == pytest.approx(
        there, rel=0.2
    )


def test_a_disk_that_does_not_answer_blocks_nobody_and_the_last_figure_stays():
    answers, reads = threading.Semaphore(1), []

    def disk() -> tuple[int, int]:
        answers.acquire()
        reads.append(len(reads) + 9)
        return reads[-1], 5

    stuck = ResourceSampler(Path("/"), cpu=Counters(), memory=lambda: 7, disk=disk, cores=1)
    while stuck.sample().disk_bytes != 9:
        pass
    threads = threading.active_count()
    assert [stuck.sample().disk_bytes for _ in range(3)] == [9, 9, 9]  # Returned, though it hangs.
    assert threading.active_count() <= threads + 1
    answers.release()
    while stuck.sample().disk_bytes != 10:
        pass
    answers.release(100)


def test_the_first_sample_waits_for_a_disk_that_is_a_little_late(monkeypatch: pytest.MonkeyPatch):
    monkeypatch.setattr("zlayer_native.node.worker.resources._FIRST_SECS", PATIENCE)

    def late() -> tuple[int, int]:
        threading.Event().wait(0.1)
        return 9, 5

    assert ResourceSampler(Path("/"), disk=late).sample().disk_bytes == 9
