"""JSON reader that records lines and rejects duplicate keys, unlike the standard library's."""

import re
from collections.abc import Callable
from json import JSONDecodeError
from json import decoder as _json
from typing import Any

from zlayer_native.model.readers.builder import NUMBER_CHARACTERS_MAX, Builder
from zlayer_native.model.reporting.problems import SyntaxProblem

_SPACE = re.compile(r"[ \t\r\n]*")
_NUMBER = re.compile(r"(-?(?:0|[1-9][0-9]*))((?:\.[0-9]+)?(?:[eE][-+]?[0-9]+)?)")
# Longer words are not quoted in errors: they may be secrets.
_WORD = re.compile(r"[A-Za-z]{1,9}\b")
_SURROGATE = re.compile("[\ud800-\udfff]")
#: The standard library's reader of strings, in C; typeshed does not know it.
_scanstring: Any = _json.scanstring  # type: ignore[attr-defined]
_WORDS: dict[str, bool | None] = {"true": True, "false": False, "null": None}


def read_json(text: str, builder: Builder) -> None:
    """Read one JSON value into the builder.

    Raises:
        SyntaxProblem: the text has a syntax error.
    """
    _Reader(text, builder).read()


class _Reader:
    def __init__(self, text: str, builder: Builder) -> None:
        self._text = text
        self._builder = builder
        self._offset = 0
        self._line = 1
        self._counted = 0  # The position up to which the lines are counted.

    def read(self) -> None:
        self._value()
        if self._next() != "":
            raise self._syntax_error("unexpected text after the document", "one value")

    def _next(self) -> str:
        """Skip whitespace, and return the next character; "" at the end."""
        space = _SPACE.match(self._text, self._offset)
        self._offset = space.end() if space else self._offset
        return self._text[self._offset : self._offset + 1]

    def _value(self) -> None:
        # The builder limits the depth of this recursion.
        first = self._next()
        if first == "{":
            self._container({}, "}", self._member)
        elif first == "[":
            self._container([], "]", self._value)
        elif first == '"':
            line = self._current_line()
            self._builder.scalar(self._string(), line)
        else:
            start = self._offset
            value = self._word_or_number()
            written = "" if value is None else self._text[start : self._offset]
            self._builder.scalar(value, self._current_line(), written=written)

    def _container(self, empty: Any, end: str, read_item: Callable[[], None]) -> None:
        self._builder.open(empty, self._current_line())
        self._offset += 1
        if self._next() == end:
            self._offset += 1
        else:
            read_item()
            while not self._consume_separator(end):
                read_item()
        self._builder.close()

    def _member(self) -> None:
        if self._next() != '"':
            raise self._syntax_error(self._unexpected(), "a key in double quotes")
        line = self._current_line()
        self._builder.key(self._string(), line)
        if self._next() != ":":
            raise self._syntax_error(self._unexpected(), "a colon after the key")
        self._offset += 1
        self._value()

    def _consume_separator(self, end: str) -> bool:
        character = self._next()
        if character not in (",", end) or not character:
            raise self._syntax_error(self._unexpected(), f"a comma or {end}")
        self._offset += 1
        return character == end

    def _string(self) -> str:
        try:
            value, self._offset = _scanstring(self._text, self._offset + 1, True)
        except JSONDecodeError as error:
            self._offset = error.pos
            raise self._syntax_error(error.msg[:1].lower() + error.msg[1:], "a string") from None
        if _SURROGATE.search(value):
            raise self._syntax_error("the string contains an unpaired UTF-16 surrogate", "a string")
        return str(value)

    def _word_or_number(self) -> object:
        word = _WORD.match(self._text, self._offset)
        if word and word[0] in _WORDS:
            self._offset = word.end()
            return _WORDS[word[0]]
        number = _NUMBER.match(self._text, self._offset)
        if number is None:
            raise self._syntax_error(
                f"{word[0]} is not JSON" if word else self._unexpected(), "a value"
            )
        if len(number[0]) > NUMBER_CHARACTERS_MAX:
            raise self._syntax_error(f"a number of {len(number[0])} characters", "a number")
        self._offset = number.end()
        return float(number[0]) if number[2] else int(number[1])

    def _unexpected(self) -> str:
        character = self._text[self._offset : self._offset + 1]
        return f"invalid JSON at {character!a}" if character else "unexpected end of JSON"

    def _current_line(self) -> int:
        self._line += self._text.count("\n", self._counted, self._offset)
        self._counted = max(self._counted, self._offset)
        return self._line

    def _syntax_error(self, text: str, expected: str) -> SyntaxProblem:
        return SyntaxProblem(text, line=self._current_line(), expected=expected)
