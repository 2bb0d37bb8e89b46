"""Sealed boxes keep the format that releases wrote, and that `enrollment.proto` describes."""

import os

import pytest
from cryptography.hazmat.primitives import hpke
from cryptography.hazmat.primitives.asymmetric import ec

from zlayer_native.errors import IdentityError
from zlayer_native.identity import sealed
from zlayer_native.identity.keys import new_key


def key_of(number: int) -> ec.EllipticCurvePrivateKey:
    return ec.derive_private_key(number, ec.SECP256R1())


#: Sealed by release 274068e, which used cryptography's HPKE.
RELEASED_KEY = key_of(0x5EA1ED)
RELEASED_BOX = bytes.fromhex(
    "0104c7d88ab95b7b08ee52dae5a9c3d9c0c65a8f9b57b163d8ae5ec29b2db92be9d91493aef9581160a93feb"
    "4076f37637bfadc669bc6ef3e38225180390c4f419aed13b481c211a1d935684e411425ec1df5f74664230f0"
)
#: Sealed by 0.6.0, which had its own implementation of HPKE.
BOX_OF_0_6_0 = bytes.fromhex(
    "010459898cbd0e776310c7caece2343a0b27a09fdff644ff4fc3b9d8925c151e60355a60252bed70687b3059"
    "19c592c011155968ecb7f61be8f7eba023653d5358b31a345f9fe8a63c9cf3b42ee7cbe874f700cba9a81f4c"
)


@pytest.mark.parametrize("box", [RELEASED_BOX, BOX_OF_0_6_0], ids=["274068e", "0.6.0"])
def test_a_box_of_a_release_opens(box: bytes):
    assert sealed.open_sealed(RELEASED_KEY, box, "context") == b"secret"


@pytest.mark.parametrize("size", [0, 1, 16, 5000])
def test_boxes_have_the_format_of_the_protocol(size: int):
    suite = hpke.Suite(hpke.KEM.P256, hpke.KDF.HKDF_SHA256, hpke.AEAD.AES_256_GCM)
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
    with pytest.raises(TypeError):
        sealed.seal(key.public_key(), b"secret", "context")
    with pytest.raises(IdentityError):
        sealed.open_sealed(key, RELEASED_BOX, "context")
