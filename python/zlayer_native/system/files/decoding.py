"""Decodes the text files of users: as their byte order mark says, and otherwise as UTF-8."""

import codecs
from typing import Literal

#: UTF-32 comes first, because its little-endian mark begins with that of UTF-16.
_MARKS = {
    "UTF-32": (codecs.BOM_UTF32_LE, codecs.BOM_UTF32_BE),
    "UTF-16": (codecs.BOM_UTF16_LE, codecs.BOM_UTF16_BE),
}


class UndecodableText(ValueError):
    """A file has a byte that its encoding does not allow. The caller adds the file's name.

    Attributes:
        line: the line of that byte, from 1.
    """

    def __init__(self, error: UnicodeDecodeError) -> None:
        byte, encoding = error.object[error.start], error.encoding.upper()
        super().__init__(f"byte {byte:#04x} is not {encoding}: save the file as UTF-8")
        self.line = error.object[: error.start].decode(error.encoding, "replace").count("\n") + 1


def wide_encoding(content: bytes) -> str | None:
    """Return `UTF-16` or `UTF-32` if a file begins with the byte order mark of that encoding."""
    return next((name for name, marks in _MARKS.items() if content.startswith(marks)), None)


def codec_of(content: bytes) -> str:
    """Return the codec for a file that begins with `content`. It drops the byte order mark."""
    return wide_encoding(content) or "utf-8-sig"


def decode_text(content: bytes, errors: Literal["strict", "replace"] = "strict") -> str:
    """Return a file's text without its byte order mark; raises `UndecodableText`."""
    try:
        return content.decode(codec_of(content), errors)
    except UnicodeDecodeError as error:
        raise UndecodableText(error) from None
