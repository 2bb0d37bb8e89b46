"""Problems of a configuration, collected into one report and sorted by origin."""

import difflib
import re
from collections.abc import Iterable, Mapping, Sequence
from dataclasses import dataclass

from zlayer_native.errors import ConfigError
from zlayer_native.model.reporting.origins import DEFAULT, Layer, Origin, Path, UntypedText, dotted
from zlayer_native.model.reporting.redaction import HIDDEN, looks_secret

#: Maximum problems in one report.
PROBLEMS_MAX = 100
_WORD_CHARACTERS_MAX = 64  # Longer words get no suggestion, as comparing is quadratic.
_SHOWN_CHARACTERS_MAX = 40
#: Non-breaking spaces, which come with text that is copied from a web page or a document.
ODD_SPACE = re.compile(r"[\u00a0\u2007\u202f]")
#: What begins and ends a block of code in Markdown.
_FENCES = ("```", "~~~")


@dataclass(frozen=True, slots=True)
class ConfigProblem:
    """One problem at a path of the document.

    Attributes:
        path: keys and list positions from the top.
        text: what is wrong.
        expected: what would be right.
        sibling: the other key of a contradiction; it supplies the origin if `path` was not written.
        origin: overrides the origin, for problems found while reading a source.
        unread: the value could not be read, so errors about its absence are suppressed.
    """

    path: Path
    text: str
    expected: str = ""
    sibling: Path | None = None
    origin: Origin | None = None
    unread: bool = False


@dataclass(frozen=True, slots=True)
class Advice:
    """A warning about a valid setting that is likely to cause trouble later."""

    key: str
    text: str
    origin: Origin

    def __str__(self) -> str:
        return _line(self.origin, self.key, self.text, "")


class SyntaxProblem(Exception):
    """Raised for an error that stops the parsing of a source. Caught inside this package."""

    def __init__(self, text: str, *, line: int = 0, expected: str = "") -> None:
        super().__init__(text)
        self.text = text
        self.line = line
        self.expected = expected

    def remedy(self, source: str) -> str:
        """Return what was expected, or point out what came along when the text was pasted."""
        above, current = ["", "", *source.split("\n", self.line)[: self.line]][-2:]
        if current.lstrip().startswith(_FENCES) or above.startswith(_FENCES):
            return "the file's content without the Markdown fence around it"
        if ODD_SPACE.search(current):
            return "a plain space instead of the non-breaking one"
        # In YAML, a key without a plain space after its colon is text that the next line continues.
        if ODD_SPACE.search(above) and not self.expected:
            return "a plain space instead of the non-breaking one in the line above"
        return self.expected


def report(problems: Iterable[ConfigProblem], layer: Layer, *, what: str) -> ConfigError:
    """Return one error with a line for each problem, in the order of the file.

    Args:
        problems: the problems, at least one.
        layer: supplies the origins of the values.
        what: title of the report, such as a file's path.
    """
    placed = sorted({_sort_key_and_line(problem, layer) for problem in problems})
    lines = [line for _, line in placed[:PROBLEMS_MAX]]
    count = "1 problem" if len(lines) == 1 else f"{len(lines)} problems"
    if len(placed) > PROBLEMS_MAX:
        lines.append("… and more")
        count = f"more than {PROBLEMS_MAX} problems"
    return ConfigError(f"{what}: {count}\n" + "\n".join(lines), problems=lines)


def place_of(problem: ConfigProblem, layer: Layer) -> Origin:
    """Return the origin with which a problem is reported."""
    if problem.origin is not None:
        return problem.origin
    written = problem.sibling if problem.path not in layer.origins else None
    if written is not None and written in layer.origins:
        return layer.origins[written]
    return layer.origin_of(problem.path)


def _sort_key_and_line(
    problem: ConfigProblem, layer: Layer
) -> tuple[tuple[int, int, str, str], str]:
    origin = place_of(problem, layer)
    key = dotted(problem.path)
    return (*origin.sort_key(), key), _line(origin, key, problem.text, problem.expected)


def _line(origin: Origin, key: str, text: str, expected: str) -> str:
    place = "" if origin.kind == DEFAULT.kind else str(origin)
    if place.endswith(f" {key}"):  # The flag's name already includes the key.
        key = ""
    message = f"{text} (expected {expected})" if expected else text
    return ": ".join(part for part in (place, key, message) if part)


def unknown_key(
    word: str, known: Sequence[str], *, owner: str, elsewhere: Mapping[str, str]
) -> tuple[str, str]:
    """Return problem and expectation for a key that the block does not have.

    Args:
        word: the key.
        known: the keys of the block.
        owner: the block, as messages name it.
        elsewhere: keys of other blocks, and where they belong.
    """
    if ODD_SPACE.search(word):
        return "unknown key with a non-breaking space", "plain spaces"
    if word in elsewhere:
        if meant := next((key for key in known if key.rstrip("s") == word.rstrip("s")), None):
            text = f"unknown key here, did you mean {meant}? {word} belongs to {elsewhere[word]}"
            return text, f"a key of {owner}"
        return f"unknown key here, it belongs to {elsewhere[word]}", f"a key of {owner}"
    closest = nearest(word, known)
    if closest is not None:
        return f"unknown key, did you mean {closest}?", f"a key of {owner}"
    return "unknown key", "one of " + ", ".join(known)


def nearest(word: str, known: Iterable[str]) -> str | None:
    """Return the known word that was probably meant, ignoring case and separators."""
    if len(word) > _WORD_CHARACTERS_MAX:
        return None
    by_letters = {_letters(name): name for name in known}
    matches = difflib.get_close_matches(_letters(word), by_letters, n=1, cutoff=0.7)
    return by_letters[matches[0]] if matches else None


def _letters(word: str) -> str:
    return re.sub(r"[-_. ]", "", word).lower()


def shown(value: object) -> str:
    """Return the value as a message may quote it: short, one line, no control characters."""
    if isinstance(value, UntypedText) and is_null(value):
        return "nothing"
    if value is None:
        return "null"
    if isinstance(value, bool):
        return "true" if value else "false"
    if isinstance(value, str):
        text = str(value)
        if text.isdigit() and len(text) > _SHOWN_CHARACTERS_MAX:
            return "a huge integer"
        if looks_secret(text):
            return HIDDEN
        if len(text) > _SHOWN_CHARACTERS_MAX:
            text = text[:_SHOWN_CHARACTERS_MAX] + "..."
        return ascii(text) + (" with a non-breaking space" if ODD_SPACE.search(text) else "")
    if isinstance(value, int):
        digits = value.bit_length() * 0.302
        return str(value) if digits < _SHOWN_CHARACTERS_MAX else "a huge integer"
    if isinstance(value, float):
        return f"{value} (a float)"
    if isinstance(value, Mapping):
        return "a map"
    if isinstance(value, list | tuple):
        return "a list"
    return f"a {type(value).__name__}"


def is_null(value: object) -> bool:
    """Whether the value is null, or untyped text that YAML reads as null."""
    return value is None or (
        isinstance(value, UntypedText) and value in ("", "~", "null", "Null", "NULL")
    )
