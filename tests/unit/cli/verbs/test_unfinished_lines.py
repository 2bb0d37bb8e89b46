"""A follower shows a line that has no end yet, and neither loses nor repeats any of it."""

import sys

import pytest

from zlayer_native.cli.output import Format
from zlayer_native.cli.output.line_printer import LinePrinter
from zlayer_native.cli.verbs.service.logs import print_blocks, print_waiting
from zlayer_native.model.output import lines
from zlayer_native.model.output.lines import OutputLines, Piece


def follow(*parts: tuple[int, str], form: Format = Format.TABLE) -> None:
    """Print each part, a slot and its text, as if a long pause followed it."""
    joiner, printer = OutputLines(), LinePrinter()
    for slot, text in parts:
        piece = Piece(replica=f"a.{slot}", node_name="w", at_ms=1, stream="stdout", text=text)
        print_blocks(form, joiner.take_blocks([piece], []), printer)
        print_waiting(form, lambda wanted: [*joiner.take_waiting(wanted)], printer)


@pytest.fixture(autouse=True)
def without_waiting(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(lines, "WAIT_SECS", 0)


@pytest.mark.parametrize(
    ("parts", "printed"),
    [
        ([(0, "loading")], "a.0 | loading"),
        ([(0, "load"), (0, "ing"), (0, " done\nnext\n")], "a.0 | loading done\na.0 | next\n"),
        ([(0, "load"), (1, "other\n"), (0, "ing\n")], "a.0 | load\na.1 | other\na.0 | ing\n"),
        ([(0, "load"), (1, "other\n"), (0, "\n\n")], "a.0 | load\na.1 | other\na.0 | \n"),
        ([(0, "\r1/3"), (0, "\r2/3\r"), (0, "3/3\n")], "a.0 | 1/3\na.0 | 2/3\na.0 | 3/3\n"),
        ([(0, "\x1b[2J")], "a.0 | \\x1b[2J"),
        pytest.param([(0, "x" * 4092 + "\ncut")], f"a.0 | {'x' * 4092}\n", id="a full buffer"),
    ],
)
def test_in_a_file(
    capsys: pytest.CaptureFixture[str], parts: list[tuple[int, str]], printed: str
) -> None:
    follow(*parts)
    assert capsys.readouterr().out == printed


def test_a_terminal_draws_a_bar_in_place(
    capsys: pytest.CaptureFixture[str], monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(sys.stdout, "isatty", lambda: True)
    monkeypatch.setenv("TERM", "xterm")
    follow((0, "\r1/2"), (0, "\r2/2"), (0, "\n"))
    assert capsys.readouterr().out == "a.0 | 1/2\ra.0 | 2/2\n"


def test_documents_are_whole_lines_or_steps_of_a_bar(capsys: pytest.CaptureFixture[str]) -> None:
    follow((0, "half"), (1, "\r1/2"), form=Format.NAME)
    assert capsys.readouterr().out == "a.1\n"
