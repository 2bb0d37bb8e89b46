"""Checks that a version's `certificates` match their keys, before a program serves them."""

import os
import ssl
from collections.abc import Mapping
from typing import Any

from zlayer_native._bridge import syscalls
from zlayer_native.replicas.driver import CannotStart

#: OpenSSL's reasons for a wrong key of the same algorithm, and for a key of another algorithm.
_MISMATCHES = ("KEY_VALUES_MISMATCH", "KEY_TYPE_MISMATCH", "NO_CERTIFICATE_ASSIGNED")


def check_certificates(spec: Mapping[str, Any], contents: Mapping[str, bytes]) -> None:
    """Check each certificate with its key; `contents` has those files by name.

    Raises:
        CannotStart: a pair doesn't match, or is not PEM.
    """
    for certificate, key in spec["certificates"].items():
        try:
            _load(contents[certificate], contents[key])
        except ssl.SSLError as error:
            first, second = (_source(spec, name) for name in (certificate, key))
            if error.reason in _MISMATCHES:
                raise CannotStart(
                    f"the certificate in {first} does not fit the key in {second}: store the other"
                    " one too, or both in one step with `secret put --from-folder`"
                ) from None
            raise CannotStart(
                f"{first} and {second} are not a certificate and an unencrypted key in PEM"
            ) from None


def _source(spec: Mapping[str, Any], name: str) -> str:
    secret = spec["files"][name].get("secret")
    return f"secret {secret}" if secret else f"file {name}"


def _load(certificate: bytes, key: bytes) -> None:
    context = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
    context.set_ciphers("DEFAULT:@SECLEVEL=0")  # Whether it is strong enough is up to the program.
    # OpenSSL takes only paths, and the key must not reach a disk.
    with (
        os.fdopen(syscalls.memfd_create("certificate"), "wb") as first,
        os.fdopen(syscalls.memfd_create("key"), "wb") as second,
    ):
        for file, content in ((first, certificate), (second, key)):
            file.write(content)
            file.flush()
        paths = [f"/proc/self/fd/{file.fileno()}" for file in (first, second)]
        context.load_cert_chain(paths[0], paths[1], password=b"")
