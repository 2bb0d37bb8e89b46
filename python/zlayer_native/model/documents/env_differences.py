"""Errors and warnings about `env_file` lines that Docker Compose would read differently.

A message names the line and its variable. It has no part of the value, which may be a password,
except the name of a variable that an earlier line has set.
"""

import re
from collections.abc import Collection, Iterator, Mapping
from typing import NamedTuple

#: Maximum warnings for one service or job.
_WARNINGS_MAX = 10
#: Matches from left to right, so that the second `$` of `$$` starts no reference.
_DOLLAR = re.compile(
    r"\$(?:\$(?:\{(?P<escaped>\w+)(?P<end>\}|:-))?|(?P<bare>[A-Za-z_]\w*))", re.ASCII
)
_REFERENCE = re.compile(r"\$\{(\w+)\}", re.ASCII)
_ESCAPE = re.compile(r"\\(?:0[0-7]{3}|.)", re.DOTALL)


class EnvLine(NamedTuple):
    """A variable of an `env_file`."""

    #: Location, such as `web.env:3`.
    place: str
    #: The text after the line's `=`, with any quotes and comment.
    written: str
    #: The variable's value, before references to other variables are replaced.
    value: str
    #: The variables that the value refers to as `$NAME` or `$${NAME}`, if earlier lines set them.
    earlier: frozenset[str]
    #: Whether the value keeps a reference to a variable, outside single quotes.
    has_unresolved: bool = False


def env_line(place: str, written: str, value: str, defined: Collection[str]) -> EnvLine:
    """Describe a line; `defined` are the variables that earlier lines set."""
    names = (match["bare"] or match["escaped"] for match in _DOLLAR.finditer(value))
    return EnvLine(place, written, value, frozenset(name for name in names if name in defined))


def unbraced_references(lines: Mapping[str, EnvLine]) -> Iterator[str]:
    """Yield an error for each line that refers to an earlier variable as `$NAME`."""
    for name, line in lines.items():
        text = "" if line.written.startswith("'") else line.value.replace("\\$", "")
        names = (match["bare"] for match in _DOLLAR.finditer(text) if match["bare"] in line.earlier)
        if other := next(names, None):
            yield (
                f"{line.place}: {name} has a ${other} without braces, which would stay as written:"
                f" write ${{{other}}}, or use single quotes to keep it"
            )


def env_warnings(lines: Mapping[str, EnvLine], given: Collection[str]) -> list[str]:
    """Return the warnings for these variables. `given` are those that the cluster sets."""
    warnings = [
        f"env_file: {line.place}: {name} has {what}"
        for name, line in lines.items()
        for what in dict.fromkeys(_differences(line, {*given, name}))
    ]
    if (more := len(warnings) - _WARNINGS_MAX) > 0:
        warnings[_WARNINGS_MAX:] = [f"env_file: and {more} more that Compose would read otherwise"]
    return warnings


def _differences(line: EnvLine, given: Collection[str]) -> Iterator[str]:
    quote = line.written[:1]
    if quote == "'":
        if any(name in given for name in _REFERENCE.findall(line.value)):
            yield (
                "a ${NAME} in single quotes, which the cluster replaces and Compose would keep:"
                " write $${NAME} to keep it"
            )
        if "\\\\" in line.written:
            yield "\\\\ in single quotes, which is one backslash here, and two in Compose"
        return
    text = line.value
    if quote == '"':
        escapes = _ESCAPE.findall(line.written)
        if "\\$" in escapes:
            yield "\\$, which keeps its backslash here: for a plain $, use single quotes"
            text = text.replace("\\$", "")
        if any(escape == "\\'" or escape[2:] for escape in escapes):
            yield "\\' or an octal escape, which Compose reads otherwise: write the character"
    elif re.match(r"[^#]*\t#", line.written):
        yield "a # after a tab, which begins a comment here, but not in Compose: quote the value"
    for match in _DOLLAR.finditer(text):
        if match["bare"]:
            yield (
                "a $NAME without braces, which stays as written, but which Compose would"
                " replace: write ${NAME}, or use single quotes to keep it"
            )
        elif match["end"] != ":-" and not (
            match["escaped"] in given or match["escaped"] in line.earlier
        ):
            yield "$$, which stays $$ here, and is one $ in Compose: write $, in single quotes"
