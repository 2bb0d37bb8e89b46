"""The check that a certificate fits its key."""

import subprocess
from pathlib import Path

import pytest

from tests.site_certificates import make_certificate
from zlayer_native.replicas.driver import CannotStart
from zlayer_native.replicas.supplying.certificates import check_certificates

SPEC = {"certificates": {"a": "b"}, "files": {"a": {"secret": "cert"}, "b": {"secret": "key"}}}


def test_only_the_certificates_own_key_passes(tmp_path: Path) -> None:
    def openssl(words: str) -> bytes:
        command = ["openssl", *words.split()]
        return subprocess.run(command, cwd=tmp_path, check=True, capture_output=True).stdout

    make_certificate(tmp_path, 1)
    make_certificate(tmp_path, 2)
    read = {path.name: path.read_bytes() for path in tmp_path.iterdir()}
    check_certificates(SPEC, {"a": read["1.crt"] + read["2.crt"], "b": read["1.key"]})
    for key, said in (
        (read["2.key"], "secret cert does not fit the key in secret key"),
        (openssl("genpkey -algorithm ed25519"), "does not fit"),
        (openssl("pkey -in 1.key -aes128 -passout pass:word"), "unencrypted"),
        (read["1.crt"], "in PEM"),
        (b"", "in PEM"),
    ):
        with pytest.raises(CannotStart, match=said):
            check_certificates(SPEC, {"a": read["1.crt"], "b": key})
