"""The tests that `docs/guides/testing.md` shows pass in a project of their own, under xdist."""

import re
from pathlib import Path

import pytest

from tests.user_project import UserProject

GUIDE = Path(__file__).parents[2] / "docs/guides/testing.md"


@pytest.mark.cluster
@pytest.mark.timeout(600)
@pytest.mark.parametrize(
    "part", [slice(2), pytest.param(slice(None), marks=pytest.mark.slow)], ids=["first", "all"]
)
def test_the_tests_of_the_guide_pass(tmp_path: Path, part: slice) -> None:
    blocks = re.findall(r"^```python\n(.*?)^```$", GUIDE.read_text(), re.MULTILINE | re.DOTALL)
    code = "\n\n".join(blocks[part])
    with UserProject(tmp_path, code, plugins=["asyncio", "xdist"]) as project:
        output = project.run("-n2", "-oasyncio_default_fixture_loop_scope=function", code=0)
        assert f"{code.count('def test_')} passed" in output
        assert project.leftovers() == []
