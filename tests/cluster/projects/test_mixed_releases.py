"""Projects behave the same through every server, whether 0.2.0 or the current build leads."""

from __future__ import annotations

import contextlib
import json
from pathlib import Path

import pytest

from tests.builds import TODAY, release
from tests.cluster.projects.team import Person
from tests.cluster.support.servers import Servers
from tests.harness import eventually
from tests.patience import PATIENCE

pytestmark = [pytest.mark.slow, pytest.mark.cluster, pytest.mark.timeout(3600)]

#: The first release with projects.
RELEASE = "6179a854"
LISTS = "services jobs secrets queue usage cluster/events cluster/health dashboard/services"
MESSAGE = "ship red..main"


def assert_apart(red: Person, blue: Person) -> None:
    eventually(
        lambda: red.ask("GET", "services/medlar")["ready"] == 1,
        within=PATIENCE,
        what="the leader has heard of the replica",
    )
    service = red.ask("GET", "services/medlar")
    assert (service["name"], service["replicas"][0]["name"]) == ("medlar", "medlar.0")
    assert red.ask("POST", "services/medlar/scale", {"replicas": 1})["name"] == "medlar"
    assert [one["name"] for one in red.ask("GET", "jobs")["items"]] == ["medlar-waits"]
    assert next(iter(red.api.services.watch())).name == "medlar"
    assert next(iter(blue.api.services.watch())).name == "own"
    assert "up" in [line.text for line in red.api.services.logs("medlar")]
    assert red.http.get("/api/v1/jobs/nope").json()["detail"] == "there is no job nope"
    for path in LISTS.split():
        assert "medlar" in json.dumps(red.ask("GET", path)), path
        assert "medlar" not in json.dumps(blue.ask("GET", path)), path
    assert blue.http.get("/api/v1/services/medlar").status_code == 404


def test_a_project_is_isolated_under_a_leader_of_either_release(tmp_path: Path):
    with contextlib.ExitStack() as stack:
        running = stack.enter_context(contextlib.closing(Servers(tmp_path, heartbeat_grace=60)))
        running.form(release(RELEASE).zlayerd, level=5)
        old, new, _ = running.all
        running.lead(old)
        assert new.process.terminate() == 0
        running.start(new, TODAY.zlayerd)
        new.wait_answering(PATIENCE)

        def person(server, secret: str) -> Person:
            return Person(stack, f"http://{server.http}", secret)

        admin = person(new, (new.data / "admin.token").read_text().strip())
        (token := tmp_path / "join.token").write_text(admin.ask("POST", "cluster/tokens")["token"])
        # The new server has to leave out what the old leader can't record of this worker.
        running.start_worker("a", token, [new])
        for name in ("red", "blue"):
            admin.ask("POST", "projects", {"name": name})
        red, blue = admin.invite("ada", "red"), admin.invite("bob", "blue")
        red.serve("medlar", "echo up")
        red.api.secrets.put("medlar", b"x")
        waits = {"exec": ["true"], "resources": {"cpu": 999}}
        red.ask("PUT", f"jobs/medlar-waits?message={MESSAGE}", waits)
        blue.serve("own")

        for leader in (old, new):
            running.lead(leader)
            for server in (old, new):
                assert_apart(person(server, red.secret), person(server, blue.secret))
            assert red.ask("GET", "jobs/medlar-waits")["run"]["note"]["message"] == MESSAGE
            everything = admin.api.services.list(all_projects=True)
            assert [one.name for one in everything] == ["blue..own", "red..medlar"]
        code, printed = person(old, admin.secret).cli("service", "ls", "-A")
        assert (code, "does not know how to list all projects" in printed) == (1, True), printed
