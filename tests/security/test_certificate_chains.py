"""S10: client certificates below an intermediate CA, or with a key of another kind, admit nobody.

They are signed with the cluster's own CA key, so that nothing else is wrong with them.
"""

import asyncio
import contextlib
import ssl
from collections.abc import AsyncIterator
from pathlib import Path
from typing import Any, Literal

import pytest
from cryptography import x509
from cryptography.hazmat.primitives import serialization
from cryptography.hazmat.primitives.asymmetric import ec, rsa
from cryptography.x509.oid import ExtendedKeyUsageOID

from tests.boundary.real_core import RealCore, real_core
from tests.security import forge
from zlayer_native.identity import profiles
from zlayer_native.identity.keys import load_key, new_key
from zlayer_native.identity.names import member_uri, server_name

Role = Literal["worker", "server"]
ROLES: tuple[Role, ...] = ("worker", "server")


@pytest.fixture
async def core(tmp_path: Path) -> AsyncIterator[RealCore]:
    """A server with a worker port and a Raft port."""
    async with real_core(tmp_path, raft={"listen": "127.0.0.1:0", "members": []}) as running:
        yield running


class Forger:
    """Whoever holds the CA's key, and signs what the cluster never would."""

    def __init__(self, core: RealCore, folder: Path) -> None:
        self._cluster_id, self._folder = core.cluster_id, folder
        self.ca = x509.load_pem_x509_certificate(core.authority.ca_pem.encode())
        path = folder / "cluster" / "ca.key"
        self.ca_key = load_key(path.read_bytes(), str(path))
        self.context_ca = core.authority.ca_pem

    def leaf(self, role: Role, key: Any, issuer_key: Any, issuer: x509.Name) -> x509.Certificate:
        """A certificate with the profile of its role."""
        node_id = 1000 if role == "worker" else 2
        names: list[x509.GeneralName] = [
            x509.UniformResourceIdentifier(member_uri(self._cluster_id, role, node_id))
        ]
        usages = [ExtendedKeyUsageOID.CLIENT_AUTH]
        if role == "server":
            names.append(x509.DNSName(server_name(self._cluster_id)))
            usages.append(ExtendedKeyUsageOID.SERVER_AUTH)
        return forge.certificate(
            issuer_key,
            issuer,
            key.public_key(),
            x509.BasicConstraints(ca=False, path_length=None),
            profiles.LEAF_USAGE,
            x509.ExtendedKeyUsage(usages),
            x509.SubjectAlternativeName(names),
        )

    def intermediate(self, key: ec.EllipticCurvePrivateKey) -> x509.Certificate:
        """A CA below the cluster's, which says by its path length that there is none."""
        return forge.certificate(
            self.ca_key,
            self.ca.subject,
            key.public_key(),
            x509.BasicConstraints(ca=True, path_length=0),
            profiles.CA_USAGE,
            subject="intermediate",
        )

    def context(self, key: Any, *chain: x509.Certificate) -> ssl.SSLContext:
        """A client that shows this chain."""
        path = self._folder / "chain.pem"
        private = key.private_bytes(
            serialization.Encoding.PEM,
            serialization.PrivateFormat.PKCS8,
            serialization.NoEncryption(),
        )
        path.write_text(private.decode() + "".join(map(forge.pem, chain)))
        context = ssl.create_default_context(cadata=self.context_ca)
        context.load_cert_chain(path)
        context.set_alpn_protocols(["h2"])
        return context


async def greeting(core: RealCore, role: Role, context: ssl.SSLContext) -> bytes:
    """The server's first bytes after the handshake, on the port for the role.

    Raises:
        ssl.SSLError: the server refused the certificate by an alert.
    """
    address = core.server.address if role == "worker" else core.server.raft_address
    assert address is not None
    host, _, port = address.rpartition(":")
    async with asyncio.timeout(30):
        reader, writer = await asyncio.open_connection(
            host, int(port), ssl=context, server_hostname=server_name(core.cluster_id)
        )
        try:
            writer.write(b"PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n\0\0\0\4\0\0\0\0\0")
            return await reader.readexactly(9)
        finally:
            writer.transport.abort()
            with contextlib.suppress(OSError):
                await writer.wait_closed()


@pytest.mark.parametrize("role", ROLES)
async def test_s10_a_leaf_of_the_ca_itself_is_accepted(
    core: RealCore, tmp_path: Path, role: Role
) -> None:
    forger, key = Forger(core, tmp_path), new_key()
    leaf = forger.leaf(role, key, forger.ca_key, forger.ca.subject)
    assert (await greeting(core, role, forger.context(key, leaf)))[3] == 4  # SETTINGS.
    # What else is sent does no harm.
    context = forger.context(key, leaf, forger.intermediate(new_key()))
    assert (await greeting(core, role, context))[3] == 4


@pytest.mark.parametrize("role", ROLES)
async def test_s10_a_leaf_below_an_intermediate_is_refused(
    core: RealCore, tmp_path: Path, role: Role
) -> None:
    forger, between, key = Forger(core, tmp_path), new_key(), new_key()
    intermediate = forger.intermediate(between)
    leaf = forger.leaf(role, key, between, intermediate.subject)
    with pytest.raises(ssl.SSLError, match=r"(?i)unknown.ca"):
        await greeting(core, role, forger.context(key, leaf, intermediate))


@pytest.mark.parametrize("role", ROLES)
@pytest.mark.parametrize("kind", ["RSA", "P-384"])
async def test_s10_a_key_that_is_not_on_p256_is_refused(
    core: RealCore, tmp_path: Path, role: Role, kind: str
) -> None:
    forger = Forger(core, tmp_path)
    key = (
        rsa.generate_private_key(65_537, 2048)
        if kind == "RSA"
        else ec.generate_private_key(ec.SECP384R1())
    )
    leaf = forger.leaf(role, key, forger.ca_key, forger.ca.subject)
    with pytest.raises(ssl.SSLError, match=r"(?i)access.denied"):
        await greeting(core, role, forger.context(key, leaf))
