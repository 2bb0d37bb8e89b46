"""Creating, changing, choosing and removing projects; owners; backups."""

import contextlib
import json

import pytest

from tests.cluster.projects.team import team
from tests.cluster.support.static_nodes import StaticNodes
from tests.patience import LONG_PATIENCE
from zlayer_native import InvalidRequest, NotOwner, ProjectNotFound, blocking

pytestmark = [pytest.mark.cluster, pytest.mark.timeout(600)]

WAITING = {"name": "train", "exec": ["true"], "resources": {"cpu": 999}}
SHOP = """
name: api
vars: {tag: one}
exec: [sh, -c, 'echo ${var.tag} >> $VOLUME_MEDIA/tags; exec sleep 3600']
health: {exec: [sh, -c, 'tail -n1 $VOLUME_MEDIA/tags | grep -q ${var.tag}'], every: 200ms}
volumes: {media: {shared: true}}
update: {healthy_for: 0s, order: stop_first}
"""


@pytest.fixture(scope="module")
def site():
    with team() as made:
        yield made


@pytest.fixture
def admin(site):
    return site[1]


def test_an_update_changes_only_what_it_names(admin):
    options = "--quota gpu=4,cpu=0.5,memory=1GiB --weight 2 --max-priority 10 --allow-path /data"
    code, told = admin.cli("project", "create", "vision", *options.split())
    assert (code, told) == (0, "created vision")
    ada = admin.invite("vision", "vision")
    ada.serve("web")
    options = "--quota gpu=8,cpu=none --select a=b"
    code, told = admin.cli("project", "update", "vision", *options.split())
    assert (code, told.endswith("applied again: web")) == (0, True), told
    assert "with earlier settings or by a token that is now revoked" in told
    shown = json.loads(ada.cli("project", "inspect", "vision", "-o", "json")[1])
    assert shown["quota"] == {"gpu": 8, "memory": 1 << 30}
    assert (shown["weight"], shown["max_priority"], shown["allow_paths"]) == (2, 10, ["/data"])
    assert "vision - gpu=8,memory=1GiB 2 a=b 1 0" in ada.cli("project", "ls")[1]
    with pytest.raises(InvalidRequest, match="apply its file again"):
        ada.api.services.restart("web")


@pytest.mark.parametrize(
    ("body", "field"),
    [
        ({"name": "Big"}, "name"),
        ({"name": "default"}, "name"),
        ({"name": "session"}, "name"),
        ({"quota": {"gpus": 4}}, "quota"),
        ({"quota": {"gpu": -1}}, "quota.gpu"),
        ({"quota": {"memory": "lots"}}, "quota.memory"),
        ({"weight": 0}, "weight"),
        ({"allow_paths": ["data"]}, "allow_paths"),
        ({"allow_paths": ["/data/../etc"]}, "allow_paths"),
        ({"select": "a in"}, "select"),
        ({"user": "a b"}, "user"),
    ],
)
def test_bad_settings_are_named_and_change_nothing(admin, body, field):
    before = admin.ask("GET", "projects")
    answer = admin.http.post("/api/v1/projects", json={"name": "bad", **body})
    assert (answer.status_code, answer.json()["detail"][: len(field)]) == (400, field), answer.text
    assert admin.ask("GET", "projects") == before


def test_an_unknown_project_is_an_error_and_not_an_empty_list(admin):
    for words in ("job ls", "api-token create lost --scope read"):
        code, told = admin.cli(*words.split(), "--project", "typo")
        assert (code, "there is no project typo" in told) == (4, True), told
    with pytest.raises(ProjectNotFound):
        blocking.connect(admin.url, token=admin.secret, project="typo")


def test_only_an_empty_project_is_removed(admin):
    admin.ask("POST", "projects", {"name": "old"})
    assert admin.http.post("/api/v1/projects", json={"name": "old"}).status_code == 409
    admin.invite("old", "old").api.jobs.apply(WAITING)
    code, told = admin.cli("project", "rm", "old")
    assert (code, "still has jobs (train), API tokens (old)" in told) == (1, True), told
    admin.ask("DELETE", "jobs/train?project=old")
    admin.ask("DELETE", "cluster/api-tokens/old")
    assert admin.cli("project", "rm", "old") == (0, "removed old")


def test_the_option_overrides_the_variable_which_overrides_the_context(admin, tmp_path):
    for name in ("one", "two", "three"):
        admin.ask("POST", "projects", {"name": name})
        with blocking.connect(admin.url, token=admin.secret, project=name) as within:
            within.secrets.put(name, b"x")
    env = {"XDG_CONFIG_HOME": str(tmp_path)}
    assert admin.cli("context", "add", "lab", admin.url, "--project", "one", **env)[0] == 0

    def assert_lists(name: str, *options: str, **more: str) -> None:
        listing = ("secret", "ls", "-o", "name", "--context", "lab", *options)
        code, printed = admin.cli(*listing, **env, **more)
        assert (code, printed.split(";")[0]) == (0, f"{name} this covers only the project {name}")

    assert_lists("one")
    assert_lists("two", ZLAYERD_PROJECT="two")
    assert_lists("three", "--project", "three", ZLAYERD_PROJECT="two")


def test_another_owners_run_is_cancelled_only_by_force(admin):
    admin.ask("POST", "projects", {"name": "lab"})
    ada, bob = admin.invite("ada", "lab"), admin.invite("bob", "lab")
    ada.api.jobs.apply(WAITING)
    jobs = bob.api.jobs
    for change in (jobs.cancel, jobs.remove, lambda _: jobs.apply({**WAITING, "count": 2})):
        with pytest.raises(NotOwner, match="run 1 of train, which belongs to ada"):
            change("train")
    assert bob.cli("job", "cancel", "train", "--force")[0] == 0
    ada.api.jobs.trigger("train")
    admin.ask("DELETE", "cluster/api-tokens/ada")
    heir = admin.invite("ada", "lab")
    assert heir.api.jobs.cancel("train").run == 2
    heir.api.jobs.trigger("train")
    assert jobs.apply({**WAITING, "count": 2}, force=True).cancelled == (3,)
    heir.api.jobs.trigger("train")
    jobs.remove("train", force=True)
    assert jobs.list() == []


def test_another_owners_outputs_are_neither_hidden_nor_deleted_silently(admin, tmp_path):
    admin.ask("POST", "projects", {"name": "clash"})
    eve, joe = admin.invite("eve", "clash"), admin.invite("joe", "clash")
    job = {"name": "exp", "exec": ["touch", "out"], "outputs": ["out"]}
    eve.api.jobs.wait(eve.api.jobs.apply(job))
    joe.api.jobs.wait(change := joe.api.jobs.apply({**job, "retries": 1}))
    assert change.notes[0].startswith("run 1 belongs to eve, who needs `--run 1` to see it")
    assert "of run 2, by joe, to" in eve.cli("job", "get", "exp", "--to", str(tmp_path))[1]
    with pytest.raises(NotOwner, match="delete run 1 of exp, which belongs to eve"):
        joe.api.jobs.remove("exp")
    joe.api.jobs.remove("exp", force=True)


def test_hints_include_the_project_option(admin):
    admin.ask("POST", "projects", {"name": "far"})
    told = admin.cli("job", "ls", "--project", "far")[1]
    assert "in this project; start one with `zlayerd run --project far -- COMMAND`" in told
    assert "`zlayerd job ls --project far`" in admin.cli("job", "ps", "x", "--project", "far")[1]


def test_options_of_run_reach_the_job_and_its_errors(admin):
    admin.ask("POST", "projects", {"name": "small", "quota": {"cpu": 1}})
    run = ("run", "--project", "small", "--name", "one", "--detach", "--stop-signal", "SIGINT")
    assert "--cpu, --memory or --gpu: it can never fit" in admin.cli(*run, "--cpu", "2", "true")[1]
    assert admin.cli(*run, "true")[0] == 0
    assert admin.ask("GET", "jobs/one?project=small")["spec"]["stop"]["signal"] == "SIGINT"


def test_a_project_is_complete_after_a_restore(site, tmp_path):
    cluster, admin = site
    admin.ask("POST", "projects", {"name": "kept", "weight": 3})
    kim = admin.invite("kim", "kept")
    kim.api.secrets.put("db", b"plum")
    script, keys = "echo $ZLAYERD_PROJECT $JOB_NAME $DB", {"env_from_secret": {"DB": "db"}}
    assert kim.run("job", script, **keys) == ["kept job plum"]
    (shop := tmp_path / "shop.yaml").write_text(SHOP)
    for tag in ("one", "two"):
        kim.api.apply(shop, app="shop", vars={"tag": tag}, wait=True, timeout=LONG_PATIENCE)
    before, backup = kim.ask("GET", "projects"), str(tmp_path / "backup")
    cluster.zlayerd("raft", "snapshot", "save", backup)
    kim.api.secrets.put("db", b"pear")
    cluster.kill("server")
    folder = cluster.folder / "server"
    lost = folder.rename(cluster.folder / "lost")
    folder.mkdir(0o700)
    for name in ("cluster", "admin.token", "api-tokens.json"):
        (lost / name).rename(folder / name)
    restore = "raft snapshot restore --same-cluster --even-if-reachable --data-dir"
    code, told = admin.cli(*restore.split(), str(folder), backup)
    assert code == 0, told
    cluster.restart("server")
    assert kim.ask("GET", "projects") == before
    assert kim.run("later", script, **keys) == ["kept later plum"]
    code, said = kim.cli("app", "rollback", "shop", "--wait")
    assert code == 0, said
    assert "release 1000003 began, as a rollback to 1" in said
    media = {"volumes": {"media": {"shared": True}}, "temporary": True}
    tags = kim.run("reader", "cat $VOLUME_MEDIA/tags", **media)
    assert (tags[:2], tags[-1]) == (["one", "two"], "one")


def test_mode_static_has_only_the_project_default(tmp_path):
    with contextlib.closing(StaticNodes(tmp_path, 1)) as nodes:
        nodes.form()
        assert "mode static has no projects" in nodes[1].cli("project", "create", "red").stderr
        assert [one["name"] for one in nodes[1].get("/api/v1/projects")["items"]] == ["default"]
