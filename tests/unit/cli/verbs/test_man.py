"""The manual pages: one for each verb, from the verb's own help."""

from pathlib import Path

import pytest

from tests.unit.cli.running import Zlayerd
from zlayer_native.cli.verb_table import VERBS
from zlayer_native.cli.verbs.man import pages
from zlayer_native.node.config.key_versions import SINCE


@pytest.fixture(scope="module")
def texts() -> dict[str, str]:
    return {str(path): make() for path, make in pages().items()}


def test_every_verb_and_every_key_has_a_place(texts: dict[str, str]) -> None:
    verbs = {f"man1/zlayerd-{verb}.1" for verb, _, _ in VERBS}
    assert set(texts) == {"man1/zlayerd.1", "man5/zlayerd.conf.5", *verbs}
    assert [key for key in SINCE if rf"\fB{key}\fR" not in texts["man5/zlayerd.conf.5"]] == []


def test_a_page_has_what_the_help_says(texts: dict[str, str]) -> None:
    page = texts["man1/zlayerd-node.1"]
    assert page.startswith('.TH "ZLAYERD\\-NODE" 1 ""')
    assert "zlayerd node ls \\-\\-selector 'gpu=a100,zone in (eu\\-1,eu\\-2)' \\-\\-watch" in page
    assert page.count("\\-\\-token\\-file FILE") == 1  # Once, not for each of its commands.


def test_no_line_begins_with_what_roff_would_act_on(texts: dict[str, str]) -> None:
    requests = {".TH", ".SH", ".SS", ".PP", ".TP", ".IP", ".nf", ".fi", ".br"}
    for line in "".join(texts.values()).splitlines():
        assert not line.startswith("'"), line
        assert not line.startswith(".") or line.split()[0] in requests, line


def test_man_prints_one_page_or_writes_all_pages(
    alone: Zlayerd, texts: dict[str, str], tmp_path: Path
) -> None:
    assert alone("man", "version").out == texts["man1/zlayerd-version.1"]
    assert "there is no manual page 'nope'" in alone("man", "nope", code=2).err
    alone("man", "--dir", tmp_path)
    assert {str(path.relative_to(tmp_path)) for path in tmp_path.rglob("*.[15]")} == set(texts)
