"""Reading of a token line from a file or from a stream such as standard input."""

import codecs
import os
import sys
from pathlib import Path
from typing import BinaryIO

from zlayer_native.errors import IdentityError
from zlayer_native.system.files.decoding import wide_encoding

TOKEN_CHARACTERS_MAX = 4096
#: A token, plus the byte order mark and whitespace that editors and shells put around it.
_BYTES_MAX = TOKEN_CHARACTERS_MAX + 64
_HOW_TO_WRITE = "`zlayerd token create --out FILE` writes such a file"


def read_token_file(path: Path) -> str:
    """Read the token line in a file; `-` is standard input. The line itself is not checked.

    Raises:
        IdentityError: the file can't be read, or holds more than one line of a token's length.
    """
    if str(path) == "-":
        return read_token(sys.stdin.buffer, "standard input")
    try:
        with path.open("rb") as file:
            return read_token(file, str(path))
    except OSError as error:
        raise IdentityError(f"{path}: {error.strerror}{_advice(path)}") from error
    except IdentityError as error:
        raise IdentityError(f"{error}{_advice(path)}") from None


def _advice(path: Path) -> str:
    """Return advice if `path` is the credential of a systemd unit; otherwise ""."""
    folder = os.environ.get("CREDENTIALS_DIRECTORY")
    if folder and path.parent == Path(folder):
        return "; check the file that LoadCredential= names in the unit, and start the unit again"
    # `${CREDENTIALS_DIRECTORY}/token` expands to `/token` if systemd does not set the variable.
    if not folder and path == Path("/token") and "INVOCATION_ID" in os.environ:
        return (
            "; systemd passed no credential: LoadCredential= needs systemd 247 or newer. With an"
            " older one, name a token file in ExecStart= that the unit's user can read"
        )
    return ""


def bare_token(text: str) -> str:
    """Return a token or secret without the byte order mark and blanks that its file may have had.

    The mark is also found where the file was decoded as Latin-1, as HTTP headers are.
    """
    return text.strip().removeprefix("\ufeff").removeprefix("\xef\xbb\xbf").strip()


def read_token(stream: BinaryIO, what: str) -> str:
    """Read the token line in a stream, which messages name as `what`; see `read_token_file`.

    A byte order mark, and blanks and line ends around the token, are left out.
    """
    content = stream.read(_BYTES_MAX + 1)
    if encoding := wide_encoding(content):
        raise IdentityError(f"{what} is {encoding}: save it as UTF-8")
    if len(content) > _BYTES_MAX:
        raise IdentityError(f"{what} is longer than a token; {_HOW_TO_WRITE}")
    line = content.removeprefix(codecs.BOM_UTF8).strip()
    if not line:
        raise IdentityError(f"{what} is empty; it must contain the token")
    if not line.isascii() or b"\n" in line:
        raise IdentityError(
            f"{what} must contain only the token, as one line of ASCII text; {_HOW_TO_WRITE}"
        )
    return line.decode("ascii")
