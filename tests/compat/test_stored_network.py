"""Stored data whose check needs a network namespace, and a copy that no other test has changed."""

from pathlib import Path

import pytest

from tests.builds import RECORDED, RELEASES, TODAY
from tests.cluster.inside.caller import AS_ROOT
from tests.compat.record import STORED
from tests.compat.stored import dev_cluster, held_update, network, objects
from tests.compat.stored.site import READ_S, site
from tests.compat.stored.write import BEFORE_0_4, BEFORE_0_5, BEFORE_0_6, unpack
from tests.requirements import require

pytestmark = [pytest.mark.cluster, pytest.mark.timeout(300), AS_ROOT]


@pytest.mark.parametrize("commit", sorted({*RELEASES} - BEFORE_0_4))
def test_a_service_keeps_its_addresses_alias_and_port(commit: str, tmp_path: Path) -> None:
    require(cc="gcc", ip="iproute2", nft="nftables", unshare="util-linux")
    require(by="test-programs-setup", crun="crun")
    written = unpack(RECORDED / commit / STORED, tmp_path / "data")
    with network.own_network(), site(TODAY, tmp_path / "data", tmp_path, READ_S) as running:
        for name in ("first", "joined"):
            running.start_server(name)
        running.wait("first")
        network.check(running, written["network"])


@pytest.mark.parametrize("commit", sorted({*RELEASES} - BEFORE_0_5))
def test_a_held_update_is_finished(commit: str, tmp_path: Path) -> None:
    require(cc="gcc", ip="iproute2")
    unpack(RECORDED / commit / STORED, tmp_path / "data")
    with network.own_network(), site(TODAY, tmp_path / "data", tmp_path, READ_S) as running:
        for name in ("first", "joined"):
            running.start_server(name)
        running.wait("first")
        held_update.check(running)


@pytest.mark.parametrize("commit", sorted({*RELEASES} - BEFORE_0_5))
def test_a_kept_dev_cluster_runs_again(commit: str, tmp_path: Path) -> None:
    require(cc="gcc", ip="iproute2")
    written = unpack(RECORDED / commit / STORED, tmp_path / "data")
    with network.own_network(), site(TODAY, tmp_path / "data", tmp_path, READ_S) as running:
        dev_cluster.check(running, written["dev_ports"])


@pytest.mark.parametrize("commit", sorted({*RELEASES} - BEFORE_0_6))
def test_an_embedded_cluster_keeps_its_objects_and_its_client(commit: str, tmp_path: Path) -> None:
    require(cc="gcc", ip="iproute2")
    written = unpack(RECORDED / commit / STORED, tmp_path / "data")
    with network.own_network(), site(TODAY, tmp_path / "data", tmp_path, READ_S) as running:
        objects.check(running, written["objects"])
