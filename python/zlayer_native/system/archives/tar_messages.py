"""Parses GNU tar's error output for the files that it could not pack completely."""

import re
import sys

from zlayer_native.system.archives.left_out import SHRANK, LeftOut

#: tar's own highest exit code. Even with it, the archive may be complete.
EXIT_CODE_MAX = 2

_ABOUT_A_FILE = re.compile(rb"^tar: \./((?:\\.|[^:\\\n])*): (.*)$", re.MULTILINE)
_ESCAPE = re.compile(rb"\\([0-3][0-7][0-7]|.)")
_LETTERS = dict(zip(b"abfnrtv", b"\a\b\f\n\r\t\v", strict=True))
#: Messages that don't mean a loss. For a file that grew, the archive has the contents from when tar
#: began to read it.
_HARMLESS = ("file changed as we read it", "socket ignored")
_REASONS = {"File shrank": SHRANK, "File removed": "it was deleted before it was read"}


def left_out_by_tar(errors: bytes, exit_code: int) -> LeftOut:
    """Return the files that are missing or incomplete in an otherwise complete archive."""
    messages = [
        (_decoded(_ESCAPE.sub(_unescaped, name)), reason.decode(errors="replace"))
        for name, reason in _ABOUT_A_FILE.findall(errors)
    ]
    left_out = {
        name.rstrip("/"): _REASONS.get(" ".join(reason.split()[:2]), reason)
        for name, reason in messages
        if reason not in _HARMLESS
    }
    if exit_code and not left_out and (exit_code == EXIT_CODE_MAX or not messages):
        first = errors.decode(errors="replace").strip().partition("\n")[0]
        return {"some files": first or f"tar has ended with {exit_code}"}
    return left_out


def _decoded(name: bytes) -> str:
    # As tarfile does. On Windows, `os.fsdecode` raises for a name that is not UTF-8.
    return name.decode(sys.getfilesystemencoding(), "surrogateescape")


def _unescaped(match: re.Match[bytes]) -> bytes:
    code = match[1]
    return bytes([int(code, 8) if len(code) == 3 else _LETTERS.get(code[0], code[0])])
