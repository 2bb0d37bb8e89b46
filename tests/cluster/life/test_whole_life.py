"""A service and a singleton go through the whole life of a cluster in each mode, by the manual.

After each stage, every member is ready, both services run, and the singleton has never run twice.
With `COMPAT_RELEASES`, the daemons begin as the newest release, and are upgraded at once.
"""

import contextlib
import os
from pathlib import Path

import pytest

from tests.builds import INSTALLED_VARIABLE, TODAY, last_release, release
from tests.cluster.life.life import Life
from tests.cluster.life.peer_modes import Raft, SingleNode, Static
from tests.cluster.life.worker_tier import WorkerTier
from tests.cluster.support.namespaces import Network, why_not
from tests.requirements import require

pytestmark = [pytest.mark.cluster, pytest.mark.timeout(1200)]


@pytest.mark.parametrize(
    "mode",
    [
        pytest.param(mode, id=mode.mode, marks=() if mode is SingleNode else pytest.mark.slow)
        for mode in (SingleNode, WorkerTier, Raft, Static)
    ],
)
def test_services_survive_every_stage_from_setup_to_restore(
    mode: type[Life], tmp_path: Path
) -> None:
    require(ip="iproute2", unshare="util-linux", flock="util-linux", hostname="hostname")
    if reason := why_not():
        pytest.skip(f"not run, there are no network namespaces here: {reason}")
    first_build = release(last_release()) if os.environ.get(INSTALLED_VARIABLE) else TODAY
    with (
        Network(mode.hosts) as network,
        contextlib.closing(mode(network, tmp_path, first_build)) as life,
    ):
        stages = [
            life.set_up,
            *([] if first_build is TODAY else [life.upgrade]),
            life.reach_the_api,
            life.try_what_is_refused,
            life.add_a_member,
            life.kill_the_leader,
            life.replace_a_member,
            life.upgrade,
            life.back_up,
            life.lose_everything,
            life.restore,
            life.shrink,
            *([life.grow] if isinstance(life, SingleNode) else []),
        ]
        for stage in stages:
            print(f"--- {stage.__name__}")
            stage()
            if stage != life.lose_everything:
                life.settle()
