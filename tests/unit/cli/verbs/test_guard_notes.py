"""`service logs` and `job logs` say in words why a process ended; documents keep the record."""

import json
from typing import Any

import pytest

from zlayer_native.cli.output import Format
from zlayer_native.cli.verbs.job.logs import print_run_blocks
from zlayer_native.cli.verbs.service.guard_notes import readable
from zlayer_native.model.output.lines import Piece


def note(**end: Any) -> str:
    return f"ended: {json.dumps({**end, 'at_unix_ms': 1, 'ran_ms': 200_000})}"


@pytest.mark.parametrize(
    ("end", "why"),
    [
        ({"reason": "code", "code": 3, "exit_code": 3}, "exit code 3"),
        ({"reason": "signal", "signal": 9}, "killed by SIGKILL"),
        ({"reason": "oom", "kills": 1, "limit": 1 << 28}, "out of memory (limit 256MiB)"),
        ({"reason": "oom", "kills": 1, "limit": None}, "out of memory"),
        ({"reason": "timeout", "after_ms": 180_000}, "timed out (limit 3m)"),
        ({"reason": "stopped", "killed": False}, "stopped"),
        ({"reason": "stopped", "killed": True}, "killed, because it did not stop in time"),
        ({"reason": "spawn", "detail": "no such file"}, "could not start: no such file"),
        ({"reason": "of_a_later_release"}, "of_a_later_release"),
    ],
)
def test_an_exit_record_is_shown_as_a_sentence(end: dict[str, Any], why: str) -> None:
    assert (
        readable(f"ready for tasks\n{note(**end)}") == f"ready for tasks\nended after 3m20s: {why}"
    )


@pytest.mark.parametrize(
    "line", ["ended: ", 'ended: {"reason":"co', "ended: [1]", "ended: {}", note(reason="code")]
)
def test_an_incomplete_record_is_left_unchanged(line: str) -> None:
    assert readable(line) == line


def test_only_the_guards_text_for_people_changes(capsys: pytest.CaptureFixture[str]) -> None:
    text = note(reason="code", code=1)
    blocks = [
        Piece(replica="sum.4", node_name="a", at_ms=1, task=4, stream=stream, text=text)
        for stream in ("stdout", "guard")
    ]
    print_run_blocks(Format.TABLE, blocks)
    assert capsys.readouterr().out == f"sum.4 | {text}\nsum.4 * ended after 3m20s: exit code 1\n"
    print_run_blocks(Format.JSON, blocks)
    assert [json.loads(line) for line in capsys.readouterr().out.splitlines()] == blocks
