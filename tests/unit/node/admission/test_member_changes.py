"""A worker changes its labels and its name, as far as the token that admitted it allows."""

from collections.abc import Sequence
from pathlib import Path

import pytest

from tests.unit.node.admission.cluster import QUICK_RETRY, RunningCluster, running_cluster
from zlayer_native.enrollment.client import Machine, enroll
from zlayer_native.enrollment.member_client import change_labels, change_name
from zlayer_native.errors import EnrollmentError, FeatureLevelTooLow
from zlayer_native.identity.store import Identity, IdentityStore


async def enrolled(cluster: RunningCluster, root: Path) -> Identity:
    """A node with a label of its token, and one that it has asked for."""
    line = await cluster.token(labels={"zone": "a"}, labels_allowed=["gpu", "disk"])
    machine = Machine(labels={"gpu": "a100"})
    done = await enroll([cluster.address], line, IdentityStore(root / "i"), machine)
    cluster.state.proposed.clear()
    return done.identity


async def change(
    cluster: RunningCluster, identity: Identity, new: dict[str, str], unset: Sequence[str] = ()
) -> dict[str, str]:
    return await change_labels([cluster.address], identity, new, unset, retry=QUICK_RETRY)


async def test_labels_within_the_bounds_change(tmp_path: Path) -> None:
    async with running_cluster(tmp_path) as cluster:
        identity = await enrolled(cluster, tmp_path)
        cluster.state.nodes[1000]["labels"]["rack"] = "7"  # An operator's.
        cluster.clock.offset_s = 7200  # The token has expired.
        wanted = {"zone": "a", "rack": "7", "disk": "ssd"}
        for _ in range(2):
            assert await change(cluster, identity, {"disk": "ssd"}, ["gpu"]) == wanted
        assert cluster.state.nodes[1000]["labels"] == wanted
        assert cluster.state.actors == ["node 1000", "node 1000"]


@pytest.mark.parametrize(
    ("new", "unset", "why"),
    [
        ({"rack": "8"}, [], "label rack: the token does not allow it"),
        ({"gpu": "h100", "zone": "b"}, [], "label zone: the join token sets a different value"),
        ({}, ["zone"], "label zone: the join token fixes its value"),
        ({}, ["rack"], "label rack: the token does not allow changing it"),
        ({"zlayer.io/x": "1"}, [], "is reserved"),
        ({"gpu": "a b"}, [], "label gpu: invalid value: expected"),
    ],
)
async def test_labels_outside_the_bounds_change_nothing(
    tmp_path: Path, new: dict[str, str], unset: list[str], why: str
) -> None:
    async with running_cluster(tmp_path) as cluster:
        identity = await enrolled(cluster, tmp_path)
        with pytest.raises(EnrollmentError, match=why) as refused:
            await change(cluster, identity, new, unset)
        assert not refused.value.retryable
        assert cluster.state.proposed == []


async def test_a_revoked_token_allows_nothing(tmp_path: Path) -> None:
    async with running_cluster(tmp_path) as cluster:
        identity = await enrolled(cluster, tmp_path)
        jti = cluster.state.nodes[1000]["token_jti"]
        await cluster.state.propose({"type": "revoke_token", "jti": jti})
        with pytest.raises(EnrollmentError, match="zlayerd node label"):
            await change(cluster, identity, {"gpu": "h100"})
        with pytest.raises(EnrollmentError, match="zlayerd node rename"):
            await change_name([cluster.address], identity, "gpu-7", retry=QUICK_RETRY)


async def test_an_expired_certificate_and_a_removed_node_change_nothing(tmp_path: Path) -> None:
    async with running_cluster(tmp_path) as cluster:
        identity = await enrolled(cluster, tmp_path)
        cluster.clock.offset_s = 2 * 86_400
        with pytest.raises(EnrollmentError, match="the certificate or its proof is not valid"):
            await change(cluster, identity, {"gpu": "h100"})
        cluster.clock.offset_s = 0
        await cluster.state.propose({"type": "remove_node", "node_id": 1000})
        with pytest.raises(EnrollmentError, match="this node was removed"):
            await change(cluster, identity, {"gpu": "h100"})


async def test_a_cluster_that_is_being_upgraded_is_asked_again(tmp_path: Path) -> None:
    async with running_cluster(tmp_path) as cluster:
        identity = await enrolled(cluster, tmp_path)
        cluster.state.fail_with = FeatureLevelTooLow("1", code="feature_level_too_low")
        with pytest.raises(EnrollmentError, match="is being upgraded") as refused:
            await change(cluster, identity, {"gpu": "h100"})
        assert refused.value.retryable


async def test_a_node_is_renamed_only_to_a_valid_name(tmp_path: Path) -> None:
    async with running_cluster(tmp_path) as cluster:
        identity = await enrolled(cluster, tmp_path)
        for name in ("", "a b"):
            with pytest.raises(EnrollmentError, match="name: expected"):
                await change_name([cluster.address], identity, name, retry=QUICK_RETRY)
        await change_name([cluster.address], identity, "gpu-7", retry=QUICK_RETRY)
        assert cluster.state.nodes[1000]["name"] == "gpu-7"
        assert cluster.state.actors == ["node 1000"]
