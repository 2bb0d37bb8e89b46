"""A lock that a command acquires over the HTTP API."""

from typing import Any, cast

import pytest

from zlayer_native.client.http.client import Api
from zlayer_native.client.http.held_lock import acquire


class Queue:
    """The API of a cluster in which somebody else holds the lock."""

    def __init__(self, interrupted: int) -> None:
        self.places: dict[str, int] = {}
        self._interrupted = interrupted

    def locks_acquire(self, lock: str, body: dict[str, Any]) -> dict[str, Any]:
        fence = self.places.setdefault(body["holder"], len(self.places) + 2)
        if self._interrupted:
            self._interrupted -= 1
            raise SystemExit(143)
        return {"claim": "waiting", "fence": fence}

    def repeatable(self) -> Queue:
        return self

    def locks_renew(self, lock: str, body: dict[str, Any]) -> dict[str, Any]:
        raise SystemExit(143)

    def locks_release(self, lock: str, *, fence: int) -> None:
        self.places = {name: at for name, at in self.places.items() if at != fence}


@pytest.mark.parametrize("interrupted", [0, 1], ids=["while it waits", "before the answer"])
def test_an_interrupted_waiter_leaves_the_queue(interrupted: int) -> None:
    queue = Queue(interrupted)
    with pytest.raises(SystemExit):
        acquire(cast("Api", queue), "job", ttl=600, wait=None)
    assert queue.places == {}
