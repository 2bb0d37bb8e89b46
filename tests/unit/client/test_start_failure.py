"""What `volume move` reports about the start of a moved replica."""

import pytest

from zlayer_native.client.following import waits

NODE = 1001


class Backend:
    least_secs = 1.0

    def __init__(self, *replicas, wanted=1):
        self.service = {
            "intent": "run",
            "wanted": wanted,
            "message": "no node has 2 free cores",
            "replicas": list(replicas),
        }

    def note(self, text):
        raise AssertionError(text)

    async def show(self, kind, name):
        return self.service


def replica(trial):
    return {
        "name": "db.0",
        "slot": 0,
        "node_id": NODE,
        "node_name": "b",
        "state": "healthy",
        "trial": trial,
        "detail": "",
    }


@pytest.fixture(autouse=True)
def _quick(monkeypatch):
    monkeypatch.setattr(waits, "START_SECS", 0.05)


@pytest.mark.parametrize("slot", [0, None])
@pytest.mark.parametrize("replicas", [[], [replica("pending")]])
async def test_a_replica_that_neither_starts_nor_fails_is_no_success(replicas, slot):
    trouble = await waits.start_failure(Backend(*replicas), "db", slot, NODE)
    assert trouble.startswith("db has not started within ")
    assert trouble.endswith(": no node has 2 free cores")


async def test_replicas_without_room_do_not_count_against_a_shared_volume():
    backend = Backend(replica("passed"), wanted=3)
    assert await waits.start_failure(backend, "db", None, NODE) is None


async def test_a_slot_that_was_scaled_away_is_not_awaited():
    assert await waits.start_failure(Backend(wanted=1), "db", 1, NODE) is None


async def test_one_failing_replica_is_reported():
    backend = Backend(replica("passed"), replica("failed"), wanted=2)
    failure = await waits.start_failure(backend, "db", None, NODE)
    assert failure == "db.0 fails on node b: it has exited"
