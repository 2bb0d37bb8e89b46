"""A server's own certificates: one at a time, whoever asks."""

from concurrent.futures import ThreadPoolExecutor
from pathlib import Path
from threading import Barrier

import pytest

from zlayer_native.identity.authority import Authority
from zlayer_native.identity.keypair import KeyPair
from zlayer_native.identity.server_certificates import ServerCertificates


def test_handshakes_on_many_threads_have_one_certificate_issued(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    authority = Authority.create(tmp_path / "cluster")
    certificates = ServerCertificates(authority, tmp_path / "cluster", 1)
    issue, issued, together = authority.issue_join, [], Barrier(8)

    def issue_join(node_id: int) -> KeyPair:
        issued.append(issue(node_id))
        return issued[-1]

    def ask() -> KeyPair:
        together.wait()
        return certificates.join()

    monkeypatch.setattr(authority, "issue_join", issue_join)
    with ThreadPoolExecutor(8) as threads:
        pairs = [future.result() for future in [threads.submit(ask) for _ in range(8)]]
    assert len(issued) == 1
    assert pairs == issued * 8
    stored, _ = KeyPair.load(tmp_path / "cluster" / "join-1.pem")
    assert stored.cert_pem == issued[0].cert_pem


def test_the_ends_of_all_certificates_are_metrics(tmp_path: Path) -> None:
    authority = Authority.create(tmp_path / "cluster")
    certificates = ServerCertificates(authority, tmp_path / "cluster", 1)
    ca = authority.certificates[0].not_valid_after_utc.timestamp()
    assert certificates.metrics() == {"certificate_ca_expires_seconds": ca}
    end = certificates.server().not_after.timestamp()
    assert certificates.metrics()["certificate_server_expires_seconds"] == end < ca
