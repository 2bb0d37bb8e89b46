"""Lists of all projects, names such as `red/web`, and what ignores a chosen project."""

import json
from types import SimpleNamespace

import pytest

from tests.cluster.projects.team import team
from tests.harness import eventually
from tests.patience import PATIENCE
from zlayer_native import blocking

pytestmark = [pytest.mark.cluster, pytest.mark.timeout(600)]

WAITING = {"exec": ["true"], "resources": {"cpu": 999}}
ALL = {
    "services": ["blue..db", "db", "red..db"],
    "jobs": ["blue..train", "red..model", "red..nightly", "red..train", "train"],
    "secrets": ["blue..pw", "pw", "red..pw"],
}


@pytest.fixture(scope="module")
def site():
    with team() as (_, admin):
        for name in ("red", "blue"):
            admin.ask("POST", "projects", {"name": name})
        red, blue = admin.invite("ada", "red"), admin.invite("bob", "blue")
        for who in (admin, red, blue):
            who.api.secrets.put("pw", b"plum")
            who.serve("db", volumes={"data": {}}, env_from_secret={"PW": "pw"})
            who.ask("PUT", "jobs/train", WAITING)
        red.ask("PUT", "jobs/nightly", {"exec": ["true"], "schedule": "30 2 1 1 *"})
        red.run("model", "touch model", outputs=["model"])
        yield SimpleNamespace(admin=admin, red=red, blue=blue)


def names(who, path):
    return [one["name"] for one in who.ask("GET", path)["items"]]


def test_a_list_covers_all_projects_only_if_it_is_asked_to(site):
    for kind, everything in ALL.items():
        assert names(site.admin, f"{kind}?all_projects=true") == everything
        assert names(site.admin, kind) == [one for one in everything if ".." not in one]
        own = [one.removeprefix("blue..") for one in everything if one.startswith("blue..")]
        assert names(site.blue, f"{kind}?all_projects=true") == own
        both = site.admin.http.get(f"/api/v1/{kind}?all_projects=true&project=red")
        assert both.status_code == 400, both.text
    assert names(site.admin, "usage?all_projects=true") == ["blue..db.0", "db.0", "red..db.0"]
    assert names(site.blue, "usage?all_projects=true") == ["db.0"]


def test_pages_and_searches_cross_projects(site):
    found, path = [], "/api/v1/jobs?all_projects=true&limit=2"
    while path:
        answer = site.admin.http.get(path)
        found += [one["name"] for one in answer.json()["items"]]
        path = answer.links.get("next", {}).get("url")
    assert found == ALL["jobs"]
    assert names(site.admin, "jobs?all_projects=true&q=red/t") == ["red..train"]
    assert names(site.admin, "jobs?all_projects=true&owner=bob") == ["blue..train"]
    assert names(site.admin, "jobs?q=train") == ["train"]
    assert names(site.blue, "jobs?all_projects=true&q=train") == ["train"]


def test_python_lists_all_projects_also_with_one_chosen(site):
    with blocking.connect(site.admin.url, token=site.admin.secret, project="red") as api:
        for kind, everything in ALL.items():
            assert [one.name for one in getattr(api, kind).list(all_projects=True)] == everything
        assert [one.name for one in api.services.list()] == ["db"]
        assert {one.project for one in api.queue()} == {"red"}
        assert {one.project for one in api.queue(all_projects=True)} == {"default", "red", "blue"}
        assert "blue..db" in {one.service for one in api.events(all_projects=True)}
        assert len(api.top(all_projects=True)) == 3


def test_qualified_names_have_a_slash_in_text_output_and_dots_in_machine_output(site):
    cli = site.admin.cli
    assert cli("service", "ls", "-A", "-o", "name") == (0, "blue..db db red..db")
    words = cli("service", "ls", "-A", ZLAYERD_PROJECT="red")[1].split()
    assert [word for word in words if word.endswith("db")] == ["blue/db", "default/db", "red/db"]
    printed = cli("events", "--limit", "200")[1]
    assert ("red/pw, version 1" in printed, "red/db" in printed) == (True, True), printed
    assert ".." not in printed
    for typed in ("red/nightly", "red..nightly"):
        assert cli("job", "ps", typed, "-o", "name", ZLAYERD_PROJECT="blue") == (0, "nightly")
    assert cli("exec", "red/db.0", "--", "printenv", "ZLAYERD_PROJECT") == (0, "red")
    code, printed = cli("service", "stop", "red/db", "--project", "blue")
    assert (code, "names blue and red" in printed) == (2, True), printed
    assert site.blue.cli("service", "ps", "red/db")[0] == 5


def test_a_list_of_one_project_mentions_the_others_only_to_callers_who_may_see_them(site):
    note = "this covers only the project {}; there are 2 others: add -A for all"
    assert site.admin.cli("job", "ls", "--owner", "ada")[1].endswith(note.format("default"))
    assert note.format("red") in site.admin.cli("status", "--check", "--project", "red")[1]
    assert "covers only" not in site.admin.cli("queue")[1]
    assert "covers only" not in site.red.cli("job", "ls")[1]
    assert "zlayer-other-projects" not in site.red.http.get("/api/v1/jobs").headers


def test_the_dashboard_counts_what_its_page_covers(site):
    def services(who, query=""):
        return (who.ask("GET", f"dashboard/summary{query}")["services"] or {}).get("total")

    eventually(
        lambda: [services(site.admin), services(site.admin, "?project=red")] == [3, 1],
        within=PATIENCE,
        what="the summaries count the services of their scopes",
    )


def test_nodes_and_backups_ignore_a_chosen_project(site, tmp_path):
    code, printed = site.admin.cli(
        "node", "inspect", "worker-1", "-o", "json", ZLAYERD_PROJECT="blue"
    )
    assert code == 0, printed
    node = json.loads(printed)
    assert node["volumes_in_use"] == ["blue..db.0.data", "db.0.data", "red..db.0.data"]
    own = site.blue.ask("GET", f"cluster/nodes/{node['id']}")["volumes_in_use"]
    assert own == ["db.0.data", "project default", "project red"]
    save = ("raft", "snapshot", "save", f"{tmp_path}/backup", "--artifacts", f"{tmp_path}/files")
    assert site.blue.cli(*save)[0] == 5
    assert site.admin.cli(*save, "--project", "blue")[0] == 0
    stored = site.red.ask("GET", "jobs/model?outputs=true")["stored"]["0"]
    assert [file.name for file in (tmp_path / "files").iterdir()] == [stored["sha256"]]


def test_revoking_a_token_lists_its_remaining_work(site):
    work = site.admin.ask("DELETE", "cluster/api-tokens/ada")["work"]
    found = [(one["name"], one["runs"], bool(one["next_run_ms"])) for one in work["items"]]
    assert found == [("red..db", [], False), ("red..nightly", [], True), ("red..train", [1], False)]
    site.admin.invite("ada", "red")
    code, printed = site.admin.cli("api-token", "revoke", "ada")
    assert code == 0, printed
    assert "service red/db job red/nightly: next scheduled run in" in printed
    assert printed.endswith("job red/train: unfinished run 1")
    site.admin.invite("idle", "red")
    assert site.admin.cli("api-token", "revoke", "idle") == (0, "revoked idle")
