"""Two workers of one machine are given the same port, and neither program listens yet."""

from collections.abc import AsyncIterator
from pathlib import Path

import pytest

from tests.ports import free_port
from tests.unit.replicas.background_runs import Run, replica
from tests.unit.replicas.fake_session import Session
from zlayer_native.replicas.guarded.guard_driver import GuardDriver
from zlayer_native.replicas.port_claims import PortClaims


@pytest.fixture
async def workers(tmp_path: Path) -> AsyncIterator[list[Run]]:
    folders = [tmp_path / "a", tmp_path / "b"]
    runs = [Run(folder) for folder in folders]
    yield runs
    for run, folder in zip(runs, folders, strict=True):
        await run.end_all()
        driver = GuardDriver(folder, 1000)
        await driver.adopt()
        await driver.stop_all()
        await driver.close()


@pytest.mark.parametrize("kind", ["auto", "fixed", "adopted"])
async def test_only_one_replica_starts_until_it_has_ended(workers: list[Run], kind: str) -> None:
    port, first, second = free_port(), Session(), Session()
    keys = {"ports": {"http": port if kind == "fixed" else "auto"}, "health": {"tcp": True}}
    web = replica(1, "exec sleep 1000", **keys) | {"ports": [port]}
    first.assign(web)
    holder = workers[0](first)
    await first.until(lambda _: "to listen" in str(first.reports[-1]))
    if kind == "adopted":
        await workers[0].end_all()
        first.assign(web)
        holder = workers[0](first)
        await first.until(lambda states: 1 in states)

    second.assign(web | {"fence": 2})
    rival = workers[1](second)
    report = await second.until(lambda states: 2 in states and _has_detail(second))
    assert report["replicas"][0].get("cause") == {"port_taken": port}

    first.assign()
    holder.wake()
    await first.until(lambda states: not states)
    second.assign(web | {"fence": 3})
    rival.wake()
    await second.until(lambda _: "to listen" in str(second.reports[-1]))


def _has_detail(session: Session) -> bool:
    return bool(session.reports[-1]["replicas"][0]["detail"])


def test_the_ranks_of_a_job_may_share_a_port() -> None:
    rank = replica(1, "", ports={"master": "auto"}) | {"ports": [free_port()], "lane": {"run": 1}}
    both = [PortClaims(), PortClaims()]
    for claims in both:
        claims.claim(rank)
    assert all(both)
    for claims in both:
        claims.keep_only(())
