"""TOML reader. `tomllib` reports no lines and has no limits, so a separate scan adds both."""

import re
import tomllib
from collections.abc import Iterator

from zlayer_native.model.readers.builder import (
    DEPTH_MAX,
    NUMBER_CHARACTERS_MAX,
    VALUES_MAX,
    Builder,
)
from zlayer_native.model.reporting.origins import Path
from zlayer_native.model.reporting.problems import SyntaxProblem
from zlayer_native.model.reporting.redaction import HIDDEN, looks_secret

#: Maximum parts of a dotted key. `tomllib` is quadratic in them, and our longest key has three.
_PARTS_MAX = 4

#: Possessive repeats (`++`) keep a megabyte of text from piling up backtracking positions.
_TOKEN = re.compile(
    r"""
    (?P<space>[ \t]+|\#[^\n]*)
    | (?P<newline>\n(?:[ \t\n]++|\#[^\n]*+)*+)
    | (?P<string>\"\"\"(?:(?>[^"\\]++|\\.|"(?!"")))*+"{3,5}
        | '''(?:(?>[^']++|'(?!'')))*+'{3,5}
        | "(?:[^"\\\n]++|\\[^\n])*+" | '[^'\n]*')
    | (?P<mark>[\[\]{},=.])
    | (?P<word>[^\s\#"'\[\]{},=.]+)
    """,
    re.VERBOSE | re.DOTALL,
)
_PLACE = re.compile(r" \(at (?:line (?P<line>\d+), column \d+|end of document)\)$")


def read_toml(text: str, builder: Builder) -> None:
    """Read the document into the builder.

    Raises:
        SyntaxProblem: the text has a syntax error.
    """
    text = text.replace("\r\n", "\n")
    scan = _Scan(text)
    try:
        scan.read()
        data = tomllib.loads(text)
    except tomllib.TOMLDecodeError as error:
        place = _PLACE.search(str(error))
        line = int(place["line"] or text.count("\n") + 1) if place else 0
        message = str(error)[: place.start()] if place else str(error)
        if looks_secret(message):
            message = HIDDEN
        raise SyntaxProblem(f"not TOML, {message[:1].lower()}{message[1:]}", line=line) from None
    _build(data, (), scan, builder, 1)


def _build(value: object, path: Path, scan: _Scan, builder: Builder, line: int) -> None:
    line = scan.lines.get(path, line)
    if isinstance(value, dict):
        builder.open({}, line)
        for key, item in value.items():
            builder.key(key, scan.lines.get((*path, key), line))
            _build(item, (*path, key), scan, builder, line)
        builder.close()
    elif isinstance(value, list):
        builder.open([], line)
        for index, item in enumerate(value):
            _build(item, (*path, index), scan, builder, line)
        builder.close()
    else:
        builder.scalar(value, line, written=scan.words.get(path, ""))


class _ScanStopped(Exception):
    """Raised where the text ends or is not TOML; `tomllib` reports the latter better."""


class _Scan:
    """Finds the line of each key and list item in valid TOML, and stops at invalid text."""

    def __init__(self, text: str) -> None:
        self.lines: dict[Path, int] = {}
        self.words: dict[Path, str] = {}  # Numbers, booleans and dates, as they are written.
        self.line = 1
        self._tokens = self._split(text)
        self._kind, self._text = "", ""
        self._newlines = 0
        self._items: dict[Path, int] = {}  # Items so far of each `[[list of tables]]`.
        self._values = 0

    def read(self) -> None:
        """Scan the whole text.

        Raises:
            SyntaxProblem: it is over a limit.
        """
        table: Path = ()
        try:
            self._next()
            while True:
                if self._kind == "newline":
                    self._next()
                elif self._is_at_mark("["):
                    table = self._header()
                else:
                    self._assignment(table, depth=1)
        except _ScanStopped:
            return

    def _split(self, text: str) -> Iterator[tuple[str, str, int]]:
        offset = 0
        while token := _TOKEN.match(text, offset):
            offset = token.end()
            yield str(token.lastgroup), token[0], token[0].count("\n")

    def _next(self) -> None:
        self.line += self._newlines
        for kind, text, newlines in self._tokens:
            if kind != "space":
                self._kind, self._text, self._newlines = kind, text, newlines
                return
        raise _ScanStopped

    def _skip_newlines(self) -> None:
        while self._kind == "newline":
            self._next()

    def _is_at_mark(self, mark: str) -> bool:
        return self._kind == "mark" and self._text == mark

    def _header(self) -> Path:
        line = self.line
        self._count()
        self._next()
        is_list = self._is_at_mark("[")
        if is_list:
            self._next()
        parts = self._key()
        path: Path = ()
        for left, part in zip(range(len(parts) - 1, -1, -1), parts, strict=True):
            path = (*path, part)
            self.lines.setdefault(path, line)
            if left and path in self._items:
                path = (*path, self._items[path] - 1)
        if is_list:
            self._items[path] = self._items.get(path, 0) + 1
        if path in self._items:
            path = (*path, self._items[path] - 1)
        self.lines[path] = line
        self._next()
        if is_list:
            self._next()
        return path

    def _key(self) -> list[str]:
        parts: list[str] = []
        while True:
            if self._kind not in ("word", "string"):
                raise _ScanStopped
            parts.append(self._text if self._kind == "word" else _unquoted(self._text))
            if len(parts) > _PARTS_MAX:
                raise SyntaxProblem(
                    f"a dotted key has more than {_PARTS_MAX} parts", line=self.line
                )
            self._next()
            if not self._is_at_mark("."):
                return parts
            self._next()

    def _assignment(self, block: Path, depth: int) -> None:
        line = self.line
        path = block
        for part in self._key():
            path = (*path, part)
            self.lines.setdefault(path, line)
        if not self._is_at_mark("="):
            raise _ScanStopped
        self._next()
        self._value(path, depth + 1)

    def _value(self, path: Path, depth: int) -> None:
        self._count()
        if depth > DEPTH_MAX:
            raise SyntaxProblem(f"nested deeper than {DEPTH_MAX}", line=self.line)
        if self._is_at_mark("["):
            for index, _ in enumerate(self._items_until("]")):
                self.lines[(*path, index)] = self.line
                self._value((*path, index), depth + 1)
        elif self._is_at_mark("{"):
            for _ in self._items_until("}"):
                self._assignment(path, depth)
        else:
            self._scalar(path)

    def _count(self) -> None:
        self._values += 1
        if self._values > VALUES_MAX:
            raise SyntaxProblem(f"more than {VALUES_MAX} values", line=self.line)

    def _items_until(self, end: str) -> Iterator[None]:
        """Yield at each item of a list or an inline table; the caller reads the item."""
        self._next()
        while True:
            self._skip_newlines()
            if self._is_at_mark(end):
                return self._next()
            yield
            self._skip_newlines()
            if self._is_at_mark(","):
                self._next()

    def _scalar(self, path: Path) -> None:
        if self._kind == "string":
            return self._next()
        if self._kind != "word":
            raise _ScanStopped
        # A date and its time, or a number with a fraction, are several words and dots.
        while self._kind == "word" or self._is_at_mark("."):
            self.words[path] = self.words.get(path, "") + self._text
            if len(self._text) > NUMBER_CHARACTERS_MAX:
                message = f"a number of {len(self._text)} characters"
                raise SyntaxProblem(message, line=self.line, expected="a number")
            self._next()


def _unquoted(text: str) -> str:
    if text.startswith("'") or "\\" not in text:
        return text[1:-1]
    try:
        return str(tomllib.loads(f"key = {text}")["key"])
    except tomllib.TOMLDecodeError:
        raise _ScanStopped from None
