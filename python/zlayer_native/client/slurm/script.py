"""A batch script: its text, its directives, and what will not work in it."""

from __future__ import annotations

import codecs
import re
from dataclasses import dataclass, field

from zlayer_native.client.slurm.arguments import Given, quoted, read_words
from zlayer_native.errors import ConfigError

#: Most bytes of a script, as under Slurm. It must also fit into a secret when it is compressed.
SCRIPT_BYTES_MAX = 4 << 20
_DIRECTIVE = "#SBATCH"
#: One piece of a directive: an escaped character, a quoted text, or any other character.
_PIECE = re.compile(r"""\\(\S)|"((?:\\.|[^"\\])*)"|'([^']*)'|(.)""", re.DOTALL)
_SLURM_COMMAND = re.compile(
    r"(?:^|[;&|(`]|\b(?:time|exec|then|do)\s)[ \t]{0,80}"
    r"(srun|sbatch|salloc|scontrol|scancel|squeue|sacct|sstat|sinfo|sbcast)(?=\s|$)"
)


@dataclass
class Script:
    """A script as it will run.

    Attributes:
        text: with undecodable bytes as surrogates.
        given: the options of its directives.
        notes: what its author should know.
    """

    text: str
    given: list[Given] = field(default_factory=list)
    notes: list[str] = field(default_factory=list)


def wrapped(command: str) -> Script:
    """Return the script of `--wrap`."""
    return Script(f"#!/bin/sh\n\n{command}\n")


def read_script(content: bytes, name: str) -> Script:
    """Read a script's directives, which end at its first command. `name` is for messages.

    Raises:
        ConfigError: it is no script, or a directive can't be read.
    """
    if b"\0" in content:
        raise ConfigError(f"{name} has a NUL byte, so it is no script; save it as UTF-8 text")
    plain = content.removeprefix(codecs.BOM_UTF8).replace(b"\r\n", b"\n")
    script = Script(plain.decode(errors="surrogateescape"))
    if plain != content:
        script.notes.append(f"{name}: runs without its Windows line breaks and byte order mark")
    if not re.match(r"#![ \t]*[^\s]", script.text):
        raise ConfigError(f"{name}:1: the first line must name the interpreter, as in #!/bin/bash")
    remarks: dict[str, str] = {}  # The first place of each.
    is_head = True
    for number, line in enumerate(script.text.split("\n"), 1):
        place, bare = f"{name}:{number}", line.strip()
        if is_head and line.startswith(_DIRECTIVE):
            script.given += _directive(line.removeprefix(_DIRECTIVE), place)
        elif bare.startswith(f"{_DIRECTIVE} "):
            why = "is indented" if is_head else "comes after the first command"
            remarks.setdefault(f"this directive {why}, so it is a comment, as under Slurm", place)
        elif is_head and line.startswith(("#PBS ", "#BSUB ")):
            remarks.setdefault(f"{line.split()[0]} directives are not read", place)
        elif bare and not bare.startswith("#"):
            is_head = False
            if called := _SLURM_COMMAND.search(bare):
                remarks.setdefault(_missing(called[1]), place)
    script.notes += [f"{place}: {remark}" for remark, place in remarks.items()]
    return script


def _missing(command: str) -> str:
    way = "; without that word, its command runs once" if command == "srun" else ""
    return f"Slurm's {command} does not work in this job{way}"


def _directive(text: str, place: str) -> list[Given]:
    read = read_words(_words(text, place), place)
    if read.rest[:1] in (["hetjob"], ["packjob"]):
        raise ConfigError(f"{place}: heterogeneous jobs are not supported; submit each part alone")
    if read.rest:
        why = "quote a value that has spaces, and begin a comment with #"
        raise ConfigError(f"{place}: {quoted(read.rest[0])} is not an option; {why}")
    return read.given


def _words(text: str, place: str) -> list[str]:
    """Split a directive. Nothing in it is expanded, and `#` begins a comment even in a word."""
    words: list[list[str]] = [[]]
    for piece in _PIECE.finditer(text):
        escaped, double, single, other = piece.groups()
        if other == "#":
            break
        if other in ("'", '"'):
            raise ConfigError(f"{place}: a quote is not closed")
        if other and other.isspace():
            words.append([])
        else:
            words[-1].append(escaped or other or single or re.sub(r"\\(.)", r"\1", double or ""))
    return ["".join(pieces) for pieces in words if pieces]
