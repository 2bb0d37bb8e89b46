"""Builds the URLs of test servers."""

import ssl
from pathlib import Path

from tests.unit.cli.certificates import self_signed


def https(folder: Path, host: str) -> tuple[Path, ssl.SSLContext]:
    certificate, key = self_signed(folder, "api", host=host)
    context = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
    context.load_cert_chain(certificate, key)
    return certificate, context
