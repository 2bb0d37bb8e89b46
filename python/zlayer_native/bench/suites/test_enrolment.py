"""Cost of one enrolment: request, token, certificate. No network, no log."""

import secrets
import time
from pathlib import Path
from typing import Any

import pytest
from pytest_benchmark.fixture import BenchmarkFixture

from zlayer_native.identity import profiles
from zlayer_native.identity.authority import Authority
from zlayer_native.identity.claims import SignedClaims
from zlayer_native.identity.csr import check_csr, new_csr
from zlayer_native.identity.keys import new_key

pytestmark = pytest.mark.benchmark(group="enrolment")


@pytest.fixture
def authority(tmp_path: Path) -> Authority:
    return Authority.create(tmp_path / "cluster")


def test_check_csr(benchmark: BenchmarkFixture) -> None:
    csr = new_csr(new_key())
    benchmark(check_csr, csr)


def test_sign_worker(benchmark: BenchmarkFixture, authority: Authority) -> None:
    key, not_after = new_key().public_key(), authority.worker_not_after()

    def sign() -> Any:
        return authority.sign_worker(1000, key, serial=profiles.new_serial(), not_after=not_after)

    assert benchmark(sign).not_valid_after_utc == not_after


def test_verify_token(benchmark: BenchmarkFixture, authority: Authority) -> None:
    now = int(time.time())
    claims = SignedClaims(
        cluster_id=authority.cluster_id,
        jti=secrets.token_hex(16),
        created_s=now,
        expires_s=now + 3600,
        uses_max=1,
        labels={"zone": "a"},
        labels_allowed=(),
    )
    line = authority.token_signer.issue(claims)
    assert benchmark(authority.token_signer.verify, line, now).labels == claims.labels


def test_make_key_and_csr(benchmark: BenchmarkFixture) -> None:
    benchmark(lambda: new_csr(new_key()))
