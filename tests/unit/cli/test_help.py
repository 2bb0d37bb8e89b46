"""`--help` of every verb is quick: it loads neither grpc, nor the core, nor what only runs need."""

import re
import subprocess
import sys

import pytest

from tests.unit.cli.running import Zlayerd
from zlayer_native.cli.main import command
from zlayer_native.cli.verb_table import PROGRAM, VERBS, overview

#: What no help may load.
HEAVY = (
    "cryptography", "grpc", "httpx", "rich", "starlette", "uvicorn", "yaml",
    "zlayer_native._native",
)  # fmt: skip
#: A verb needs these, but the list of verbs does not.
FIRST_HEAVY = (*HEAVY, "pydantic", "typer", "asyncio", "ssl")
_CODE = """
import sys
from zlayer_native.cli import main
sys.argv = ["zlayerd", *sys.argv[1:]]
try:
    main()
except SystemExit as end:
    assert not end.code, end.code
print("LOADED", [name for name in {heavy!r} if name in sys.modules], len(sys.modules))
"""


def help_of(*verb: str, heavy: tuple[str, ...] = HEAVY) -> tuple[str, str, int]:
    done = subprocess.run(
        [sys.executable, "-c", _CODE.format(heavy=heavy), *verb, "--help"],
        capture_output=True,
        text=True,
        check=False,
    )
    assert done.returncode == 0, done.stderr
    text, _, loaded = done.stdout.rpartition("LOADED ")
    names, _, count = loaded.rpartition(" ")
    return text, names, int(count)


SUBVERBS = [
    ("token", "create"), ("token", "ls"), ("token", "revoke"), ("token", "inspect"),
    ("node", "ls"), ("node", "inspect"), ("node", "remove"), ("node", "drain"), ("node", "undrain"),
]  # fmt: skip


@pytest.mark.parametrize("verb", [(name,) for name, _, _ in VERBS] + SUBVERBS, ids=" ".join)
def test_help_prints_usage_and_imports_no_heavy_modules(verb: tuple[str, ...]) -> None:
    text, loaded, _ = help_of(*verb)
    assert text.lower().startswith(f"usage: zlayerd {' '.join(verb)} ")
    assert loaded == "[]"
    assert "\x1b" not in text


def test_the_short_option_helps_as_well(alone: Zlayerd) -> None:
    for verb in ([], ["node", "ls"], ["server"]):
        assert alone(*verb, "-h").out == alone(*verb, "--help").out == alone("help", *verb).out


def test_the_first_help_loads_little() -> None:
    """Modules, not seconds: machines differ, and each module costs some 0.2 ms everywhere."""
    text, loaded, count = help_of(heavy=FIRST_HEAVY)
    assert all(name in text for name, _, _ in VERBS)
    assert loaded == "[]"
    assert count < 150


@pytest.mark.parametrize("columns", [20, 63, 80, 200])
def test_the_first_help_is_what_typer_would_print(
    monkeypatch: pytest.MonkeyPatch, columns: int
) -> None:
    monkeypatch.setenv("COLUMNS", str(columns))
    root = command()
    settings = root.context_settings
    assert overview() == root.get_help(root.context_class(root, info_name=PROGRAM, **settings))
    assert max(map(len, overview().partition("Exit codes:")[0].splitlines())) <= max(columns, 50)


def test_the_first_help_lists_each_verb_once_in_short_groups(alone: Zlayerd) -> None:
    sections = re.findall(r"^(\S.*):\n((?: .*\n)+)", alone("--help").out, re.MULTILINE)
    groups = {heading: re.findall(r"^  (\S+)", text, re.MULTILINE) for heading, text in sections}
    assert "--version" in groups.pop("Options")
    del groups["Examples"], groups["Exit codes"]
    assert [verb for verbs in groups.values() for verb in verbs] == list(command().commands)
    assert max(map(len, groups.values())) <= 15
