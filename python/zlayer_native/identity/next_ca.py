"""The next CA of a rotation, which one server creates and shares through the control state.

Its private key is encrypted to the current CA's key, which only the servers have. An attacker who
stole that key can decrypt it too, so a rotation only helps once the attacker has lost access to the
servers and their backups.
"""

import base64
from dataclasses import dataclass
from datetime import datetime

from cryptography.hazmat.primitives.asymmetric import ec

from zlayer_native.errors import IdentityError
from zlayer_native.identity import profiles, sealed
from zlayer_native.identity.keys import key_pem, load_key, new_key

#: File with the current CA's certificate, cross-signed by the previous CA.
CROSS_PEM = "ca-cross.pem"

_CONTEXT = "ca-rotation:"


@dataclass(frozen=True)
class NextCa:
    """The next CA, as stored in the control state. All fields are ASCII."""

    #: Certificate of the present CA, PEM.
    previous: str
    #: Certificate of the next CA, PEM.
    next: str
    #: Private key of the next CA, encrypted.
    sealed_key: str


def make_next_ca(issuer: profiles.Issuer, cluster_id: str, now: datetime) -> NextCa:
    """Create a CA to succeed `issuer`."""
    key = new_key()
    certificate = profiles.sign_ca(key, cluster_id, now)
    box = sealed.seal(issuer.key.public_key(), key_pem(key), _CONTEXT + cluster_id)
    return NextCa(
        previous=profiles.pem(issuer.certificate).decode(),
        next=profiles.pem(certificate).decode(),
        sealed_key=base64.b64encode(box).decode(),
    )


def open_next_key(
    key: ec.EllipticCurvePrivateKey, sealed_key: str, cluster_id: str
) -> ec.EllipticCurvePrivateKey:
    """Return the private key of the next CA.

    Args:
        key: private key of the previous CA.
        sealed_key: as `make_next_ca` returned it.
        cluster_id: id of the cluster.

    Raises:
        IdentityError: it was sealed for another key.
    """
    try:
        box = base64.b64decode(sealed_key, validate=True)
    except ValueError as error:
        raise IdentityError("the private key of the new CA in this rotation is damaged") from error
    opened = sealed.open_sealed(key, box, _CONTEXT + cluster_id)
    return load_key(opened, "the key of the next CA")
