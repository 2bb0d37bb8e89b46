"""Recognises files that probably hold credentials, for a warning before they are uploaded."""

from __future__ import annotations

import re

#: Bytes at the start of a file that are searched. Keys are in small files.
_SEARCHED_BYTES = 16 << 10
_NAME = re.compile(
    r"\.env(\..*)?|id_(rsa|dsa|ecdsa|ed25519)|\.(netrc|pgpass|pypirc|git-credentials|htpasswd)"
    r"|kubeconfig|credentials|(credentials|key|secrets?|service[-_]account)\.(json|toml|ya?ml)"
    r"|.*\.(env|jks|key|keystore|p12|pem|pfx|tfstate|token)",
    re.IGNORECASE,
)
_SAMPLE = (".example", ".sample", ".template", ".dist", ".defaults")
#: Requires key data after the header, also in a JSON string. Source code often has only the header.
_PRIVATE_KEY = re.compile(rb"PRIVATE KEY(?: BLOCK)?-----(?:\s|\\[rn])+(?:[\w+/]{40}|Proc-Type)")
_PUBLIC = re.compile(rb"-----BEGIN (?:CERTIFICATE|(?:\w+ )?PUBLIC KEY|DH PARAMETERS)")
_NPM_LOGIN = re.compile(rb"_(?:authToken|auth|password) *= *[^$\s]")


def looks_like_credential(path: str, start: bytes) -> bool:
    """Guess from a file's name and first bytes whether it holds a credential."""
    name = path.rpartition("/")[2]
    if _PRIVATE_KEY.search(start, 0, _SEARCHED_BYTES):
        return True
    if name == ".npmrc":
        return bool(_NPM_LOGIN.search(start))
    return bool(_NAME.fullmatch(name)) and not name.endswith(_SAMPLE) and not _PUBLIC.search(start)
