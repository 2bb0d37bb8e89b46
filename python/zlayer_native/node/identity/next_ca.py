"""The next CA of a rotation: made by one server, handed to the others in the control state.

Its private key is sealed for the key of the present CA, which every server has and nobody else.
Whoever has stolen that key can open it, too: a rotation ends a theft only once the thief has no
access to the servers and their backups any more.
"""

from __future__ import annotations

import base64
from dataclasses import dataclass
from datetime import datetime

from cryptography.hazmat.primitives.asymmetric import ec

from zlayer_native.errors import IdentityError
from zlayer_native.node.identity import profiles, sealed
from zlayer_native.node.identity.keys import key_pem, load_key, new_key

#: File of the CA's key as the CA before it certified it.
CROSS_PEM = "ca-cross.pem"

_CONTEXT = "ca-rotation:"


@dataclass(frozen=True)
class NextCa:
    """The next CA, as the control state has it. All texts are ASCII."""

    #: Certificate of the present CA, PEM.
    previous: str
    #: Certificate of the next one, PEM.
    next: str
    #: Its private key, sealed.
    sealed_key: str


def make_next_ca(issuer: profiles.Issuer, cluster_id: str, now: datetime) -> NextCa:
    """Make a CA that can follow `issuer`."""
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
        key: of the CA before it.
        sealed_key: as `make_next_ca` returned it.
        cluster_id: of the cluster.

    Raises:
        IdentityError: it was sealed for another key.
    """
    try:
        box = base64.b64decode(sealed_key, validate=True)
    except ValueError as error:
        raise IdentityError("the private key of the new CA in this rotation is damaged") from error
    opened = sealed.open_sealed(key, box, _CONTEXT + cluster_id)
    return load_key(opened, "the key of the next CA")
