"""Today's build runs a release's service in its private network, at the stored addresses."""

from __future__ import annotations

from pathlib import Path

import pytest

from tests.builds import RECORDED, RELEASES, TODAY
from tests.cluster.inside.caller import AS_ROOT
from tests.compat.record import STORED
from tests.compat.stored import network
from tests.compat.stored.site import READ_S, site
from tests.compat.stored.write import BEFORE_0_4, unpack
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
