"""Small text files as people save them: with a byte order mark, and with any line ending."""

from __future__ import annotations

import codecs
from pathlib import Path


def read_text(path: Path, bytes_max: int) -> str:
    """Return a file's text, with line feeds as line endings.

    Raises:
        ValueError: it can't be read, is too large, or is not text; the message names it.
    """
    try:
        with path.open("rb") as file:
            content = file.read(bytes_max + 1)
    except OSError as error:
        raise ValueError(f"{path}: {error.strerror}") from None
    if len(content) > bytes_max:
        raise ValueError(f"{path} is larger than {bytes_max >> 20} MiB: split it")
    is_wide = content.startswith((codecs.BOM_UTF16_LE, codecs.BOM_UTF16_BE))
    try:
        text = content.decode("utf-16" if is_wide else "utf-8-sig")
    except UnicodeDecodeError as error:
        line = error.object.count(b"\n", 0, error.start) + 1
        raise ValueError(f"{path}:{line} is not UTF-8: save the file as UTF-8") from None
    text = text.replace("\r\n", "\n").replace("\r", "\n")
    if "\0" in text:
        line = text.count("\n", 0, text.index("\0")) + 1
        raise ValueError(f"{path}:{line} has a NUL byte: save the file as UTF-8 text")
    return text
