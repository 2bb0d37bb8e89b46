"""`zlayerd clock`: each server's clock, which are wrong, and what to do about it."""

import json
from typing import Any

import pytest

from tests.unit.cli.fake_cluster import FakeCluster
from tests.unit.cli.fake_state import server_view
from tests.unit.cli.running import Zlayerd

NOON_MS = 1_795_608_000_000
HOUR_MS = 3_600_000


@pytest.fixture
def measured(cluster: FakeCluster) -> list[dict[str, Any]]:
    """The skews that the cluster tells, of three servers; the fourth has not been measured."""
    skews = [{"id": id, "skew_ms": skew, "rtt_ms": 1} for id, skew in ((1, 4), (2, -12), (3, 0))]
    cluster.state.clock.update(time_ms=NOON_MS, servers=skews)
    cluster.state.servers["items"] = [server_view(id, 10) for id in (1, 2, 3)]
    return skews


@pytest.mark.usefixtures("measured")
def test_right_clocks_need_nothing(zlayerd: Zlayerd) -> None:
    done = zlayerd("clock")
    assert [(row[0], row[2], row[-1]) for row in done.rows[1:]] == [
        ("1", "+4ms", "right"),
        ("2", "-12ms", "right"),
        ("3", "0ms", "right"),
    ]
    assert done.err.startswith("the cluster's time is 20")
    assert done.err.count("\n") == 1


def test_a_wrong_clock_and_one_that_is_not_known_are_named_with_what_to_do(
    zlayerd: Zlayerd, cluster: FakeCluster, measured: list[dict[str, Any]]
) -> None:
    measured[1]["skew_ms"] = -3 * HOUR_MS
    measured[2]["skew_ms"] = 5001
    cluster.state.servers["items"].append(server_view(4, None))
    done = zlayerd("clock")
    assert [row[-1] for row in done.rows[1:]] == ["right", "wrong", "wrong", "unknown"]
    _, *advice = done.err.splitlines()
    assert [line.partition(":")[0] for line in advice] == [
        "server 2 is 3h behind",
        "server 3 is 5s ahead",
        "server 4 has not been measured",
    ]
    assert "NTP" in advice[0]
    document = json.loads(zlayerd("clock", "-o", "json").out)
    assert document["advice"] == advice
    assert (document["time_ms"], document["agreed"]) == (NOON_MS, True)
    assert document["servers"][1] == {
        "id": 2,
        "skew_ms": -3 * HOUR_MS,
        "rtt_ms": 1,
        "wall_ms": NOON_MS - 3 * HOUR_MS,
        "state": "wrong",
    }
    assert document["servers"][3] == {
        "id": 4,
        "skew_ms": None,
        "rtt_ms": None,
        "wall_ms": None,
        "state": "unknown",
    }


@pytest.mark.usefixtures("measured")
def test_clocks_that_were_not_measured_are_not_said_to_disagree(
    zlayerd: Zlayerd, cluster: FakeCluster
) -> None:
    cluster.state.clock.update(agreed=False, servers=[{"id": 1, "skew_ms": None, "rtt_ms": 0}])
    advice = zlayerd("clock").err
    assert "server 2 has not been measured" in advice
    assert "NTP" not in advice
    assert dict(zlayerd("status").rows)["clocks"].startswith("not compared yet")


@pytest.mark.usefixtures("measured")
def test_disagreeing_clocks_are_reported(zlayerd: Zlayerd, cluster: FakeCluster) -> None:
    cluster.state.clock["agreed"] = False
    assert "no majority of the servers' clocks agrees" in zlayerd("clock").err
