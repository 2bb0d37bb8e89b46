"""The code of `docs/reference/core.md` prints what its comments say, and its fields are right."""

import ast
import re
from pathlib import Path

import pytest

import zlayer_native as zl
from tests.examples.cells import python_blocks, run_cell

PAGE = Path(__file__).parents[2] / "docs/reference/core.md"


async def test_the_examples_print_their_comments(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch, capsys: pytest.CaptureFixture[str]
) -> None:
    monkeypatch.chdir(tmp_path)
    source = "".join(python_blocks(PAGE))
    expected = re.findall(r"print\(.*\)  # (.*)", source)
    assert expected
    await run_cell(source, {})
    assert capsys.readouterr().out.splitlines() == expected


def test_the_table_has_the_required_fields_and_the_right_defaults() -> None:
    rows = re.findall(r"^\| `([A-Z]\w+)` \|(.*)\|(.*)\|$", PAGE.read_text(), re.MULTILINE)
    assert len(rows) == 8
    for class_name, required, optional in rows:
        fields = getattr(zl, class_name).model_fields
        assert set(re.findall(r"`(\w+)`", required)) == {
            name for name, field in fields.items() if field.is_required()
        }
        for name, shown in re.findall(r"`(\w+)=([^`]+)`", optional):
            default = (fields[name].json_schema_extra or {}).get("default", fields[name].default)
            assert default == ast.literal_eval(shown), f"{class_name}.{name}"


def test_the_default_mode_is_that_of_an_empty_configuration() -> None:
    assert zl.ClusterMode.default() == zl.ClusterMode.load(env={}) == zl.SingleNode()
