"""The numbers in the manual's table of limits follow the constants that they name."""

import runpy
from pathlib import Path

import pytest

updated = runpy.run_path(str(Path(__file__).parents[2] / "tools/references/limits.py"))["updated"]


@pytest.fixture
def root(tmp_path: Path) -> Path:
    sources = {
        "rust/a/src/a.rs": "pub const SIZE: usize = 32 << 20;\nconst COUNT: u32 = 10_000;\n",
        "python/b.py": "COUNT = 3 * 1024\n",
    }
    for name, text in sources.items():
        (tmp_path / name).parent.mkdir(parents=True)
        (tmp_path / name).write_text(text)
    return tmp_path


def test_marked_numbers_are_replaced(root: Path) -> None:
    page = "{}<!--SIZE-->, {}<!--a.rs:COUNT--> or {}<!--b.py:COUNT-->, and 7"
    assert updated(page.format("1 KiB", 1, 1), root) == page.format("32 MiB", "10,000", "3,072")


@pytest.mark.parametrize("name", ["COUNT", "MISSING"])
def test_a_name_must_have_one_value(root: Path, name: str) -> None:
    with pytest.raises(SystemExit, match=name):
        updated(f"1<!--{name}-->", root)
