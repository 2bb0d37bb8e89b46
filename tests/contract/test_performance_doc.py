"""Figures and charts of the README and docs/performance.md are those of the result files."""

import re

from benches.bars import BARS
from benches.performance import CHARTS, PAGES, ROOT, render


def test_the_pages_and_the_charts_come_from_the_result_files() -> None:
    files = render()
    kept = {path.relative_to(ROOT) for path in (ROOT / CHARTS).iterdir()}
    assert kept == files.keys() - PAGES.keys()
    for path, text in files.items():
        assert (ROOT / path).read_text() == text, f"{path}: run `make performance`"


def test_the_commands_name_files_that_exist() -> None:
    page = "".join((ROOT / path).read_text() for path in PAGES)
    named = set(re.findall(r"(?<= )(?:tests|benches)/[\w/]+\.py", page))
    assert named
    assert not [path for path in named if not (ROOT / path).exists()]


def test_the_page_opens_with_few_figures() -> None:
    assert 0 < sum(bar.is_main for bar in BARS) <= 15
