"""Encodes CA certificates as one command-line argument: each in base64, separated by commas."""

import base64
import re
import ssl

from zlayer_native.errors import ConfigError

_PEM = re.compile(r"-----BEGIN CERTIFICATE-----([A-Za-z0-9+/=\s]+)-----END CERTIFICATE-----")
#: Maximum length of the argument. The two CAs of a rotation take about 1,100 characters.
_CHARACTERS_MAX = 32 * 1024


def encode(pem: str) -> str:
    """Return the certificates of a PEM text as one word."""
    return ",".join("".join(body.split()) for body in _PEM.findall(pem))


def decode(word: str) -> str:
    """Return the PEM text of what `encode` returned.

    Raises:
        ConfigError: it is not such a word.
    """
    if len(word) > _CHARACTERS_MAX:
        raise ConfigError(f"--ca-data: more than {_CHARACTERS_MAX} characters; use --ca FILE")
    try:
        parts = (base64.b64decode(part, validate=True) for part in word.split(","))
        pem = "".join(map(ssl.DER_cert_to_PEM_cert, parts))
        ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT).load_verify_locations(cadata=pem)
    except ValueError, ssl.SSLError:
        raise ConfigError(
            "--ca-data: not a certificate in base64; copy the whole line that"
            " `zlayerd api-token create` printed"
        ) from None
    return pem
