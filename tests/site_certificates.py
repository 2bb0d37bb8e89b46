"""Certificates of a web site, as its owner would get them."""

import subprocess
from pathlib import Path


def make_certificate(folder: Path, number: int) -> None:
    """Writes NUMBER.crt for shop.test, and NUMBER.key."""
    request = "openssl req -x509 -newkey ec -pkeyopt ec_paramgen_curve:P-256 -nodes"
    request += f" -keyout {number}.key -out {number}.crt -subj /CN=shop-{number}"
    request += " -addext subjectAltName=DNS:shop.test"
    subprocess.run(request.split(), cwd=folder, check=True, capture_output=True)
