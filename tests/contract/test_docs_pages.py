"""Links between the repository's pages lead somewhere, and the site's navigation has every page.

`make docs` checks the same, with anchors and references, when it builds the site.
"""

import ast
import json
import re
import tomllib
from pathlib import Path

import pytest

ROOT = Path(__file__).parents[2]
_NAV = json.dumps(tomllib.loads((ROOT / "docs/zensical.toml").read_text())["project"]["nav"])
LISTED = {ROOT / page for page in re.findall(r'"([^"]+\.md)"', _NAV)}
#: Made from the source when the site is built.
REFERENCES = {
    page for page in LISTED if page.parent == ROOT / "docs/reference" and not page.exists()
}
PAGES = [
    page
    for folder in (
        ".",
        "benches",
        "benches/results",
        "docs",
        "docs/decisions",
        "docs/guides",
        "docs/reference",
        "docs/tutorials",
        "rust/zlayer-guard",
        "tests",
    )
    for page in (ROOT / folder).glob("*.md")
]


@pytest.mark.parametrize("page", PAGES, ids=lambda page: str(page.relative_to(ROOT)))
def test_every_link_leads_somewhere(page: Path) -> None:
    text = re.sub(r"```.*?```|`[^`]*`", "", page.read_text(), flags=re.DOTALL)
    links = re.findall(r"\]\((?!https?:|#)([^)#\s]+)", text)
    targets = {link: (page.parent / link).resolve() for link in links}
    assert [link for link, at in targets.items() if not at.exists() and at not in REFERENCES] == []


def test_the_navigation_has_every_page() -> None:
    # One list links to the decisions.
    pages = {page for page in PAGES if page.parent.name != "decisions" or page.stem == "README"}
    assert pages == LISTED - REFERENCES


@pytest.mark.parametrize("module", ["life.py", "peer_modes.py", "worker_tier.py"])
def test_the_manual_has_the_words_that_slow_tests_quote(module: str) -> None:
    tree = ast.parse((ROOT / "tests/cluster/life" / module).read_text())
    quotes = [
        ast.literal_eval(call.args[0])
        for call in ast.walk(tree)
        if isinstance(call, ast.Call) and ast.unparse(call.func).endswith(".quote")
    ]
    assert quotes
    manual = " ".join(word for page in PAGES for word in page.read_text().split())
    assert [quote for quote in quotes if quote not in manual] == []
