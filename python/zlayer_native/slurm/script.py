"""Parses a batch script's directives, and warns of commands that will not work."""

import codecs
import re
from collections.abc import Iterator
from dataclasses import dataclass, field

from zlayer_native.errors import ConfigError
from zlayer_native.slurm.arguments import Given, quoted, read_words

#: Maximum size of a script, as under Slurm. Compressed, it must also fit into a secret.
SCRIPT_BYTES_MAX = 4 << 20
_DIRECTIVE = "#SBATCH"
#: One piece of a directive: an escaped character, a quoted text, or any other character.
_PIECE = re.compile(r"""\\(\S)|"((?:\\.|[^"\\])*)"|'([^']*)'|(.)""", re.DOTALL)
#: Slurm's commands that a job lacks. They count anywhere in a line, as after `if` or `NAME=1`.
_MISSING_COMMAND = re.compile(
    r"(?<![\w$./-])(sattach|sbcast|sgather|sprio|sreport|sstat|strigger)(?![\w./=-])"
)
_CHOOSES_GPUS = re.compile(
    r"""
    (?: CUDA_VISIBLE_DEVICES (?: \+?= | ["'][]}]\ *=(?!=)\ *+ )         # A shell, Python or Perl
      | (?:setenv|putenv|for) [ ("']+ CUDA_VISIBLE_DEVICES \b ["']?+ [ ,]++
    )                                                                   # sets the variable,
    (?! (?:-1|"(?:-1)?"|'(?:-1)?')? (?:[\s;)]|$) )                      # but not to no GPU,
    (?! (?:\$\(echo\ )? [^\s;]{0,20} (?:CUDA_VISIBLE_DEVICES|SLURM_(?:JOB|STEP)_GPUS)) # or its own.
    | (?: \bunset(?:env)?\b [\w =-]{0,200} | \ -u\ ? | \bexport\ -n\ + | environ\.pop\(.
        | \bdel\ os\.environ\[.
      ) CUDA_VISIBLE_DEVICES \b
    """,
    re.VERBOSE,
)


@dataclass
class Script:
    """A parsed batch script.

    Attributes:
        text: with undecodable bytes as surrogates.
        given: the options of its directives.
        notes: what its author should know.
        path: of its file; empty if it has none.
        name: for messages; empty for `--wrap`.
        gpu_choice: the first place that changes `CUDA_VISIBLE_DEVICES`, if any.
    """

    text: str
    given: list[Given] = field(default_factory=list)
    notes: list[str] = field(default_factory=list)
    path: str = ""
    name: str = ""
    gpu_choice: str = ""

    def place(self, line: int) -> str:
        """Return how a message names a line."""
        return f"{self.name}:{line}" if self.name else "--wrap"


def wrapped(command: str) -> Script:
    """Return the script of `--wrap`."""
    notes = [f"--wrap: {remark}" for remark in dict.fromkeys(_remarks(command))]
    return Script(
        f"#!/bin/sh\n\n{command}\n", notes=notes, gpu_choice="--wrap" * _chooses_gpus(command)
    )


def read_script(content: bytes, name: str) -> Script:
    """Read a script's directives, which end at its first command. `name` is for messages.

    Raises:
        ConfigError: it is no script, or a directive can't be read.
    """
    if b"\0" in content:
        raise ConfigError(f"{name} has a NUL byte, so it is no script; save it as UTF-8 text")
    plain = re.sub(b"\r\r?\n", b"\n", content.removeprefix(codecs.BOM_UTF8))
    script = Script(plain.decode(errors="surrogateescape"), name=name)
    if plain != content:
        script.notes.append(f"{name}: runs without its Windows line breaks and byte order mark")
    if "\r" in script.text.partition("\n")[0]:  # In any other script, a lone CR may be data.
        script.text = script.text.replace("\r", "\n")
        script.notes.append(f"{name}: runs with line feeds in place of its carriage returns")
    if not re.match(r"#![ \t]*[^\s]", script.text):
        raise ConfigError(f"{name}:1: the first line must name the interpreter, as in #!/bin/bash")
    remarks: dict[str, str] = {}  # Each remark, with the first line that causes it.
    is_head = True
    for number, line in enumerate(script.text.split("\n"), 1):
        place = script.place(number)
        bare = line.strip()
        if is_head and line.startswith(_DIRECTIVE):
            script.given += _directive(line.removeprefix(_DIRECTIVE), place)
        elif bare.startswith(f"{_DIRECTIVE} "):
            reason = "is indented" if is_head else "comes after the first command"
            remarks.setdefault(
                f"this directive {reason}, so it is a comment, as under Slurm", place
            )
        elif is_head and line.startswith(("#PBS ", "#BSUB ")):
            remarks.setdefault(f"{line.split()[0]} directives are not read", place)
        elif bare and not bare.startswith("#"):
            is_head = False
            for remark in _remarks(commands := bare.partition(" #")[0]):
                remarks.setdefault(remark, place)
            if not script.gpu_choice and _chooses_gpus(commands):
                script.gpu_choice = place
    script.notes += [f"{place}: {remark}" for remark, place in remarks.items()]
    return script


def _remarks(commands: str) -> Iterator[str]:
    for name in _MISSING_COMMAND.findall(commands):
        yield f"Slurm's {name} does not work in this job"


def _chooses_gpus(commands: str) -> bool:
    return "CUDA_VISIBLE_DEVICES" in commands and bool(_CHOOSES_GPUS.search(commands))


def _directive(text: str, place: str) -> list[Given]:
    read = read_words(_words(text, place), place)
    if read.rest[:1] in (["hetjob"], ["packjob"]):
        raise ConfigError(f"{place}: heterogeneous jobs are not supported; submit each part alone")
    if read.rest:
        reason = "quote a value that has spaces, and begin a comment with #"
        raise ConfigError(f"{place}: {quoted(read.rest[0])} is not an option; {reason}")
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
