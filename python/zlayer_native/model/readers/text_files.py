"""Reads text files with or without a byte order mark, and with any line ending."""

import codecs
import io
import os
from collections.abc import Generator, Iterable, Iterator
from pathlib import Path

from zlayer_native.system.files.decoding import codec_of

_CHUNK_BYTES = 1 << 18


def read_text(path: Path, bytes_max: int) -> str:
    """Return a file's text, with line feeds as line endings.

    Raises:
        ValueError: it can't be read, is too large, or is not text; the message names it.
    """
    return "".join(_decoded(path, [*_contents(path, bytes_max)]))


def read_pieces(path: Path, bytes_max: int) -> Generator[str]:
    """Yield the same text in chunks, so that the caller can reject it early; raises likewise."""
    return _decoded(path, _contents(path, bytes_max))


def _decoded(path: Path, contents: Iterable[bytes]) -> Generator[str]:
    decoder = None
    line = 1
    for content in contents:
        if decoder is None:
            byte_decoder = codecs.getincrementaldecoder(codec_of(content))()
            decoder = io.IncrementalNewlineDecoder(byte_decoder, translate=True)
        try:
            text = decoder.decode(content, final=not content)
        except UnicodeDecodeError as error:
            line += error.object.count(b"\n", 0, error.start)
            raise ValueError(f"{path}:{line} is not UTF-8: save the file as UTF-8") from None
        if "\0" in text:
            line += text.count("\n", 0, text.index("\0"))
            raise ValueError(f"{path}:{line} has a NUL byte: save the file as UTF-8 text")
        line += text.count("\n")
        yield text


def _contents(path: Path, bytes_max: int) -> Iterator[bytes]:
    """Yield a file's bytes in chunks; the last one is empty."""
    try:
        with path.open("rb") as file:
            size = os.fstat(file.fileno()).st_size  # A pipe has no size.
            read = 0
            while max(size, read) <= bytes_max:
                read += len(content := file.read(_CHUNK_BYTES))
                yield content
                if not content:
                    return
    except OSError as error:
        raise ValueError(f"{path}: {error.strerror}") from None
    limit = f"{bytes_max:,} bytes" if bytes_max % 2**20 else f"{bytes_max >> 20} MiB"
    raise ValueError(f"{path} is larger than {limit}: split it")
