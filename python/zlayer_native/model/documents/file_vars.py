"""The key `vars`: `${var.NAME}` is replaced in parsed values, so a value never becomes YAML."""

import json
import re
from collections.abc import Collection, Iterable, Mapping
from typing import Any

from zlayer_native.model.readers.builder import SOURCE_BYTES_MAX
from zlayer_native.model.reporting.origins import Path, UntypedText
from zlayer_native.model.reporting.problems import (
    PROBLEMS_MAX,
    ConfigProblem,
    is_null,
    nearest,
    shown,
)

_NAME = re.compile(r"[A-Za-z_][A-Za-z0-9_-]{0,63}")
#: `${var.NAME}`, or its escape `$${var.NAME}`.
REFERENCE = re.compile(r"(?P<escape>\$?)\$\{var\.(?P<name>[^{}]{0,100})\}")
VALUE_EXPECTED = "text, a number, true or false"

#: Number of unknown names that get a suggestion; each is compared with all known names.
_SUGGESTIONS_MAX = 10


def text_of(value: object) -> str | None:
    """Return the text of a variable's value; None if it is not a single value."""
    if isinstance(value, str):
        return str(value)
    return json.dumps(value) if isinstance(value, int | float) else None


def suggestion(name: str, known: Iterable[str]) -> str:
    """Return `, did you mean NAME?` for an unknown name, or "" if nothing is close."""
    return f", did you mean {closest}?" if (closest := nearest(name, known)) else ""


def suggestions(names: Iterable[str], known: Collection[str]) -> dict[str, str]:
    """Return `suggestion` for the first few names, and an empty text for the others."""
    hints = dict.fromkeys(names, "")
    return hints | {name: suggestion(name, known) for name in [*hints][:_SUGGESTIONS_MAX]}


class FileVars:
    """Fills in the variables of documents.

    Args:
        given: values that replace the defaults.

    Attributes:
        declared: names that any document has declared.
        used: names that any document has referred to.
    """

    def __init__(self, given: Mapping[str, str] | None = None) -> None:
        self._given = given or {}
        self.declared: set[str] = set()
        self.used: set[str] = set()
        #: Remaining budget of characters that substitutions may add.
        self._budget = 16 * SOURCE_BYTES_MAX

    def fill(self, data: dict[str, Any]) -> list[ConfigProblem]:
        """Take `vars` out of a document, and replace its references; return the problems."""
        if is_null(declared := data.pop("vars", None)):
            if undeclared := _undeclared_references(data):
                return undeclared
            declared = {}
        if not isinstance(declared, dict):
            return [ConfigProblem(("vars",), f"got {shown(declared)}", "names with their defaults")]
        self.declared |= declared.keys()
        values, problems = {}, []
        for name, default in declared.items():
            value = self._given.get(name, None if is_null(default) else text_of(default))
            values[name] = value or ""
            if not _NAME.fullmatch(name):
                message_and_expected = "not a valid name", "up to 64 letters, digits, '_' and '-'"
            elif value is not None:
                continue
            elif is_null(default):
                message_and_expected = (
                    "has no value",
                    f"a default, or `zlayerd apply -f FILE --var {name}=VALUE`",
                )
            else:
                message_and_expected = f"got {shown(default)}", VALUE_EXPECTED
            problems.append(ConfigProblem(("vars", name), *message_and_expected))
        data |= self._substituted(data, (), values, problems)
        return problems

    def _substituted(
        self, value: Any, path: Path, values: Mapping[str, str], problems: list[ConfigProblem]
    ) -> Any:
        if isinstance(value, dict):
            for key in filter(REFERENCE.search, value):
                problems.append(ConfigProblem((*path, key), "a key can't have variables"))  # noqa: PERF401
            return {
                key: self._substituted(item, (*path, key), values, problems)
                for key, item in value.items()
            }
        if isinstance(value, list):
            return [
                self._substituted(item, (*path, index), values, problems)
                for index, item in enumerate(value)
            ]
        if not isinstance(value, str) or not REFERENCE.search(value):
            return value

        def substitute(match: re.Match[str]) -> str:
            if match["escape"] or len(problems) > PROBLEMS_MAX:
                return match[0][1:]
            self.used.add(name := match["name"])
            self._budget -= len(values.get(name, ""))
            if name not in values:
                message = f"unknown variable {shown(name)}{suggestion(name, values)}"
                problems.append(ConfigProblem(path, message, "a name in this document's vars"))
            elif self._budget < 0:
                problems.append(ConfigProblem(path, "the variables expand to more than 16 MiB"))
            else:
                return values[name]
            return ""

        # Leave the result untyped even if it was quoted, so that the key's type decides whether it
        # is a number. Quotes don't imply text here: YAML requires them around a reference inside
        # brackets.
        text = UntypedText(REFERENCE.sub(substitute, value))
        return str(text) if is_null(text) else text


def _undeclared_references(data: Mapping[str, Any]) -> list[ConfigProblem]:
    """Return a problem for each key with a reference, in a document that has no `vars`."""
    problems = []
    for key, value in data.items():
        references = (match for match in REFERENCE.finditer(repr(value)) if not match["escape"])
        if reference := next(references, None):
            message = f"it has {reference[0]}, but this document has no `vars`"
            expected = f"the variable in `vars`; to keep the text, ${reference[0]}"
            problems.append(ConfigProblem((key,), message, expected))
    return problems
