"""Sealed boxes are HPKE: by the RFC's vector, by a box of a release, and by another library."""

from __future__ import annotations

import os

import pytest
from cryptography.hazmat.primitives.asymmetric import ec

from zlayer_native.errors import IdentityError
from zlayer_native.node.identity import hpke, sealed
from zlayer_native.node.identity.keys import new_key


def key_of(number: int) -> ec.EllipticCurvePrivateKey:
    return ec.derive_private_key(number, ec.SECP256R1())


#: Sealed by release 274068e, which used cryptography's HPKE.
RELEASED_KEY = key_of(0x5EA1ED)
RELEASED_BOX = bytes.fromhex(
    "0104c7d88ab95b7b08ee52dae5a9c3d9c0c65a8f9b57b163d8ae5ec29b2db92be9d91493aef9581160a93feb"
    "4076f37637bfadc669bc6ef3e38225180390c4f419aed13b481c211a1d935684e411425ec1df5f74664230f0"
)


def test_the_vector_of_rfc_9180_a_3_1(monkeypatch: pytest.MonkeyPatch):
    ephemeral = key_of(0x4995788EF4B9D6132B249CE59A77281493EB39AF373D236A1FE415CB0C2D7BEB)
    recipient = key_of(0xF3CE7FDAE57E1A310D87F1EBBDE6F328BE0A99CDBCADF4D6589CF29DE4B8FFD2)
    given = {"aead": hpke.Aead.AES_128_GCM, "info": b"Ode on a Grecian Urn", "aad": b"Count-0"}
    plaintext = b"Beauty is truth, truth beauty"
    message = bytes.fromhex(
        "04a92719c6195d5085104f469a8b9814d5838ff72b60501e2c4466e5e67b325ac9"
        "8536d7b61a1af4b78e5b7f951c0900be863c403ce65c9bfcb9382657222d18c4"
        "5ad590bb8baa577f8619db35a36311226a896e7342a6d836d8b7bcd2f20b6c7f9076ac232e3ab2523f39513434"
    )
    assert hpke.decrypt(recipient, message, **given) == plaintext
    monkeypatch.setattr(ec, "generate_private_key", lambda _: ephemeral)
    assert hpke.encrypt(recipient.public_key(), plaintext, **given) == message


def test_a_box_of_a_release_opens():
    assert sealed.open_sealed(RELEASED_KEY, RELEASED_BOX, "context") == b"secret"


@pytest.mark.parametrize("size", [0, 1, 16, 5000])
def test_cryptographys_hpke_opens_our_boxes_and_we_open_its(size: int):
    """The format in `enrollment.proto`, read and written with the library alone."""
    # The locked version has it; the oldest that `make test-bounds` installs does not.
    theirs = pytest.importorskip("cryptography.hazmat.primitives.hpke")
    suite = theirs.Suite(theirs.KEM.P256, theirs.KDF.HKDF_SHA256, theirs.AEAD.AES_256_GCM)
    key, context, secret = new_key(), "spiffe://zl/server/2", os.urandom(size)
    info = b"zlayer-sealed-authority-v1\0" + context.encode()
    box = sealed.seal(key.public_key(), secret, context)
    assert box[:1] == b"\x01"
    assert suite.decrypt(box[1:], key, info=info) == secret
    box = b"\x01" + suite.encrypt(secret, key.public_key(), info=info)
    assert sealed.open_sealed(key, box, context) == secret


def test_a_box_that_is_cut_or_changed_anywhere_is_refused():
    box = RELEASED_BOX
    for place in range(len(box)):
        # The masks 2 and 3 turn the point's 0x04 into the two marks of the hybrid encoding.
        changed = [box[:place] + bytes([box[place] ^ m]) + box[place + 1 :] for m in (1, 2, 3)]
        for content in (box[:place], *changed):
            with pytest.raises(IdentityError, match="can't be decrypted"):
                sealed.open_sealed(RELEASED_KEY, content, "context")


def test_keys_of_another_curve_are_refused():
    key = ec.generate_private_key(ec.SECP384R1())
    with pytest.raises(ValueError):
        sealed.seal(key.public_key(), b"secret", "context")
    with pytest.raises(IdentityError):
        sealed.open_sealed(key, RELEASED_BOX, "context")
