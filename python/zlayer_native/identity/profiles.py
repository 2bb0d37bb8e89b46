"""The six certificate profiles. A request influences nothing in a certificate but its key.

    CA      P-256, 10 years, CA:TRUE pathlen 0, keyCertSign + cRLSign, no names
    server  30 days, URI spiffe://<cluster>/server/<id> + DNS server.<cluster>…,
            serverAuth + clientAuth
    join    30 days, DNS join.<cluster>… only, serverAuth: a stolen join key can't act as a server
    api     30 days, the host names and IP addresses of the HTTP API, serverAuth
    worker  24 hours, exactly one URI spiffe://<cluster>/worker/<id>, clientAuth only
    replica 1 hour, exactly one URI spiffe://<cluster>/replica/<node id>/<fence>, clientAuth only

All leaves: CA:FALSE, digitalSignature, subject and authority key ids, ecdsa-with-SHA256. There are
no URI name constraints: webpki fails closed on them and would refuse every leaf that has a URI.
"""

import ipaddress
import ssl
from collections.abc import Iterable
from dataclasses import dataclass
from datetime import UTC, datetime
from functools import cached_property

from cryptography import x509
from cryptography.hazmat.primitives import hashes, serialization
from cryptography.hazmat.primitives.asymmetric import ec
from cryptography.x509.oid import ExtendedKeyUsageOID, NameOID

from zlayer_native.errors import IdentityError
from zlayer_native.identity.names import join_name, member_uri, server_name
from zlayer_native.identity.validity import Validity
from zlayer_native.model.certificates import CA_LIFE

#: Start of every CA's validity. A clock that shows an earlier time was never set. A fixed start
#: keeps a CA valid even if it was created while the clock was ahead.
EPOCH = datetime(2025, 1, 1, tzinfo=UTC)

#: Characters of the cluster id in the CA's subject, enough for people to tell clusters apart.
_CLUSTER_CHARACTERS = 8


@dataclass(frozen=True)
class Leaf:
    """The fields in which the kinds of leaf certificates differ."""

    common_name: str
    names: tuple[x509.GeneralName, ...]
    usages: tuple[x509.ObjectIdentifier, ...]


@dataclass(frozen=True)
class Issuer:
    """A CA certificate with its key."""

    certificate: x509.Certificate
    key: ec.EllipticCurvePrivateKey

    def __repr__(self) -> str:
        return "Issuer(***)"

    @cached_property
    def key_id(self) -> x509.AuthorityKeyIdentifier:
        """The extension that identifies this CA in the certificates that it issues."""
        subject_key_id = self.certificate.extensions.get_extension_for_class(
            x509.SubjectKeyIdentifier
        )
        return x509.AuthorityKeyIdentifier.from_issuer_subject_key_identifier(subject_key_id.value)

    @cached_property
    def name(self) -> x509.Name:
        """The CA's subject, cached because `x509.Certificate` parses it on every access."""
        return self.certificate.subject


def new_serial() -> int:
    """Make a random serial number of at most 159 bits."""
    return x509.random_serial_number()


def server_leaf(cluster_id: str, node_id: int) -> Leaf:
    """Return the leaf of a server: TLS server for workers, TLS client and server for its peers."""
    return Leaf(
        f"server-{node_id}",
        (
            x509.UniformResourceIdentifier(member_uri(cluster_id, "server", node_id)),
            x509.DNSName(server_name(cluster_id)),
        ),
        (ExtendedKeyUsageOID.SERVER_AUTH, ExtendedKeyUsageOID.CLIENT_AUTH),
    )


def join_leaf(cluster_id: str, node_id: int) -> Leaf:
    """Return the leaf of a server's Enrollment service."""
    names = (x509.DNSName(join_name(cluster_id)),)
    return Leaf(f"join-{node_id}", names, (ExtendedKeyUsageOID.SERVER_AUTH,))


def api_leaf(node_id: int, hosts: Iterable[str]) -> Leaf:
    """Return the leaf of a server's HTTP API. It has no URI, so it identifies no member."""
    names = tuple(map(_host_name, sorted(hosts)))
    return Leaf(f"api-{node_id}", names, (ExtendedKeyUsageOID.SERVER_AUTH,))


def _host_name(host: str) -> x509.GeneralName:
    try:
        return x509.IPAddress(ipaddress.ip_address(host))
    except ValueError:
        return x509.DNSName(host)


def worker_leaf(cluster_id: str, node_id: int) -> Leaf:
    """Return the leaf of a worker."""
    names = (x509.UniformResourceIdentifier(member_uri(cluster_id, "worker", node_id)),)
    return Leaf(f"worker-{node_id}", names, (ExtendedKeyUsageOID.CLIENT_AUTH,))


def replica_leaf(cluster_id: str, node_id: int, fence: int) -> Leaf:
    """Return the leaf of a replica. It names no grants: servers read them from its service."""
    names = (x509.UniformResourceIdentifier(f"spiffe://{cluster_id}/replica/{node_id}/{fence}"),)
    return Leaf(f"replica-{node_id}-{fence}", names, (ExtendedKeyUsageOID.CLIENT_AUTH,))


def sign_ca(key: ec.EllipticCurvePrivateKey, cluster_id: str, now: datetime) -> x509.Certificate:
    """Make a new, self-signed CA certificate."""
    name = _subject(f"zlayer worker CA {cluster_id[:_CLUSTER_CHARACTERS]}")
    usage = _key_usage(key_cert_sign=True, crl_sign=True)
    validity = Validity(EPOCH, Validity.starting(now, CA_LIFE).not_after)
    return (
        x509.CertificateBuilder()
        .subject_name(name)
        .issuer_name(name)
        .public_key(key.public_key())
        .serial_number(new_serial())
        .not_valid_before(validity.not_before)
        .not_valid_after(validity.not_after)
        .add_extension(x509.BasicConstraints(ca=True, path_length=0), critical=True)
        .add_extension(usage, critical=True)
        .add_extension(x509.SubjectKeyIdentifier.from_public_key(key.public_key()), critical=False)
        .sign(key, hashes.SHA256())
    )


def cross_sign(issuer: Issuer, successor: x509.Certificate) -> x509.Certificate:
    """Certify the next CA's key with the present CA, for TLS clients that trust only this one."""
    return (
        x509.CertificateBuilder(extensions=list(successor.extensions))
        .subject_name(successor.subject)
        .issuer_name(issuer.name)
        .public_key(successor.public_key())
        .serial_number(new_serial())
        .not_valid_before(successor.not_valid_before_utc)
        .not_valid_after(issuer.certificate.not_valid_after_utc)
        .add_extension(issuer.key_id, critical=False)
        .sign(issuer.key, hashes.SHA256())
    )


def sign_leaf(
    issuer: Issuer,
    leaf: Leaf,
    public_key: ec.EllipticCurvePublicKey,
    *,
    serial: int,
    validity: Validity,
) -> x509.Certificate:
    """Make a new leaf certificate, signed by the CA.

    Raises:
        IdentityError: its validity is empty or outlives the CA's.
    """
    if validity.not_before >= validity.not_after:
        raise IdentityError("the certificate would expire before it becomes valid")
    if validity.not_after > issuer.certificate.not_valid_after_utc:
        raise IdentityError("a certificate would outlive its CA")
    critical = (x509.BasicConstraints(ca=False, path_length=None), LEAF_USAGE)
    others = (
        x509.ExtendedKeyUsage(leaf.usages),
        x509.SubjectAlternativeName(leaf.names),
        x509.SubjectKeyIdentifier.from_public_key(public_key),
        issuer.key_id,
    )
    # Passed together, because `add_extension` copies the builder and scans for duplicates each
    # time.
    extensions: list[x509.Extension[x509.ExtensionType]] = [
        x509.Extension(value.oid, is_critical, value)
        for is_critical, values in ((True, critical), (False, others))
        for value in values
    ]
    return (
        x509.CertificateBuilder(extensions=extensions)
        .subject_name(_subject(leaf.common_name))
        .issuer_name(issuer.name)
        .public_key(public_key)
        .serial_number(serial)
        .not_valid_before(validity.not_before)
        .not_valid_after(validity.not_after)
        .sign(issuer.key, hashes.SHA256())
    )


def _subject(common_name: str) -> x509.Name:
    return x509.Name([x509.NameAttribute(NameOID.COMMON_NAME, common_name)])


def _key_usage(
    *, digital_signature: bool = False, key_cert_sign: bool = False, crl_sign: bool = False
) -> x509.KeyUsage:
    return x509.KeyUsage(
        digital_signature=digital_signature,
        key_cert_sign=key_cert_sign,
        crl_sign=crl_sign,
        content_commitment=False,
        key_encipherment=False,
        data_encipherment=False,
        key_agreement=False,
        encipher_only=False,
        decipher_only=False,
    )


#: Key usage of every leaf.
LEAF_USAGE = _key_usage(digital_signature=True)
#: Key usage of the CA.
CA_USAGE = _key_usage(key_cert_sign=True, crl_sign=True)


def pem(certificate: x509.Certificate) -> bytes:
    """Return the certificate as PEM."""
    return certificate.public_bytes(serialization.Encoding.PEM)


def pem_of_der(content: bytes) -> str:
    """Return a certificate in DER as PEM text."""
    return ssl.DER_cert_to_PEM_cert(content)


def der(certificate: x509.Certificate) -> bytes:
    """Return the certificate as DER."""
    return certificate.public_bytes(serialization.Encoding.DER)
