"""The text of a requirements file, read as pip reads it. `zlayerd run` and workers share this."""

import re

from zlayer_native.system.files.decoding import codec_of

#: Maximum bytes of a file. A large one with hashes has a tenth of that.
FILE_BYTES_MAX = 16 << 20
#: Limits of `requirements` as a list, the same as in the core.
ENTRIES_MAX, ENTRY_BYTES_MAX = 100, 300

_CODING = re.compile(rb"(?:.*\n)?#.*?coding[:=]\s*([-\w.]+)")
_COMMENT = re.compile(r"(^|\s)#.*")


def text_of(data: bytes, name: str) -> str:
    """Decode a file, and end its lines with LF. A comment may be in any encoding.

    Raises:
        ValueError: the file can't be decoded; the message has its name and the line.
    """
    declared = _CODING.match(data[:512])
    encoding = declared[1].decode() if declared else codec_of(data)
    try:
        text = data.decode(encoding, errors="replace")
    except LookupError, UnicodeError:
        text = data.decode("utf-8-sig", errors="replace")
    # Concatenated files have a byte order mark in the middle, and DOS ends a file with Ctrl-Z.
    lines = [line.lstrip("\ufeff") for line in text.removesuffix("\x1a").splitlines()]
    for number, line in enumerate(lines, 1):
        if "\0" in line or "\ufffd" in _COMMENT.sub("", line):
            raise ValueError(f"{name}, line {number}: this is not UTF-8; save the file as UTF-8")
    return "".join(f"{line}\n" for line in lines)


def lines_of(text: str) -> list[str]:
    """Return the requirements and options of a decoded file, without comments."""
    joined = "\n".join(_COMMENT.sub("", line) for line in text.split("\n")).replace("\\\n", "")
    return [line.strip() for line in joined.split("\n") if line.strip()]
