"""User text that looks like a qualified name is returned unchanged through every interface."""

import json
import random
import shlex
from collections.abc import Iterator
from types import SimpleNamespace
from typing import Any

import pytest
from websockets.sync.client import connect

from tests.cluster.projects.team import team
from tests.harness import eventually
from tests.patience import LONG_PATIENCE, PATIENCE
from zlayer_native import blocking

pytestmark = [pytest.mark.cluster, pytest.mark.timeout(600)]

SEEDS = (1, 2, 3)


class Texts:
    """Makes texts, each different from all others, and remembers where they were written."""

    def __init__(self, seed: int) -> None:
        self._random = random.Random(seed)
        self.written: dict[str, str] = {}

    def __call__(self, field: str, *, is_word: bool = False) -> str:
        """A text for a field; one that `is_word` may be a part of a path or of a file's name."""
        choose, mark = self._random.choice, f"{self._random.getrandbits(32):08x}"
        parts = [f"red..{choose(['web', 'main', 'job.0', 'db.0.data', '7'])}{mark}"]
        if not is_word:
            forms = ["red..web", "red/web", "blue..web", "default..web", "red..", "red...x"]
            forms += ["red..red..web", "(red..job)", "secret red..word", "project red", "..web"]
            parts += self._random.sample(forms, 3)
            self._random.shuffle(parts)
        self.written[field] = choose([" ", ", ", "=", ":"]).join(parts)
        return self.written[field]

    def of(self, *fields: str) -> dict[str, str]:
        """Those that were written to these fields, or below them."""
        found = {field: text for field, text in self.written.items() if field.startswith(fields)}
        assert all(any(one.startswith(field) for one in found) for field in fields), fields
        return found


def strings(value: Any) -> Iterator[str]:
    """All keys and texts in a document."""
    if isinstance(value, dict):
        value = [*value, *value.values()]
    if isinstance(value, list):
        for one in value:
            yield from strings(one)
    elif isinstance(value, str):
        yield value


def assert_has(answer: object, wanted: dict[str, str], way: str) -> None:
    whole = answer if isinstance(answer, str) else "\n".join(strings(answer))
    lost = {field: text for field, text in wanted.items() if text not in whole}
    assert not lost, (way, whole)


def shared_keys(text: Texts, kind: str) -> dict[str, Any]:
    """The free text that both a service and a job have."""
    return {
        "env": {"NOTE": text(f"{kind}.spec.env")},
        "files": {"note": {"text": text(f"{kind}.spec.files")}},
        "env_from_secret": {"HIDDEN": "word"},
    }


def declare(red, text: Texts) -> None:
    """Writes to every field of the project `red` that takes free text."""

    def put(kind: str, name: str, body: dict[str, Any]) -> None:
        note = {"message": text(f"{name}.message"), "commit": "0123abc"}
        answer = red.http.put(f"/api/v1/{kind}/{name}", params=note, json=body)
        assert answer.is_success, answer.text

    red.api.secrets.put("word", text("secret"))
    red.api.values.put(f"red/{text('value.key', is_word=True)}", text("value.content").encode())
    script = 'echo "$1"; echo "$HIDDEN"; cat "$REPLICA_FILES/note"; echo; echo "$NOTE"'
    web = {
        "exec": ["sh", "-c", f"{script}; exec sleep 3600", "sh", text("web.spec.exec")],
        "health": {"exec": ["true", text("web.spec.health")], "every": "1s"},
        "ports": {"http": "auto"},
        "route": {"host": "red.example", "path": f"/{text('web.spec.route', is_word=True)}"},
        "update": {"healthy_for": "0s"},
        "stop": {"unready_first": "0s"},
    }
    put("services", "web", web | shared_keys(text, "web"))
    folder = f"/tmp/{text('idle.spec.folder', is_word=True)}"
    idle = {
        "exec": ["true"],
        "replicas": 0,
        "build": [text("idle.spec.build")],
        "requirements": [f"a @ https://example.org/{text('idle.spec.requirements', is_word=True)}"],
        "artifact": {
            "url": f"https://example.org/{text('idle.spec.artifact', is_word=True)}.tar",
            "sha256": "0" * 64,
        },
        "volumes": {"data": {"host": folder}},
        "ports": {"http": "auto"},
        "health": {
            "http": f"/{text('idle.spec.health.path', is_word=True)}",
            "headers": {"X-Note": text("idle.spec.health.header")},
        },
    }
    put("services", "idle", idle)
    output = text("job.spec.outputs", is_word=True)
    job = {
        "exec": ["sh", "-c", f'{script}; touch "$2"', "sh", text("job.spec.exec"), output],
        "outputs": [output],
    }
    put("jobs", "job", job | shared_keys(text, "job"))
    # What a worker says of a program quotes its name.
    put("jobs", "lost", {"exec": [text("lost.program", is_word=True)], "retries": 0})


@pytest.fixture(scope="module")
def people():
    with team() as (_, admin):
        admin.ask("POST", "projects", {"name": "red", "allow_paths": ["/tmp"]})
        admin.ask("POST", "projects", {"name": "blue"})
        yield admin, admin.invite("ada", "red")


@pytest.fixture(scope="module", params=SEEDS)
def site(request, people):
    (admin, red), text = people, Texts(request.param)
    declare(red, text)
    red.api.services.wait("web", LONG_PATIENCE)
    red.api.jobs.wait("job", LONG_PATIENCE)
    red.api.jobs.wait("lost", LONG_PATIENCE, check=False)
    return SimpleNamespace(admin=admin, red=red, text=text, seed=request.param)


#: What each route gives back.
ROUTES = {
    "services/web": ("web.",),
    "services/idle": ("idle.",),
    "dashboard/services/web": ("web.message",),
    "jobs/job": ("job.",),
    "jobs/lost": ("lost.",),
    "jobs": ("job.message", "lost."),
    "jobs?sort=name": ("job.message", "lost."),
    "dashboard/jobs": ("job.message", "lost."),
    "cluster/events?limit=1000": ("lost.program",),
    "dashboard/events": ("lost.program",),
    "discovery/traefik": ("web.spec.route",),
    "services/web/logs": ("web.spec.exec", "web.spec.env", "web.spec.files", "secret"),
    "jobs/job/logs": ("job.spec.exec", "job.spec.env", "job.spec.files", "secret"),
    "values?prefix=red/": ("value.key",),
}


def with_parameter(path: str, parameter: str) -> str:
    return f"{path}{'&' if '?' in path else '?'}{parameter}"


def assert_soon_has(who, path: str, wanted: dict[str, str]) -> None:
    """Searches are a moment behind, and so is output."""

    def has_all() -> bool:
        whole = "\n".join(strings(who.ask("GET", path)))
        return all(text in whole for text in wanted.values())

    eventually(has_all, within=PATIENCE, what=lambda: f"{path}: {wanted} {who.ask('GET', path)}")


def test_text_is_unchanged_over_http(site):
    version = site.red.ask("GET", "services/web")["version"]
    routes = ROUTES | {f"services/web/versions/{version}": ("web.spec",)}
    for path, fields in routes.items():
        assert_soon_has(site.red, path, site.text.of(*fields))
        assert_soon_has(site.admin, with_parameter(path, "project=red"), site.text.of(*fields))
    for path in ("jobs?all_projects=true", "cluster/events?limit=1000"):
        assert_soon_has(site.admin, path, site.text.of("lost.program"))


def test_text_is_unchanged_over_websockets(site):
    for path in ("services/web/logs", "jobs/job/logs", "cluster/events"):
        url, seen = f"ws{site.red.url[4:]}/api/v1/{path}", ""
        wanted = site.text.of(*ROUTES.get(path, ("lost.program",))).values()
        with connect(url, additional_headers=site.red.headers, proxy=None) as socket:
            while not all(text in seen for text in wanted):
                seen += "\n".join(strings(json.loads(socket.recv(PATIENCE))))


def test_text_is_unchanged_in_python(site):
    with blocking.connect(site.admin.url, token=site.admin.secret, project="red") as chosen:
        for api in (site.red.api, chosen):
            for name in ("web", "idle"):
                found = api.services.get(name)
                declared = found.declared.model_dump(mode="json")
                answer = [declared, [one.message for one in found.versions]]
                assert_has(answer, site.text.of(f"{name}."), name)
            assert_has(api.jobs.get("job").job.model_dump(), site.text.of("job.spec.env"), "job")
            causes = [one.text for one in api.jobs.get("lost").failures]
            assert_has(causes, site.text.of("lost.program"), "failures")
            assert_has([one.detail for one in api.events()], site.text.of("lost.program"), "events")
            lines = [line.text for line in api.jobs.logs("job")]
            assert_has(lines, site.text.of(*ROUTES["jobs/job/logs"]), "logs")
            stored = api.values.get(f"red/{site.text.written['value.key']}")
            assert stored.value.decode() == site.text.written["value.content"]
    said = site.text("exec")
    assert site.red.api.exec("web", ["echo", said]).stdout.decode() == f"{said}\n"


def test_text_is_unchanged_on_the_command_line(site):
    verbs = {
        "service inspect {}web": ("web.",),
        "service inspect {}idle -o json": ("idle.",),
        "job ps {}job -o json": ("job.",),
        "job ps {}lost": ("lost.program",),
        "job logs {}job": ROUTES["jobs/job/logs"],
    }
    # Each seed takes one way to name the project.
    who, prefix, options = [
        (site.red, "", ""),
        (site.admin, "red/", ""),
        (site.admin, "", " --project red"),
    ][site.seed % 3]
    for verb, fields in verbs.items():
        code, printed = who.cli(*shlex.split(verb.format(prefix) + options))
        assert code == 0, printed
        assert_has(printed, site.text.of(*fields), verb)


def test_an_error_quotes_what_was_written(site):
    wrong = site.text("wrong", is_word=True)
    for body in ({"exec": ["true"], wrong: 1}, {"exec": ["true"], "workdir": f"/{wrong}"}):
        answer = site.red.http.put("/api/v1/services/bad", json=body)
        assert (answer.status_code, wrong in answer.json()["detail"]) == (400, True), answer.text


def test_an_operators_drain_reason_reaches_a_project_unchanged(site):
    (node,) = (one for one in site.admin.api.nodes() if one.name == "worker-1")
    reason, path = site.text("reason"), f"cluster/nodes/{node.id}"
    site.admin.ask("PUT", f"{path}/drain", {"draining": True, "reason": reason})
    try:
        for seen in (path, "cluster/events?class=audit&limit=1000"):
            assert_soon_has(site.red, seen, site.text.of("reason"))
    finally:
        site.admin.ask("PUT", f"{path}/drain", {"draining": False})
