"""What people may write for `only`."""

from typing import Any

import pytest

from zlayer_native.errors import InvalidRequest
from zlayer_native.model.jobs.task_selection import only_text, only_to_spec


def test_indexes_become_ranges() -> None:
    assert only_text([186, 3, 1, 2, 2]) == "1-3,186"
    assert only_to_spec(only_text("1-3, 186")) == {"tasks": [[1, 3], [186, 186]]}
    assert only_to_spec(only_text("failed")) == "failed"


@pytest.mark.parametrize(
    "only", ["", "fail", "1,", "-1", "1\n", "9" * 10, [], [-1], [1.5], [True], 3, range(0, 9999, 2)]
)
def test_anything_else_is_refused(only: Any) -> None:
    with pytest.raises(InvalidRequest, match=r"^only: "):
        only_text(only)
