"""Recognises files that hold credentials, so that they are not uploaded by accident."""

import re

from zlayer_native.model.scalars.passwords import ISSUED_TOKEN, has_password

#: Bytes at the start of a file that are searched. Keys are in small files.
_SEARCHED_BYTES = 16 << 10
_NAME = re.compile(
    r"\.env([._-].*)?|id_(rsa|dsa|ecdsa|ed25519)(_sk)?|[._]netrc|kubeconfig|credentials|token"
    r"|\.(pgpass|pypirc|git-credentials|htpasswd|dockercfg|vault-token)"
    r"|(credentials|kaggle|key|secrets?|service[-_]account|client_secret.*)\.(json|toml|ya?ml)"
    r"|.*\.(env|jks|kdbx|key|keystore|p12|pem|pfx|ppk|tfstate|tfstate\.backup|token)",
    re.IGNORECASE,
)
#: Tools' settings, which hold a credential only if a password is written in them.
_SETTINGS = re.compile(
    r"\.(envrc|flaskenv|my\.cnf|s3cfg|boto|yarnrc\.yml)|(pip|rclone)\.conf|.*\.tfvars|token\.json"
)
_SAMPLE = re.compile(r"[._-](example|sample|template|dist|defaults)(\.\w+)?$|^(example|sample)\.")
#: Requires key data after the header, also in a JSON string. Source code often has only the header.
_PRIVATE_KEY = re.compile(rb"PRIVATE KEY(?: BLOCK)?-----(?:\s|\\[rn])+(?:[\w+/]{40}|Proc-Type)")
_PUBLIC = re.compile(rb"-----BEGIN (?:CERTIFICATE|X509 CRL|(?:\w+ )?PUBLIC KEY|DH PARAMETERS)")
_TOKEN = re.compile(ISSUED_TOKEN.pattern.encode())
#: The logins that npm, Docker and kubectl store.
_LOGINS = {
    ".npmrc": re.compile(rb"_(?:authToken|auth|password) *= *[^$\s]"),
    "config.json": re.compile(rb'(?s)"auths".*"auth": *"\w'),
    "config": re.compile(rb"(?m)^ +(?:client-key-data|token): *\w"),
}


def is_credential_name(name: str) -> bool:
    """Whether files with this name usually hold a credential."""
    return bool(_NAME.fullmatch(name)) and not _SAMPLE.search(name)


def looks_like_credential(path: str, start: bytes) -> bool:
    """Guess from a file's name and first bytes whether it holds a credential."""
    name = path.rpartition("/")[2]
    if name.endswith((".pem", ".key")) and _PUBLIC.search(start):
        return bool(_PRIVATE_KEY.search(start))  # It may follow a long chain of certificates.
    start = start[:_SEARCHED_BYTES]
    if _PRIVATE_KEY.search(start) or _TOKEN.search(start):
        return True
    if login := _LOGINS.get(name):
        return bool(login.search(start))
    if _SETTINGS.fullmatch(name):
        return has_password("", start.decode(errors="replace"))
    return is_credential_name(name) and bool(start.strip())
