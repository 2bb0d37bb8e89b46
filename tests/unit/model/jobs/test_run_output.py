"""The output of a run is read to its end, from any number of lanes."""

from typing import Any

import pytest

from tests.unit.model.jobs.fake_jobs import job_view
from zlayer_native.api.operations.logs.run_output import read_run_output
from zlayer_native.errors import InvalidRequest
from zlayer_native.model.output.run_reader import RunOutputReader


class Lanes:
    """A core whose lanes have each run two tasks, which wrote a line without its end."""

    def __init__(self, count: int) -> None:
        lane = {"node_id": 1000, "node_name": "w", "state": None, "detail": ""}
        self._lanes = [{**lane, "slot": slot, "fence": 1 + slot} for slot in range(count)]

    async def admin_request(self, request: dict[str, Any]) -> dict[str, Any]:
        if "job" in request:
            return {**job_view("a"), "lanes": self._lanes}
        query = request["read_logs"]
        tasks = [2 * query["slot"], 2 * query["slot"] + 1][query["cursor"] :][:1]
        records = [{"at_ms": 1, "stream": "stdout", "text": f"of {n}", "task": n} for n in tasks]
        part = {"fence": query["fence"], "next": min(query["cursor"] + 1, 2), "skipped": 0}
        return {**part, "ended": False, "error": "", "records": records}


async def read(lanes: int, *, follow: bool) -> list[tuple[str, str]]:
    core, reader, blocks = Lanes(lanes), RunOutputReader(follow=follow), []
    while not reader.is_done:
        blocks += reader.take(await read_run_output(core, "a", reader.position))
    assert reader.is_complete
    return sorted((block["replica"], block["text"]) for block in blocks)


@pytest.mark.parametrize(("lanes", "follow"), [(0, False), (250, False), (0, True), (100, True)])
async def test_each_task_has_its_own_line(lanes: int, follow: bool) -> None:
    assert await read(lanes, follow=follow) == sorted(
        (f"a.{n}", f"of {n}") for n in range(2 * lanes)
    )


async def test_too_many_lanes_are_not_followed() -> None:
    with pytest.raises(InvalidRequest, match="101 output streams"):
        await read(101, follow=True)
