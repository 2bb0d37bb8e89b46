"""Takes the README's screenshot of a real cluster: `python -m tests.ui.picture FILE`."""

import sys
import tempfile
from pathlib import Path

from playwright.sync_api import expect

from tests.harness import eventually
from tests.patience import PATIENCE
from tests.ui.browser import Tab, chromium, sign_in_link
from tests.ui.scene import Scene, scene

_SIZE = {"width": 1200, "height": 880}
_WORKERS = [f"worker-{number}" for number in range(1, 9)]


def _wait_for_points(fleet: Scene, more: int) -> None:
    """Lets the charts grow."""

    def points() -> int:
        return len(fleet.get("dashboard/history")["at_ms"])

    wanted = points() + more
    eventually(lambda: points() >= wanted, within=PATIENCE, what="the history has more points")


def main(picture: Path) -> None:
    with tempfile.TemporaryDirectory() as folder, scene(Path(folder), heartbeat_grace=600) as fleet:
        fleet.add_workers(_WORKERS, cores=4)
        for name, replicas in (("web", 6), ("api", 4), ("queue", 3), ("cache", 1)):
            fleet.apply(name, replicas=replicas, resources={"cpu": 1, "memory": "4GiB"})
            fleet.wait_rolled_out(name)
        fleet.apply_job("backup", "true")
        fleet.apply_job("train", "exec sleep 3600", count=60, parallel=3, resources={"cpu": 2})
        _wait_for_points(fleet, 2)
        fleet.change("POST", "services/web/scale", {"replicas": 10})
        fleet.apply("embedder", replicas=2, resources={"devices": {"gpu": 1}})
        drain = {"draining": True, "reason": "kernel update"}
        fleet.change("PUT", f"cluster/nodes/{fleet.nodes()['worker-3']['id']}/drain", drain)
        _wait_for_points(fleet, 2)
        fleet.workers["worker-6"].kill()
        _wait_for_points(fleet, 2)
        with chromium() as browser:
            tab = Tab(browser)
            tab.page.set_viewport_size(_SIZE)
            tab.sign_in(sign_in_link(fleet.leader))
            expect(tab.row("Needs attention", "embedder")).to_contain_text("No node for")
            expect(tab.row("Needs attention", "Connection lost")).to_be_visible()
            expect(tab.main.locator(".plot:not(.blank) canvas")).to_have_count(5)
            tab.page.screenshot(path=picture)


if __name__ == "__main__":
    main(Path(sys.argv[1]))
