"""Acknowledged changes survive the loss of their leader: a short run of `acknowledged.py`."""

from pathlib import Path

import pytest

from tests.cluster.long_runs.acknowledged import VERBS, changes

pytestmark = [pytest.mark.cluster, pytest.mark.timeout(300)]


def test_an_acknowledged_change_outlives_its_leader(tmp_path: Path):
    with changes(tmp_path, seed=3) as made:
        made.run(len(VERBS))
        assert made.rounds == dict.fromkeys(VERBS, 1)
