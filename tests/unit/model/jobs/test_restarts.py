"""A task's output never begins anew without a line that says so."""

import pytest

from zlayer_native.model.output.lines import Piece
from zlayer_native.model.output.restarts import Restarts, is_restart_note

FAILED, READY = 'ended: {"reason":"code","code":1}\n', "ready for tasks\n"


def piece(fence: int, task: int | None, text: str) -> Piece:
    stream = "guard" if text in (FAILED, READY) else "stdout"
    found = Piece(replica="a", node_name="w", at_ms=1, stream=stream, text=text, fence=fence)
    return found if task is None else {**found, "task": task}


@pytest.mark.parametrize(
    ("written", "again"),
    [
        pytest.param([(1, 0, "x"), (1, 0, "y"), (1, 1, "x"), (2, 2, "x")], [], id="none"),
        pytest.param([(1, 0, "x"), (1, 0, FAILED), (1, 1, "x"), (1, 0, "x")], [0], id="retry"),
        pytest.param([(1, 0, "x"), (1, 0, FAILED), (2, 0, "x"), (2, 0, "y")], [0], id="moved"),
        pytest.param([(1, 0, "x"), (1, 1, "x"), (2, 0, "x"), (2, 1, "x")], [0, 1], id="lost node"),
        pytest.param([(1, 0, "x"), (1, None, READY), (1, 0, "x")], [0], id="dead guard"),
        pytest.param([(1, 0, "x"), (1, None, READY), (1, 1, "x")], [], id="between tasks"),
        pytest.param([(1, 0, "x"), (1, 0, FAILED)], [0], id="silent retry"),
    ],
)
def test_each_restart_is_noted_once(
    written: list[tuple[int, int | None, str]], again: list[int]
) -> None:
    restarts = Restarts()
    found = [*restarts.mark(piece(*one) for one in written), *restarts.at_success()]
    assert [one["task"] for one in found if is_restart_note(one)] == again
    assert [one for one in found if not is_restart_note(one)] == [piece(*one) for one in written]


def test_many_restarts_are_not_listed() -> None:
    written = (piece(fence, task, "x") for task in range(1_000) for fence in (1, 2))
    notes = [one["text"] for one in Restarts().mark(written) if is_restart_note(one)]
    assert len(notes) == 10
    assert "further restarts are not reported" in notes[-1]
