"""What docs/guides/drain.md says of a drain when no other node can take the replicas."""

import subprocess

import pytest

from tests.harness import eventually
from tests.patience import PATIENCE

pytestmark = [pytest.mark.cluster, pytest.mark.zlayer_cluster(workers=1, timeout=PATIENCE)]

STOP_FIRST = {"order": "stop_first", "healthy_for": "0s"}


def apply(cluster, name, **keys):
    cluster.apply({"name": name, "exec": ["sleep", "600"], "update": {"healthy_for": "0s"}, **keys})


def wait_healthy(cluster, **wanted):
    def counts():
        return {
            name: sum(one.state == "healthy" for one in cluster.service(name, wait=False).replicas)
            for name in wanted
        }

    eventually(lambda: counts() == wanted, within=PATIENCE, what=lambda: f"{counts()} is {wanted}")


def test_stop_first_services_are_listed_as_down_until_undrain(zlayer_cluster):
    apply(zlayer_cluster, "single", singleton=True)
    apply(zlayer_cluster, "first", update=STOP_FIRST)
    apply(zlayer_cluster, "pinned", place={"affinity": "pin"})
    zlayer_cluster.zlayerd("node", "drain", "worker-1", "--allow-downtime")

    def explained():
        rows = zlayer_cluster.zlayerd("service", "ls", "-A").splitlines()
        return sum(" down " in row and "worker-1: draining" in row for row in rows)

    eventually(lambda: explained() == 3, within=PATIENCE, what="three services that are down")
    zlayer_cluster.zlayerd("node", "undrain", "worker-1")
    wait_healthy(zlayer_cluster, single=1, first=1, pinned=1)


def test_by_default_replicas_keep_serving_and_hold_up_the_drain(zlayer_cluster):
    apply(zlayer_cluster, "single", singleton=True)
    apply(zlayer_cluster, "plain")
    apply(zlayer_cluster, "several", replicas=3, update=STOP_FIRST)
    with pytest.raises(subprocess.CalledProcessError) as late:
        zlayer_cluster.zlayerd("node", "drain", "worker-1", "--deadline", "2s")
    assert late.value.returncode == 3
    wait_healthy(zlayer_cluster, single=1, plain=1, several=3)
