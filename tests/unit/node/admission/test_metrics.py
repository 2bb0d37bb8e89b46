"""Counters of the Enrollment service."""

from pathlib import Path

import pytest

from tests.unit.node.admission.cluster import QUICK_RETRY, running_cluster
from zlayer_native.enrollment.client import enroll, renew
from zlayer_native.errors import EnrollmentError
from zlayer_native.identity.store import IdentityStore


async def test_enrolments_renewals_and_refusals_by_reason_are_counted(tmp_path: Path) -> None:
    async with running_cluster(tmp_path) as cluster:
        assert cluster.service.metrics() == {
            "enrollments_total": 0,
            "server_enrollments_total": 0,
            "renewals_total": 0,
            "enrollment_calls_refused_total": 0,
            "enrollment_calls_refused_total_identity_copied": 0,
        }
        line = await cluster.token()
        store = IdentityStore(tmp_path / "a")
        await enroll([cluster.address], line, store)
        await renew([cluster.address], store)
        with pytest.raises(EnrollmentError, match="no uses left"):
            await enroll([cluster.address], line, IdentityStore(tmp_path / "b"), retry=QUICK_RETRY)
        assert cluster.service.metrics() == {
            "enrollments_total": 1,
            "server_enrollments_total": 0,
            "renewals_total": 1,
            "enrollment_calls_refused_total": 1,
            "enrollment_calls_refused_total_identity_copied": 0,
            "enrollment_calls_refused_total_token_used_up": 1,
        }
