"""Redaction of text that may be a secret which was pasted into the wrong place.

No key of the configuration holds a secret, so anything that looks like one is there by mistake.
"""

import re

#: Starts of bootstrap tokens and API tokens, with enough characters to be one.
_TOKEN = re.compile(r"(?:zlt1|zlat_)[A-Za-z0-9_-]{16,}")
#: A run that is longer than any name, host label or SHA-256 digest is probably base64.
_RUN = re.compile(r"[A-Za-z0-9_=-]{80,}")
_PEM = re.compile(r"PRIVATE KEY")
_PEM_BLOCK = re.compile(
    r"-----BEGIN [A-Z ]*PRIVATE KEY-----.*?(?:-----END [A-Z ]*PRIVATE KEY-----|\Z)", re.DOTALL
)
#: A password in an address, as `postgres://user:password@host`.
_PASSWORD = re.compile(r"(?<=://)[^/@\s:]*:[^/@\s]+(?=@)")
#: A bootstrap token contains a CA certificate, so it has at least 200 characters. A component of a
#: path is rarely this long.
_LINE = re.compile(r"[A-Za-z0-9_=-]{200,}")

#: Characters that are searched for a secret. No message quotes this many, so a secret further on
#: can't leak.
_CHARACTERS_READ = 512

HIDDEN = "text that looks like a secret (not repeated)"


def looks_secret(text: str) -> bool:
    """Whether a message should not quote the text."""
    start = text[:_CHARACTERS_READ]
    return any(pattern.search(start) for pattern in (_TOKEN, _RUN, _PEM))


def holds_secret(path: str) -> bool:
    """Whether a part of the path is a token rather than the name of a file."""
    return bool(_PEM.search(path)) or any(
        _TOKEN.match(part) or _LINE.fullmatch(part) for part in path.split("/")
    )


def redacted(text: str) -> str:
    """Return a text of any length, with anything that looks like a secret masked."""
    for pattern in (_PEM_BLOCK, _PASSWORD, _TOKEN):
        text = pattern.sub(HIDDEN, text)
    return text


def shown_path(path: str) -> str:
    """Return the path of a file as messages quote it: no secrets, no control characters."""
    if holds_secret(path):
        return HIDDEN
    return path if path.isprintable() else ascii(path)
