"""A token of project `blue` gets no data of `red` or `default` by any route, stream or verb."""

import contextlib
import json
import os
import pwd
import sys
from types import SimpleNamespace
from unittest.mock import Mock

import httpx
import pytest
from starlette.routing import WebSocketRoute
from websockets.exceptions import InvalidStatus
from websockets.sync.client import connect

from tests.cluster.inside.caller import AS_ROOT
from tests.cluster.projects.team import team
from tests.folders import matching
from tests.harness import eventually
from tests.patience import PATIENCE
from zlayer_native import InvalidRequest
from zlayer_native.api import ApiOptions, create_app
from zlayer_native.api.document import PATH
from zlayer_native.cli import command_tree
from zlayer_native.cli.verb_table import VERBS
from zlayer_native.model.streams import frames
from zlayer_native.replicas.streams.serving import _KINDS

pytestmark = [pytest.mark.cluster, pytest.mark.timeout(600)]

#: In the names, and in the contents, of all that is not blue's.
NAMED, HELD = "medlar", "quince"
OPERATIONS = [
    (method.upper(), path, operation)
    for path, methods in json.loads(PATH.read_text())["paths"].items()
    for method, operation in methods.items()
    if operation["security"]
]
#: Bodies that would be accepted, by the end of the operation's id.
BODIES = {
    "_scale": {"replicas": 0},
    "_scale_named": {"service": NAMED, "replicas": 0},
    "_transact": {"writes": {f"red/{NAMED}": None}},
    "_offer": {"size": 1},
}


@pytest.fixture(scope="module")
def site(tmp_path_factory):
    code = tmp_path_factory.mktemp("code")
    (code / "source").write_text(HELD)
    with team() as (cluster, admin):
        cluster.folder.chmod(0o711)
        for name, user in (("red", "daemon"), ("blue", "nobody")):
            admin.ask("POST", "projects", {"name": name, "user": None if os.geteuid() else user})
        red, blue = admin.invite(f"{NAMED}-ada", "red"), admin.invite("bob", "blue", "admin")
        for who, host in ((admin, "default"), (red, "red")):
            who.api.secrets.put(NAMED, HELD.encode())
            who.serve(
                NAMED,
                "echo $DB | tee note $VOLUME_DATA/note",
                env_from_secret={"DB": NAMED},
                files={"db": {"secret": NAMED}},
                ports={"http": "auto"},
                route={"host": f"{NAMED}.{host}.example"},
                volumes={"data": {}},
                resources={"cpu": 0.1},
                # In `default`, only its random name protects an unpacked artifact.
                artifact=str(code) if who is red else None,
            )
            who.run(f"{NAMED}-job", f"echo {HELD} | tee model", outputs=["model"])
            huge = {"exec": ["true"], "resources": {"cpu": 999}}
            who.ask("PUT", f"jobs/{NAMED}-waits", huge)
        red.api.values.put(f"red/{NAMED}", HELD.encode())
        red.ask("POST", f"locks/red/{NAMED}", {"holder": "a" * 32, "ttl_ms": 600_000})
        blue.serve("own", ports={"http": "auto"})
        (replica,) = red.ask("GET", f"services/{NAMED}")["replicas"]
        output = red.ask("GET", f"jobs/{NAMED}-job?outputs=true")["stored"]["0"]
        yield SimpleNamespace(
            cluster=cluster, admin=admin, red=red, blue=blue, replica=replica, output=output
        )


def filled(site, path, prefix=""):
    """A path that names something of red's. A new kind of parameter has to be added here."""
    name = f"{NAMED}-job" if "/jobs/" in path else NAMED
    return path.format(
        name="red" if "/projects/" in path else prefix + name,
        volume=f"{prefix}{NAMED}.0.data",
        key=f"red/{NAMED}",
        lock=f"red/{NAMED}",
        sha256=site.output["sha256"],
        node_id=site.replica["node_id"],
        server_id=1,
        version=1,
        jti="0" * 32,
        kind="exec",
    )


def request(site, method, path, operation, prefix="", **query):
    body = next((one for end, one in BODIES.items() if operation["operationId"].endswith(end)), {})
    query |= {"port": "http"} if path.endswith("prometheus") else {}
    url = filled(site, path, prefix)
    return site.blue.http.request(method, url, params=query, json=None if method == "GET" else body)


def test_every_route_refuses_another_project(site):
    for each in OPERATIONS:
        for project in ("red", "default", "unknown"):
            assert request(site, *each, project=project).status_code == 403, each[:2]
        assert request(site, *each, project="*").status_code == 400, each[:2]


def test_no_route_shows_or_changes_another_projects_data(site):
    before = site.admin.ask("GET", "cluster/events?class=audit&limit=1000")["items"]
    for method, path, operation in OPERATIONS:
        for prefix in ("", "red..", "..", "default.."):
            answer = request(site, method, path, operation, prefix)
            told = (method, answer.url, answer.text)
            assert answer.status_code < 500, told
            assert answer.status_code == 403 or operation.get("x-project-tokens"), told
            assert HELD not in answer.text, told
            if answer.is_success:
                assert NAMED not in answer.text, told
                assert method == "GET" or path.endswith(("/offer", "/codes")), told
    assert site.admin.ask("GET", "cluster/events?class=audit&limit=1000")["items"] == before


def test_the_same_routes_show_a_project_its_own_data_under_local_names(site):
    lists = "services jobs secrets artifacts locks queue volumes routes usage cluster/events"
    lists += " cluster/health dashboard/services dashboard/jobs dashboard/events accounting"
    for path in [*lists.split(), "discovery/prometheus?port=http", "discovery/traefik"]:
        shown = json.dumps(site.red.ask("GET", path))
        assert NAMED in shown, path
        assert "red.." not in shown or path.endswith("traefik"), shown
        assert NAMED not in json.dumps(site.blue.ask("GET", path)), path
    port = site.replica["ports"]["http"]
    for path in ("discovery/prometheus?port=http", "discovery/traefik"):
        assert f':{port}"' in json.dumps(site.admin.ask("GET", path)), path
    metrics = site.admin.http.get("/metrics").text
    assert f'zlayer_service_replicas_ready{{project="red",service="{NAMED}"}} 1' in metrics
    assert f'zlayer_service_replicas_ready{{service="{NAMED}"}} 1' in metrics
    assert [one.name for one in site.admin.api.services.list()] == [NAMED]


def streamed(site):
    """What all event streams tell blue until they are silent for a second."""
    seen = ""
    for _, path, operation in OPERATIONS:
        if "text/event-stream" in operation["responses"].get("200", {}).get("content", ()):
            options = {
                "headers": {"accept": "text/event-stream"},
                "timeout": httpx.Timeout(PATIENCE, read=1),
            }
            # The streams do not end: silence is what is expected.
            with (
                contextlib.suppress(httpx.ReadTimeout),
                site.blue.http.stream("GET", filled(site, path), **options) as stream,
            ):
                for _, part in zip(range(5), stream.iter_text(), strict=False):
                    seen += part.replace(f'"service": "{NAMED}", "port": null, "items": []', "")
    return seen


def test_no_event_stream_shows_another_projects_data(site):
    def has_own():
        seen = streamed(site)
        assert NAMED not in seen
        return '"own"' in seen

    eventually(has_own, within=PATIENCE, what="a stream tells blue of its own service")


def first_message(who, path):
    """What a WebSocket says first, or the status of its refusal."""
    try:
        url = f"ws{who.url[4:]}{path}"
        with connect(url, additional_headers=who.headers, proxy=None) as socket:
            return socket.recv(PATIENCE)
    except InvalidStatus as refusal:
        return refusal.response.status_code


def test_no_websocket_reaches_another_projects_data(site):
    routes = create_app(Mock(), Mock(), Mock(), ApiOptions()).routes
    for path in (filled(site, one.path) for one in routes if isinstance(one, WebSocketRoute)):
        assert first_message(site.blue, f"{path}?project=red") == 403, path
        # The refusal to export a volume repeats the name that was asked for.
        refusal = f"there is no volume {NAMED}.0.data in project blue"
        assert NAMED not in str(first_message(site.blue, path)).replace(refusal, ""), path
    node, fence = site.replica["node_id"], site.replica["fence"]
    for kind in _KINDS:
        refusal = 400 if kind == "volumes" else 403  # No token may open that one.
        assert first_message(site.blue, f"/api/v1/streams/{kind}?node={node}") == refusal, kind
    for name in (NAMED, f"red..{NAMED}", "own"):
        url = f"ws{site.blue.url[4:]}/api/v1/streams/exec?node={node}&replica={name}.0.{fence}"
        with connect(url, additional_headers=site.blue.headers, proxy=None) as socket:
            socket.send(frames.pack({"argv": ["cat", "note"]}))
            frame = next(one for one in socket if isinstance(one, bytes) and b'":' in one)
            assert b"not_running" in frame
        ended = f"/api/v1/services/{name}/logs?node_id={node}&slot=0&fence={fence}"
        assert HELD not in site.blue.http.get(ended).text
    assert site.red.api.exec(NAMED, ["cat", "note"]).stdout == f"{HELD}\n".encode()


def test_every_verb_that_asks_a_server_takes_a_project():
    for verb, module, _ in VERBS:
        for names, leaf in command_tree.leaves(command_tree.load(module), verb):
            flags = {flag for option in leaf.params for flag in option.opts}
            assert "--project" in flags or "--context" not in flags, names


def test_verbs_exit_with_5_for_another_project_or_the_cluster(site):
    for words in (
        f"job cancel {NAMED}-waits --project red",
        f"service logs {NAMED} --project red",
        f"exec --project red {NAMED} -- true",
        f"kv get red/{NAMED}",
        "node drain worker-1",
        "project update blue --user root",
        "api-token create more --scope admin",
    ):
        code, told = site.blue.cli(*words.split())
        assert (code, "limited to the project blue" in told) == (5, True), told


def test_a_hash_or_a_secrets_name_is_of_no_use_to_another_project(site):
    sha256, size = site.output["sha256"], site.output["size"]
    assert not site.blue.ask("POST", f"artifacts/{sha256}/offer", {"size": size})["is_stored"]
    assert site.red.http.get(f"/api/v1/artifacts/{sha256}").is_success
    with pytest.raises(InvalidRequest, match="has not uploaded"):
        site.blue.run("copy", "true", artifact={"sha256": sha256, "size": size, "name": "a.tar"})
    with pytest.raises(InvalidRequest, match=f"there is no secret {NAMED}"):
        site.blue.run("copy", "true", env_from_secret={"DB": NAMED})


def test_a_replicas_identity_sees_only_its_project(site):
    site.admin.ask("POST", "projects", {"name": "green"})
    green = site.admin.invite("gil", "green")
    green.serve("web")
    program = (
        "from zlayer_native import blocking\n"
        "with blocking.Client() as own: print(next(own.watch_services()).name)"
    )
    seen = green.run("look", f"{sys.executable} -c '{program}'", allow=["services:read"])
    assert seen == ["web"], "services come by name, and those of the others would be first"


def content(path):
    """The bytes of a file; none if a daemon has renamed or deleted it since it was listed."""
    with contextlib.suppress(FileNotFoundError):
        return path.read_bytes()
    return b""


@AS_ROOT
def test_a_replica_cannot_read_the_files_of_another_project_or_of_the_daemons(site):
    script = "echo $PWD/note $REPLICA_FILES/db $VOLUME_DATA/note"
    theirs = site.red.api.exec(NAMED, ["sh", "-c", script]).stdout.decode().split()
    assert site.red.api.exec(NAMED, ["cat", *theirs]).exit_code == 0
    files = [path for path in matching(site.cluster.folder, "*/**/*") if path.is_file()]
    marks = (HELD.encode(), b"PRIVATE KEY")
    private = [str(path) for path in files if any(mark in content(path) for mark in marks)]
    assert any("identity" in path for path in private)
    assert any(site.output["sha256"] in path for path in private)
    script = 'id -un; for file; do if [ -r "$file" ]; then echo "$file"; fi; done'
    done = site.blue.api.exec("own", ["sh", "-c", script, "sh", *theirs, *private])
    assert done.stdout.decode().split() == ["nobody"]


@AS_ROOT
def test_a_link_does_not_lead_a_workdir_out_of_the_allowed_paths(site, tmp_path):
    site.admin.ask("PUT", "projects/blue", {"allow_paths": [str(tmp_path)]})
    tmp_path.chmod(0o755)  # A closed folder would be refused before its link is looked at.
    (link := tmp_path / "out").symlink_to(site.cluster.folder)
    os.lchown(link, pwd.getpwnam("nobody").pw_uid, -1)
    site.blue.ask("PUT", "services/walk", {"exec": ["sleep", "60"], "workdir": str(link)})
    eventually(
        lambda: "is a link" in json.dumps(site.blue.ask("GET", "services/walk")),
        within=PATIENCE,
        what="the worker refuses it",
    )
