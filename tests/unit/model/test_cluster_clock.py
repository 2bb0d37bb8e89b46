"""A client with a wrong clock computes ages from the cluster's clock."""

import time

import pytest

from zlayer_native.model.text import cluster_clock, text

HERE = 1_700_000_000.0


@pytest.fixture(autouse=True)
def stopped_clock(monkeypatch):
    monkeypatch.setattr(cluster_clock, "_ahead", 0.0)
    monkeypatch.setattr(time, "time", lambda: HERE)


@pytest.mark.parametrize("ahead", [-86_400, -120, 120])
def test_ages_follow_the_clusters_clock(ahead):
    cluster_clock.correct(str(int((HERE + ahead) * 1000)), asked=HERE)
    assert text.since((HERE + ahead - 30.5) * 1000) == "30s ago"
    assert text.until((HERE + ahead + 30.5) * 1000) == "in 30s"


@pytest.mark.parametrize("header", ["", "soon", "9" * 5000, str(int((HERE - 8) * 1000))])
def test_a_slow_answer_or_one_without_a_time_changes_nothing(header):
    cluster_clock.correct(header, asked=HERE - 10)
    assert cluster_clock.now() == HERE
