"""From a folder to a running program with `dev`, `new` and `apply`, and no edit or variable."""

from __future__ import annotations

import re
from collections.abc import Iterator
from pathlib import Path

import httpx
import pytest

from tests.cluster.support.dev import running_dev, zlayerd
from tests.harness import eventually
from tests.patience import PATIENCE
from zlayer_native.cli.verbs import status
from zlayer_native.client.http.connection import Remote

pytestmark = [pytest.mark.cluster, pytest.mark.timeout(600), pytest.mark.usefixtures("dev")]

FLASK = """\
from flask import Flask

def create_app():
    app = Flask(__name__)
    app.add_url_rule("/hello", "hello", lambda: "first")
    return app
"""
FASTAPI = """\
from fastapi import FastAPI
from fastapi.responses import PlainTextResponse

app = FastAPI()

@app.get("/hello", response_class=PlainTextResponse)
def hello():
    return "first"
"""
DJANGO_VIEW = """
from django.http import HttpResponse
urlpatterns.append(path("hello", lambda request: HttpResponse("first")))
"""
PYPROJECT = '[project]\nname = "api"\nversion = "1"\ndependencies = ["fastapi", "uvicorn"]\n'


@pytest.fixture(scope="module")
def dev(tmp_path_factory: pytest.TempPathFactory) -> Iterator[None]:
    root = tmp_path_factory.mktemp("dev")
    with pytest.MonkeyPatch.context() as patch:
        patch.setenv("XDG_CONFIG_HOME", str(root / "config"))
        with running_dev(root / "dev.log"):
            yield


def deploy_and_change(folder: Path, code: Path) -> None:
    name = re.findall(r"service (\S+),", zlayerd("new", folder=folder).stdout)[0]
    for greeting in ("first", "second"):
        code.write_text(code.read_text().replace('"first"', f'"{greeting}"'))
        zlayerd("apply", "zlayer.yaml", "--wait", folder=folder)
        (endpoint,) = zlayerd("service", "endpoints", name).stdout.split()
        assert httpx.get(f"http://{endpoint}/hello", trust_env=False).text == greeting
    zlayerd("service", "rm", name, "--yes", "--wait")


@pytest.mark.slow
@pytest.mark.parametrize(
    ("module", "code", "packages"),
    [
        ("app.py", FLASK, {}),
        ("blog/__init__.py", FLASK, {"requirements.txt": "flask\n"}),
        ("main.py", FASTAPI, {"requirements.txt": "fastapi\n"}),
        ("app/main.py", FASTAPI, {"pyproject.toml": PYPROJECT}),
    ],
    ids=["flask-alone", "flask-package", "fastapi-without-server", "fastapi-pyproject"],
)
def test_a_web_app_is_deployed_and_updated(
    tmp_path: Path, module: str, code: str, packages: dict[str, str]
) -> None:
    (tmp_path / module).parent.mkdir(exist_ok=True)
    for name, text in {module: code, **packages}.items():
        (tmp_path / name).write_text(text)
    deploy_and_change(tmp_path, tmp_path / module)


@pytest.mark.slow
@pytest.mark.parametrize(
    "requirements", ["django\n", "django\ngunicorn\n"], ids=["alone", "gunicorn"]
)
def test_a_new_django_project_is_deployed_and_updated(tmp_path: Path, requirements: str) -> None:
    (tmp_path / "requirements.txt").write_text(requirements)
    options = ["--requirements", "requirements.txt", "--fetch", "manage.py", "--fetch", "mysite"]
    zlayerd("run", *options, "--", "django-admin", "startproject", "mysite", ".", folder=tmp_path)
    urls = tmp_path / "mysite/urls.py"
    urls.write_text(urls.read_text() + DJANGO_VIEW)
    deploy_and_change(tmp_path, urls)


@pytest.mark.parametrize("counted_max", [200, 1], ids=["in the client", "in the server"])
def test_status_counts_services_and_jobs(
    counted_max: int, monkeypatch: pytest.MonkeyPatch, capsys: pytest.CaptureFixture[str]
) -> None:
    monkeypatch.setattr(status, "_COUNTED_MAX", counted_max)
    zlayerd("run", "--name", "counted", "--", "false", code=1)

    def shows_both() -> bool:
        status.status(Remote())
        facts = dict(line.split(None, 1) for line in capsys.readouterr().out.splitlines())
        return facts["services"] == "1: 1 ok" and "1 failed" in facts["jobs"]

    eventually(shows_both, within=PATIENCE, what="the demo and the failed job are counted")
    zlayerd("job", "rm", "counted", "--yes", "--wait")


def test_only_the_failed_tasks_of_a_sweep_run_again_with_the_corrected_code(tmp_path: Path) -> None:
    (tmp_path / "options.txt").write_text("1 'a b'\n2 $(false);*\n3 c\n")
    script = tmp_path / "try.sh"
    script.write_text('[ "$1" != 2 ] && echo "old $# $2"\n')
    sweep = ["--each", "options.txt", "--split", "--artifact", ".", "--", "sh", "try.sh"]
    failed = zlayerd("run", "--name", "sweep", *sweep, folder=tmp_path, code=1)
    assert sorted(failed.stdout.splitlines()) == ["old 2 a b", "old 2 c"]
    assert "repeat this command with --only failed before `--`" in failed.stderr
    assert "a retry runs the same code" in zlayerd("job", "retry", "sweep", "--wait", code=3).stderr
    script.write_text('echo "new $# $2"\n')
    refused = zlayerd("run", "--name", "sweep", *sweep, folder=tmp_path, code=2)
    assert "add --only failed before `--`" in refused.stderr
    repeated = zlayerd("run", "--name", "sweep", "--only", "failed", *sweep, folder=tmp_path)
    assert repeated.stdout == "new 2 $(false);*\n"
    assert "started again" not in repeated.stderr
    assert repeated.stderr.endswith("sweep: 3 of 3 tasks have now succeeded\n")
    again = zlayerd("run", "--name", "sweep", "--only", "0", *sweep, folder=tmp_path)
    assert again.stdout == "new 2 a b\n"
    unknown = zlayerd("run", "--name", "other", "--only", "failed", *sweep, folder=tmp_path, code=2)
    assert "there is no run other" in unknown.stderr
