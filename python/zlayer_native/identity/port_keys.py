"""The keys that a server's core starts with."""

from dataclasses import dataclass, field


@dataclass(frozen=True)
class PortKeys:
    """The identity of a server's ports, as PEM texts.

    Attributes:
        cluster_id: id of the cluster.
        certificate_pem: the server's certificate.
        key_pem: its private key.
        ca_pem: the CAs that the ports trust.
    """

    cluster_id: str
    certificate_pem: str
    key_pem: str = field(repr=False)
    ca_pem: str
