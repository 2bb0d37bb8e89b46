"""The fast argument parser agrees with typer, and a command imports few modules."""

import random
import shlex
import subprocess
import sys
from pathlib import Path
from typing import Any

import pytest

from tests.unit.cli.all_commands import COMMANDS, examples
from tests.unit.cli.running import Zlayerd
from zlayer_native.cli import direct

VALUES = [
    "a", "a", "1", "7", "0", "-1", "2.5", "1e3", "1_0", " 3", "99999999", "", "-", "--", "=", "a=b",
    "json", "JSON", "read", "2m", "/", "-it", "-ojson", "-o=json", "-n3", "--wait=1", "é", "\udcff",
]  # fmt: skip


def compare(name: str, words: list[str]) -> bool:
    """Return whether the direct reader has taken the words."""
    if (call := direct.read([*name.split(), *words])) is None:
        return False
    context = COMMANDS[name].make_context(name, [*words])

    def plain(value: Any, like: Any = None) -> Any:
        # Older versions of typer convert texts only when they call the function.
        if isinstance(value, list | tuple):
            return [str(plain(one, like[0] if like else None)) for one in value] or None
        if isinstance(value, str) and isinstance(like, Path):
            return str(Path(value))
        return value if isinstance(value, int | float | None) else str(value)

    assert call.params.keys() == context.params.keys()
    for key, value in context.params.items():
        assert plain(call.params[key]) == plain(value, call.params[key]), (words, key)
        source = context.get_parameter_source(key)
        if plain(value) is not None and source is not None:
            assert bool(call.get_parameter_source(key)) == (source.name == "COMMANDLINE"), key
    return True


@pytest.mark.parametrize("name", COMMANDS)
def test_the_direct_parser_agrees_with_typer(name: str, monkeypatch: pytest.MonkeyPatch) -> None:
    chance = random.Random(name)
    flags = [flag for each in COMMANDS[name].params for flag in each.opts if flag.startswith("-")]
    for example in examples(COMMANDS[name]):
        words = shlex.split(example)[1 + len(name.split()) :]
        compare(name, words)
        for _ in range(10):
            monkeypatch.setenv("ZLAYER_OUTPUT", chance.choice(["", "", "", "yaml", "yaml", "no"]))
            flag, value = chance.choice(flags or ["-x"]), chance.choice(VALUES)
            more = chance.choice([[flag], [value], [flag, value], [f"{flag}={value}"]])
            at = chance.randint(0, len(words))
            compare(name, [*words[:at], *more, *words[at:]])


@pytest.mark.parametrize(
    ("name", "words"),
    [
        ("status", "--wait 30s -o json --timeout 2m"),
        ("kv get", "a/b --addr=srv-1"),
        ("run", "-n3 -e A=1 -e B --artifact . python3 -m train -n 1 -- x"),
        ("exec", "-it web -- bash -l"),
        ("node ls", ""),
    ],
)
def test_usual_commands_are_read_directly(name: str, words: str) -> None:
    assert compare(name, words.split())


@pytest.mark.parametrize("words", ["status --watch --check", "job wait a --timeout soon"])
def test_both_parsers_give_the_same_usage_error(zlayerd: Zlayerd, words: str) -> None:
    assert direct.read(words.split()) is not None
    told = zlayerd(*words.split(), code=2).err
    zlayerd.monkeypatch.setattr(direct, "read", lambda _: None)
    assert told == zlayerd(*words.split(), code=2).err


@pytest.mark.parametrize("words", ["status", "token ls", "node ls"])
@pytest.mark.usefixtures("zlayerd")
def test_a_simple_command_imports_no_heavy_modules(words: str) -> None:
    code = (
        "import atexit, sys; from zlayer_native.cli import main;"
        " atexit.register(lambda: print(*sys.modules)); main()"
    )
    done = subprocess.run(
        [sys.executable, "-c", code, *words.split()], capture_output=True, text=True, check=True
    )
    heavy = {"asyncio", "httpx", "pydantic", "rich", "typer.main", "zlayer_native._native"}
    assert not heavy & set(done.stdout.splitlines()[-1].split())
