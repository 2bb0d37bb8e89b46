"""Where the HTTP API listens, and the certificate that the cluster's CA issues for it."""

import contextlib
import ssl
from datetime import UTC, datetime, timedelta

import pytest

from zlayer_native.identity.authority import Authority
from zlayer_native.node.config import Config
from zlayer_native.node.serving.http import issued_tls
from zlayer_native.node.serving.http.issued_tls import IssuedTls
from zlayer_native.node.serving.http.placement import Placement

LOCAL, OWN, ANY = "127.0.0.1:3669", "10.0.0.1:3669", "0.0.0.0:3669"


@pytest.mark.parametrize(
    ("mode", "api_addr", "http", "bind_extra_shared"),
    [
        ("raft", OWN, {}, (LOCAL, OWN, "")),
        ("raft", LOCAL, {}, (LOCAL, "", "")),
        ("raft", OWN, {"bind": LOCAL}, (LOCAL, "", "")),
        ("raft", OWN, {"bind": ANY}, (ANY, "", "")),
        ("raft", OWN, {"advertise": "proxy:443"}, (LOCAL, "", "")),
        ("static", OWN, {}, (LOCAL, "", OWN)),
        ("static", "localhost:3669", {}, ("", "", LOCAL)),
        ("static", OWN, {"bind": LOCAL}, (LOCAL, "", "")),
        ("static", OWN, {"bind": ANY}, ("", "", ANY)),
    ],
)
def test_the_api_is_at_api_addr_unless_http_says_otherwise(mode, api_addr, http, bind_extra_shared):
    peer = {"id": 1, "api_addr": api_addr} | ({"raft_addr": "a:1"} if mode == "raft" else {})
    found = Placement.of(Config(http=http, cluster={"mode": mode, "node_id": 1, "peers": [peer]}))
    assert (found.bind, found.extra, found.shared) == bind_extra_shared


def shake_hands(tls, ca_pem, host):
    """Returns the serial number of the certificate, if a client with this CA accepts it."""
    trusting = ssl.create_default_context(cadata=ca_pem)
    trusting.verify_flags |= ssl.VERIFY_X509_STRICT
    up, down = ssl.MemoryBIO(), ssl.MemoryBIO()
    client = trusting.wrap_bio(down, up, server_hostname=host)
    server = tls.context().wrap_bio(up, down, server_side=True)
    for side in (client, server):
        with contextlib.suppress(ssl.SSLWantReadError):
            side.do_handshake()
    client.do_handshake()
    return client.getpeercert()["serialNumber"]


def test_the_certificate_follows_its_age_its_names_and_the_ca(tmp_path, monkeypatch):
    monkeypatch.setattr(issued_tls, "_CHECK_SECS", 0)
    folder, hosts, now = tmp_path / "ca", {"10.0.0.1"}, datetime.now(UTC) - timedelta(days=16)
    authority = Authority.create(folder, now=lambda: now)
    first_ca = authority.ca_pem
    tls = IssuedTls(authority, folder, 1, lambda: frozenset(hosts), folder / "api.pem")
    serial = shake_hands(tls, first_ca, "10.0.0.1")
    assert shake_hands(tls, first_ca, "10.0.0.1") == serial

    now = datetime.now(UTC)
    assert shake_hands(tls, first_ca, "10.0.0.1") != serial
    assert tls.not_after > now + timedelta(days=29)

    with pytest.raises(ssl.SSLCertVerificationError, match="mismatch"):
        shake_hands(tls, first_ca, "lb.example.org")
    hosts.add("lb.example.org")
    serial = shake_hands(tls, first_ca, "lb.example.org")

    following = authority.make_next_ca()
    authority.sign_with_next(folder, following)
    authority.trust(folder, [])
    assert shake_hands(tls, following.next, "10.0.0.1") != serial
    assert shake_hands(tls, first_ca, "10.0.0.1") != serial, "clients have time to follow"


def test_an_api_addr_at_the_worker_port_is_left_to_the_workers():
    peer = {"id": 1, "raft_addr": "10.0.0.1:3671", "api_addr": "10.0.0.1:3670"}
    cluster = {"mode": "worker-tier", "role": "server", "node_id": 1, "peers": [peer]}
    assert Placement.of(Config(cluster=cluster)).extra == ""
