from collections.abc import Iterator

import pytest

from tests.cluster.containers.registry import Registry
from tests.cluster.containers.rig import Rig
from tests.cluster.inside.caller import open_folder
from tests.harness import cluster
from tests.ports import free_port
from tests.requirements import require


@pytest.fixture(scope="module")
def rig(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Rig]:
    names = ("podman", "crun", "busybox", "docker-registry")
    require(by="test-programs-setup", **{name: name for name in names})
    with (
        Registry(tmp_path_factory.mktemp("registry"), free_port()).running() as registry,
        open_folder() as root,
        cluster(root, heartbeat_grace=300) as running,
        Rig(running, registry) as found,
    ):
        yield found
