"""A brief part of a log is small whatever was printed, and the parts together are the whole log."""

import re
from collections import defaultdict
from typing import Any, cast

import pytest
from pydantic_core import to_json

from tests.unit.model.services.troubled_logs import Log, record_document
from zlayer_native.api.operations.logs.cursors import PATTERN
from zlayer_native.api.operations.logs.service_output import read_last_output, read_output
from zlayer_native.model.output.lines import MISSING, Output

ESCAPES = [bytes([n]) * (64 << 10) for n in range(1, 5)]
#: Of one byte each, so that most end inside a character.
TINY = [bytes([byte]) for byte in "".join(f"{n}é€\n" for n in range(700)).encode()]


class Logs:
    """A core whose workers answer with 192 KiB at most, of replicas that have ended."""

    def __init__(self, records: list[bytes], replicas: int = 1) -> None:
        written = [(1_700_000_000_000, "stdout", data) for data in records]
        self.logs = [Log(slot, slot + 1, written, has_ended=True) for slot in range(replicas)]

    async def admin_request(self, request: dict[str, Any]) -> Any:
        if "service" in request:
            return {"replicas": [], "former": [log.view() for log in self.logs]}
        log, cursor = self.logs[request["read_logs"]["fence"] - 1], request["read_logs"]["cursor"]
        first = min(max(cursor, log.oldest), len(log.records))
        records = log.records[first:][: (192 << 10) // len(log.records[0][2])]
        return {
            "fence": log.fence,
            "next": first + len(records),
            "skipped": max(0, log.oldest - cursor),
            "ended": first + len(records) == len(log.records),
            "error": "",
            "records": [record_document(*record) for record in records],
        }

    async def part(self, cursors: str) -> Output:
        assert re.fullmatch(PATTERN, cursors)
        part = await read_output(cast("Any", self), "web", cursors, previous=True, brief=True)
        assert len(to_json(part)) <= 256 << 10
        return part


@pytest.mark.parametrize(
    ("records", "replicas"),
    [(ESCAPES, 1), (TINY, 2), (TINY[:29], 200)],
    ids=["escapes", "tiny records", "many replicas"],
)
async def test_parts_are_small_and_make_up_the_log(records: list[bytes], replicas: int) -> None:
    core, cursors, texts = Logs(records, replicas), "", defaultdict[int, str](str)
    while True:
        part = await core.part(cursors)
        for piece in part["items"]:
            texts[piece["fence"]] += piece["text"]
        if all(one["ended"] for one in part["replicas"]):
            break
        assert part["cursors"] != cursors
        cursors = part["cursors"]
    assert texts == {log.fence: log.written("stdout") for log in core.logs}


async def test_a_rotation_during_a_read_is_reported_and_hides_nothing() -> None:
    core = Logs(ESCAPES)
    cursors = (await core.part(""))["cursors"]
    core.logs[0].oldest = 3
    gap, piece = (await core.part(cursors))["items"]
    assert (gap["stream"], set(piece["text"])) == (MISSING, {"\x04"})


async def test_the_log_of_a_removed_service_is_brief_too() -> None:
    core = cast("Any", Logs(ESCAPES))
    part = await read_last_output(core, "web", "", node_id=1, slot=0, fence=1, brief=True)
    assert part["items"]
    assert len(to_json(part)) <= 256 << 10
