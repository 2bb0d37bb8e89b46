"""Machines whose clock is wrong: told before a token is used, admitted when it is set."""

from datetime import timedelta
from pathlib import Path

import pytest

from tests.unit.node.admission.cluster import QUICK_RETRY, RunningCluster, running_cluster
from zlayer_native.enrollment.client import enroll, renew
from zlayer_native.enrollment.retry import ClockSkew, RetryPolicy
from zlayer_native.errors import EnrollmentError
from zlayer_native.identity.csr import new_csr
from zlayer_native.identity.keys import key_pem, new_key
from zlayer_native.identity.profiles import pem_of_der
from zlayer_native.identity.store import Identity, IdentityStore
from zlayer_native.node.admission.admission import WorkerJoinRequest
from zlayer_native.node.admission.service import EnrollmentPolicy

DAY_S = 86_400.0


def uses(cluster: RunningCluster) -> int:
    return sum(len(token["uses"]) for token in cluster.state.tokens.values())


@pytest.mark.parametrize(
    ("server_ahead_s", "says"),
    [
        (-2 * DAY_S, r"this machine's clock is 2 d ahead of the server's: correct it"),
        (-1.25 * DAY_S, r"is 1 d ahead of"),
        (400.0, "its certificate is not valid yet: is this machine's clock right"),
        (2 * DAY_S, "its certificate is not valid yet: is this machine's clock right"),
        (75 * 365 * DAY_S, "its certificate is not valid yet: is this machine's clock right"),
        (-40 * DAY_S, "its certificate has expired: is this machine's clock right"),
    ],
)
async def test_a_wrong_clock_is_reported_and_uses_no_token(
    tmp_path: Path, server_ahead_s: float, says: str
) -> None:
    async with running_cluster(tmp_path, clock_ahead_s=server_ahead_s) as cluster:
        line = await cluster.token()
        store = IdentityStore(tmp_path / "i")
        with pytest.raises(EnrollmentError, match=says) as refused:
            await enroll([cluster.address], line, store, retry=QUICK_RETRY)
        assert refused.value.retryable
        assert uses(cluster) == 0
        assert cluster.state.nodes == {}
        assert store.load() is None


@pytest.mark.parametrize("server_ahead_s", [-20 * 3600.0, -60.0, 60.0, 200.0])
async def test_a_small_clock_skew_does_not_prevent_enrolment(
    tmp_path: Path, server_ahead_s: float
) -> None:
    async with running_cluster(tmp_path, clock_ahead_s=server_ahead_s) as cluster:
        line = await cluster.token()
        await enroll([cluster.address], line, IdentityStore(tmp_path / "i"), retry=QUICK_RETRY)


async def test_enrolment_succeeds_in_the_same_call_once_the_clock_is_set(tmp_path: Path) -> None:
    policy = EnrollmentPolicy(certificate_life=timedelta(hours=2))
    async with running_cluster(tmp_path, policy=policy, clock_ahead_s=-3 * 3600.0) as cluster:
        line = await cluster.token(ttl_s=24 * 3600)
        failures: list[EnrollmentError] = []

        async def sleep(_: float) -> None:
            cluster.clock.wall_ahead_s = 0.0  # As if this machine's clock were set.

        retry = RetryPolicy(total_secs=None, sleep=sleep, wall=lambda: -cluster.clock.wall_ahead_s)
        store = IdentityStore(tmp_path / "i")
        done = await enroll([cluster.address], line, store, retry=retry, on_failure=failures.append)
        assert store.load() == done.identity
        assert [type(failure) for failure in failures] == [ClockSkew]
        assert uses(cluster) == 1


async def enrolled(cluster: RunningCluster, root: Path) -> tuple[IdentityStore, Identity]:
    store = IdentityStore(root / "i")
    line = await cluster.token()
    return store, (await enroll([cluster.address], line, store, retry=QUICK_RETRY)).identity


async def test_a_server_with_a_wrong_clock_does_not_replace_a_good_certificate(
    tmp_path: Path,
) -> None:
    async with running_cluster(tmp_path) as cluster:
        store, before = await enrolled(cluster, tmp_path)
        cluster.clock.wall_ahead_s = 3 * 3600.0
        with pytest.raises(ClockSkew, match="one of the two clocks is wrong"):
            # More tries would exceed the rate of one node, after more or less of them.
            await renew([cluster.address], store, retry=RetryPolicy(total_secs=0.0))
        assert store.load() == before


async def test_a_machine_whose_clock_is_ahead_renews_all_the_same(tmp_path: Path) -> None:
    """Its old certificate has expired by its own clock, so that this clock decides nothing."""
    async with running_cluster(tmp_path, clock_ahead_s=-3 * DAY_S) as cluster:
        key, store = new_key(), IdentityStore(tmp_path / "i")
        request = WorkerJoinRequest(
            token=await cluster.token(),
            csr=new_csr(key),
            name="",
            labels={},
            profile={"os": "", "arch": "", "version": ""},
        )
        granted = await cluster.service._admission.admit(request)
        old = Identity.of(
            pem_of_der(granted.certificate), key_pem(key).decode(), cluster.authority.ca_pem
        )
        store.save(old)
        renewed = await renew([cluster.address], store, retry=QUICK_RETRY)
        assert renewed.node_id == old.node_id
        assert store.load() == renewed != old
