"""One project does not keep the disk of a server or a worker full for the others."""

import hashlib
from collections.abc import Iterator, Sequence
from contextlib import closing

import httpx
import pytest

from tests.cluster.inside.caller import Caller, open_folder
from tests.cluster.support.servers import OneServer, Servers
from tests.cluster.support.small_disk import on_small_disk
from tests.harness import ZLAYERD, eventually
from tests.patience import LONG_PATIENCE
from tests.requirements import require

pytestmark = [pytest.mark.cluster, pytest.mark.timeout(600)]


class WithLittleRoom(Servers):
    """Has 10 MiB for artifacts, beside the 256 MiB that those leave free."""

    def start(self, server: OneServer, program: Sequence[str] = ZLAYERD) -> None:
        super().start(server, on_small_disk(server.data / "artifacts", program, 266))


@pytest.fixture(scope="module")
def caller() -> Iterator[Caller]:
    require(unshare="util-linux", mount="mount")
    with open_folder() as root, closing(WithLittleRoom(root, 1, heartbeat_grace=300)) as cluster:
        cluster.form()
        cluster.start_worker("a", cluster.token(), program=on_small_disk(root / "a", ZLAYERD, 32))
        cluster.wait_settled()
        with Caller(cluster[1]) as found:
            yield found


def test_the_artifacts_of_one_project_leave_room_for_another(caller: Caller) -> None:
    def upload(project: str, number: int) -> httpx.Response:
        content = bytes([number]) * (1 << 20)
        path = f"/api/v1/artifacts/{hashlib.sha256(content).hexdigest()}?project={project}"
        return caller.server.client.put(path, content=content)

    assert caller.server.client.post("/api/v1/projects", json={"name": "lab"}).is_success
    answers = [upload("lab", number) for number in range(9)]
    assert [answer.is_success for answer in answers] == [True] * 8 + [False]
    assert "for other projects" in answers[-1].text
    assert upload("default", 9).is_success


def test_a_failed_tasks_files_are_deleted_from_a_full_disk_and_a_successful_job_is_named(
    caller: Caller,
) -> None:
    def fill(name: str, size: str) -> None:
        job = {"name": name, "exec": ["sh", "-c", f"head -c {size} /dev/zero >out"], "retries": 0}
        caller.api.jobs.wait(caller.api.jobs.apply(job), LONG_PATIENCE, check=False)

    def is_deleted() -> bool:
        return "files_deleted" in str(caller.server.get("/api/v1/cluster/events"))

    fill("endless", "50M")
    eventually(is_deleted, within=LONG_PATIENCE, what="the event")
    fill("large", "31M")
    named = "job large keeps 31 MiB of files there: `zlayerd job rm large"
    eventually(lambda: named in str(caller.api.health()), within=LONG_PATIENCE, what=named)
    caller.api.jobs.remove("large")
    eventually(lambda: "is full" not in str(caller.api.health()), within=LONG_PATIENCE, what="room")
