"""Finds the simple commands of a shell script, without running or expanding anything.

This is not a parser of the shell's whole grammar. It leaves out what is quoted or in a
here-document, and stops at a quote that is not closed.
"""

from __future__ import annotations

import re
from collections.abc import Iterator
from typing import NamedTuple

_TOKEN = re.compile(
    r"""
      (?P<blank> [ \t]+ | \\\n | \#[^\n]* )
    | (?P<redirection> [0-9]* (?: <<< | <<-? | &>>? | [<>][>&|]? ) )
    | (?P<operator> && | \|\| | [\n;&|()] )
    | (?P<word> (?: \\. | '[^']*' | "(?:\\.|[^"\\])*" | `[^`]*` | \$\{[^{}]*\}
                  | \$\(\([^()]*\)\) | [$=]\([^()]*\) | [^\s;&|()<>'"`\\] )+ )
    """,
    re.VERBOSE | re.DOTALL,
)
_QUOTING = re.compile(r"""\\\n|\\(.)|'([^']*)'|"([^"]*)["]""")
#: Words that can precede a command's name.
_PREFIX = re.compile(r"if|then|elif|else|while|until|do|[!{]|time|exec|nohup|env|\w+=.*", re.DOTALL)
#: How each word changes the depth of branches and function bodies.
_NESTING = {"if": 1, "case": 1, "{": 1, "function": 1, "fi": -1, "esac": -1, "}": -1}
_TESTS = ("[", "[[", "test", "command", "which", "type", "grep")


class Command(NamedTuple):
    """A command's name and arguments, without their quotes.

    Attributes:
        line: the number of its first line.
        is_optional: the script may skip the command, or has a fallback for its failure.
    """

    words: list[str]
    line: int
    is_optional: bool


def is_expanded(word: str) -> bool:
    """Return whether the shell may replace a part of this word."""
    return any(mark in word for mark in "$`{")


def commands_in(script: str) -> Iterator[Command]:
    """Yield the commands of a script, up to an unconditional `exit`."""
    parts = [*_split(script)]
    depth = 0
    follows_test = False
    for position, (words, line, operator) in enumerate(parts):
        while words:
            depth += _NESTING.get(words[0], 0)
            if not _PREFIX.fullmatch(words[0]):
                break
            del words[0]
        if not words:
            follows_test |= operator in ("&&", "||")  # As after `(( count > 1 ))`.
            continue
        if words[0] == "function" and "{" not in words:  # Its brace is counted when it comes.
            depth -= 1
        has_fallback = operator == "||" and parts[position + 1][0][:1] != ["exit"]
        is_optional = depth != 0 or follows_test or has_fallback
        if words[0] == "exit" and not is_optional:
            return
        yield Command(words, line, is_optional)
        is_test = follows_test or words[0] in _TESTS or is_expanded(words[0])
        follows_test = operator == "||" or (operator == "&&" and is_test)


def _split(script: str) -> Iterator[tuple[list[str], int, str]]:
    """Yield the words before each operator, their first line, and that operator."""
    words: list[str] = []
    delimiters: list[str] = []
    redirection = ""
    offset, line, first_line = 0, 1, 1
    while token := _TOKEN.match(script, offset):
        offset = token.end()
        if token["word"]:
            word = _QUOTING.sub(lambda piece: "".join(piece.groups("")), token[0])
            if not redirection:
                first_line = first_line if words else line
                words.append(word)
            elif redirection in ("<<", "<<-"):
                delimiters.append(word)
            redirection = ""
        elif token["redirection"]:
            redirection = token[0].lstrip("0123456789")
        elif token["operator"]:
            yield words, first_line, token[0]
            words, redirection = [], ""
            while delimiters and token[0] == "\n":
                end = re.compile(rf"(?m)^\t*{re.escape(delimiters.pop(0))}$").search(script, offset)
                offset = end.end() if end else len(script)
        line += script.count("\n", token.start(), offset)
    yield words if offset == len(script) else [], first_line, ""
