"""Finds the simple commands of a shell script, without running or expanding anything.

This is not a parser of the shell's whole grammar. It leaves out what is quoted or in a
here-document, and stops at a quote that is not closed.
"""

import re
from collections.abc import Iterator
from typing import NamedTuple

_TOKEN = re.compile(
    r"""
      (?P<blank> [ \t]+ | \\\n | \#[^\n]* )
    | (?P<redirection> [0-9]* (?: <<< | <<-? | &>>? | [<>](?!\()[>&|]? ) )
    | (?P<operator> && | \|\| | [\n;&|()] )
    | (?P<word> (?: \\. | '[^']*' | "(?:\\.|[^"\\])*" | `[^`]*` | \$\{[^{}]*\}
                  | \$\(\([^()]*\)\) | [$=<>]\([^()]*\) | [<>](?=\() | [^\s;&|()<>'"`\\] )+ )
    """,
    re.VERBOSE | re.DOTALL,
)
_QUOTING = re.compile(r"""\\\n|\\(.)|'([^']*)'|"([^"]*)["]""")
#: Words that can precede a command's name.
_PREFIX = re.compile(r"if|then|elif|else|while|until|do|[!{]|time|exec|nohup|env|\w+=.*", re.DOTALL)
#: How each word changes the depth of branches and function bodies.
_NESTING = {"if": 1, "case": 1, "{": 1, "function": 1, "fi": -1, "esac": -1, "}": -1}
#: Commands that prepare what follows their `&&`. Any other command there may be a condition.
_PREPARATIONS = ("cd", "mkdir", "export", "source", ".", "module", "conda", "echo", "srun")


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
    has_fallback = _fallbacks(parts)
    depth = 0
    follows_test = False
    may_have_ended = False
    # For each open subshell or `for` loop, whether the script may skip it.
    groups: list[bool] = []
    for position, (words, line, operator) in enumerate(parts):
        is_exec = False
        while words:
            depth += _NESTING.get(words[0], 0)
            if not _PREFIX.fullmatch(words[0]):
                break
            is_exec |= words.pop(0) == "exec"
        is_skippable = depth != 0 or follows_test or may_have_ended or any(groups)
        if operator == "(" or words[:1] == ["for"]:
            groups.append(follows_test)
        elif operator == ")" or words[:1] == ["done"]:
            del groups[-1:]
        if not words:
            follows_test |= operator in ("&&", "||")  # As after `(( count > 1 ))`.
            continue
        if words[0] == "function" and "{" not in words:  # Its brace is counted when it comes.
            depth -= 1
        is_optional = is_skippable or has_fallback[position]
        if words[0] == "exit" and not is_optional:
            return
        yield Command(words, line, is_optional)
        # A branch that ends the script with success is an alternative to the rest of the script.
        is_success = words == ["exit", "0"] or (depth != 0 and words in (["exit"], ["exit", "$?"]))
        may_have_ended |= is_exec or is_success
        is_test = follows_test or words[0] not in _PREPARATIONS
        follows_test = operator == "||" or (operator == "&&" and is_test)


def _fallbacks(parts: list[tuple[list[str], int, str]]) -> list[bool]:
    """Return for each part whether its failure leads to a command after `||`, other than `exit`."""
    has_fallback = [False] * len(parts)
    for position in reversed(range(len(parts) - 1)):
        operator = parts[position][2]
        if operator == "||":
            has_fallback[position] = parts[position + 1][0][:1] != ["exit"]
        elif operator in ("|", "&&", ")"):
            has_fallback[position] = has_fallback[position + 1]
    return has_fallback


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
