"""A failing release is undone as a whole, although its caller has left and its leader dies."""

from pathlib import Path

import pytest

from tests.cluster.support.servers import servers
from tests.harness import eventually
from tests.patience import LONG_PATIENCE
from zlayer_native import RolloutFailed, blocking

pytestmark = [pytest.mark.cluster, pytest.mark.slow, pytest.mark.timeout(600)]

#: The broken `api` crashes once a file exists, so the test decides when.
SHOP = """
name: api
vars: {tag: one, healthy_for: 0s}
exec: [sh, -c, 'until test ${var.tag} = broken -a -e CRASH; do sleep 0.1; done; exit 1']
restart: {delay: 100ms}
update: {healthy_for: "${var.healthy_for}"}
---
name: worker
vars: {tag: one}
exec: [sh, -c, 'sleep 3600', "${var.tag}"]
update: {healthy_for: 0s}
"""


def test_the_next_leader_undoes_a_release(tmp_path: Path):
    crash, file = tmp_path / "crash", tmp_path / "shop.yaml"
    file.write_text(SHOP.replace("CRASH", str(crash)))
    with servers(tmp_path, real_times=True) as all_three:
        leader, follower = all_three.leader(), all_three.follower()
        all_three.start_worker("a", all_three.token(), [follower])
        with blocking.connect(follower.url, token_file=follower.admin_token) as cluster:

            def tag() -> str:
                worker = cluster.services.get("worker")
                return worker.declared.exec[-1] if worker.phase == "done" else ""

            cluster.apply(file, app="shop", wait=True, timeout=LONG_PATIENCE)
            cluster.apply(file, app="shop", vars={"tag": "broken", "healthy_for": "4m"})
            eventually(lambda: tag() == "broken", within=LONG_PATIENCE, what="the new worker")
            leader.kill()
            crash.touch()
            with pytest.raises(RolloutFailed, match="release 2 failed, back to release 1: api was"):
                cluster.apps.wait("shop", 2, LONG_PATIENCE)
            assert tag() == "one"
            assert [one.version for one in cluster.apps.status("shop").members] == [1, 1]
