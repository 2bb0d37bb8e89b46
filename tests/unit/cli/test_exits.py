"""The exit codes and their meanings are the same wherever they are told."""

from pathlib import Path

from tests.unit.cli.running import Zlayerd
from zlayer_native.system.processes import exits
from zlayer_native.system.processes.exits import MEANINGS

DOCUMENT = Path(__file__).parents[3] / "docs/reference/operations.md"


def test_every_code_has_one_meaning_in_the_help_and_the_document(alone: Zlayerd) -> None:
    codes = [
        value for name, value in vars(exits).items() if name.isupper() and isinstance(value, int)
    ]
    assert sorted(codes) == sorted(MEANINGS)
    shown, document = alone("--help").out, DOCUMENT.read_text()
    for code, meaning in MEANINGS.items():
        assert f"{code:>5}  {meaning}\n" in shown
        assert f"| {code} | {meaning} |\n" in document
