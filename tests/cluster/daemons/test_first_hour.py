"""From a folder to a running program with `dev`, `new` and `apply`, and no edit or variable."""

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
#: For each framework: a module, its code, and a line that makes the main page fail.
PAGES = {
    "django": (
        "mysite/urls.py",
        "from django.http import HttpResponse\nN = 1\n# fault\n"
        "urlpatterns.append(path('', lambda request: HttpResponse(1 / N)))\n",
        "N = 0",
    ),
    "flask": (
        "app.py",
        "import flask\napp = flask.Flask(__name__)\nN = 1\n# fault\n"
        "app.get('/')(lambda: str(1 / N))\n",
        "N = 0",
    ),
    "fastapi": (
        "main.py",
        "import fastapi\napp = fastapi.FastAPI()\nN = 1\n# fault\napp.get('/')(lambda: 1 / N)\n",
        "N = 0",
    ),
    "streamlit": ("page.py", "import streamlit\nN = 1\n# fault\nstreamlit.write(1 / N)\n", "N = 0"),
    "gradio": (
        "app.py",
        "import gradio\nINPUT = 'text'\n# fault\n"
        "gradio.Interface(str, INPUT, 'text', analytics_enabled=False).launch()\n",
        "INPUT = 'no such component'",
    ),
}
COUNTER = """\
import os, sqlite3, flask
app = flask.Flask(__name__)

@app.post("/")
def count():
    with sqlite3.connect(os.environ.get("DATABASE", "visits.db")) as database:
        database.execute("create table if not exists visits (at)")
        return str(database.execute("insert into visits values (0)").lastrowid)
"""
#: As release 0.5.0 wrote it.
OLD_FILE = """\
# Start with `zlayerd apply zlayer.yaml --wait`. All keys: `zlayerd explain service`.
name: old
artifact: .                     # the folder that the workers get, without what git ignores
requirements: requirements.txt  # each worker installs these packages
# Starts main.py.
exec: [python3, main.py]
ports: {http: auto}             # a free port, in $PORT_HTTP
# env: {GREETING: hello}        # environment variables; those of your shell are not passed on
health: {tcp: true}             # or request a page, as in {http: /health}
replicas: 1                     # how many copies to run
update: {healthy_for: 3s}       # a new version that fails sooner is rolled back
"""
ANSWERS_404 = """\
import os, http.server as http
class Page(http.BaseHTTPRequestHandler):
    def do_GET(self):
        self.send_error(404)
http.HTTPServer(("127.0.0.1", int(os.environ["PORT"])), Page).serve_forever()
"""


@pytest.fixture(scope="module")
def dev(tmp_path_factory: pytest.TempPathFactory) -> Iterator[None]:
    root = tmp_path_factory.mktemp("dev")
    with pytest.MonkeyPatch.context() as patch:
        patch.setenv("XDG_CONFIG_HOME", str(root / "config"))
        with running_dev(root / "dev.log"):
            yield


def apply(folder: Path) -> str:
    """Apply the folder's file, and return the URL that the output ends with."""
    return zlayerd("apply", "--wait", folder=folder).stderr.split()[-1]


def start_django_project(folder: Path, requirements: str) -> None:
    (folder / "requirements.txt").write_text(requirements)
    options = ["--requirements", "requirements.txt", "--fetch", "manage.py", "--fetch", "mysite"]
    zlayerd("run", *options, "--", "django-admin", "startproject", "mysite", ".", folder=folder)


def deploy_and_change(folder: Path, code: Path) -> None:
    name = re.findall(r"service (\S+),", zlayerd("new", folder=folder).stdout)[0]
    for greeting in ("first", "second"):
        code.write_text(code.read_text().replace('"first"', f'"{greeting}"'))
        assert httpx.get(f"{apply(folder)}hello", trust_env=False).text == greeting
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
    start_django_project(tmp_path, requirements)
    urls = tmp_path / "mysite/urls.py"
    urls.write_text(urls.read_text() + DJANGO_VIEW)
    deploy_and_change(tmp_path, urls)


@pytest.mark.slow
@pytest.mark.timeout(1800)
@pytest.mark.parametrize("framework", PAGES)
def test_a_broken_version_never_replaces_a_working_one(tmp_path: Path, framework: str) -> None:
    module, page, failing_page = PAGES[framework]
    if framework == "django":
        start_django_project(tmp_path, "django\n")
        page = (tmp_path / module).read_text() + page
    (tmp_path / module).write_text(page)
    name = re.findall(r"service (\S+),", zlayerd("new", folder=tmp_path).stdout)[0]
    url = apply(tmp_path)
    for fault in ("def oops(:", "import missing_module", failing_page):
        (tmp_path / module).write_text(page.replace("# fault", fault))
        zlayerd("apply", "--wait", folder=tmp_path, code=3)
        # The same port, and so the same replica.
        assert httpx.get(url, trust_env=False, timeout=PATIENCE).status_code == 200
    zlayerd("service", "rm", name, "--yes", "--wait")


@pytest.mark.slow
def test_sqlite_rows_outlive_updates_and_a_broken_version(tmp_path: Path) -> None:
    (tmp_path / "app.py").write_text(COUNTER)
    name = re.findall(r"service (\S+),", zlayerd("new", folder=tmp_path).stdout)[0]
    assert httpx.post(apply(tmp_path), trust_env=False).text == "1"
    (tmp_path / "app.py").write_text(f"{COUNTER}# edited\n")
    assert httpx.post(url := apply(tmp_path), trust_env=False).text == "2"
    (tmp_path / "app.py").write_text(f"{COUNTER}import missing_module\n")
    zlayerd("apply", "--wait", folder=tmp_path, code=3)
    assert httpx.post(url, trust_env=False).text == "3"
    zlayerd("service", "rm", name, "--yes", "--wait")


@pytest.mark.slow
def test_pipenv_reads_a_pipfile_and_its_lock(tmp_path: Path) -> None:
    run = ["run", "--artifact", ".", "--requirements", "Pipfile", "--", "python", "-c"]
    run.append("import six; print(six.__version__)")
    (tmp_path / "Pipfile").write_text('[packages]\nsix = "==1.15.0"\n')
    assert zlayerd(*run, folder=tmp_path).stdout == "1.15.0\n"
    (tmp_path / "Pipfile").write_text('[packages]\nsix = "<1.17"\n')
    (tmp_path / "tools.txt").write_text("pipenv\n")
    lock = ["--requirements", "tools.txt", "--fetch", "Pipfile.lock", "--", "pipenv", "lock"]
    lock.append("--backend=pip")  # The default backend ignores pip's settings, such as its CAs.
    zlayerd("run", "--artifact", ".", *lock, folder=tmp_path)
    assert zlayerd(*run, folder=tmp_path).stdout == "1.16.0\n"
    job = (
        "name: beside\nkind: job\nartifact: .\nrequirements: Pipfile\nextra_requirements: [idna]\n"
    )
    (tmp_path / "zlayer.yaml").write_text(f"{job}exec: [python, -c, 'import idna, six']")
    apply(tmp_path)
    zlayerd("job", "rm", "beside", "--yes", "--wait")
    (tmp_path / "Pipfile").write_text('[packages]\nsix = "*"\n')
    assert "Pipfile.lock is out of date" in zlayerd(*run, folder=tmp_path, code=127).stderr


def test_a_script_that_answers_with_errors_does_not_replace_one_without_a_main_page(
    tmp_path: Path,
) -> None:
    (tmp_path / "main.py").write_text(ANSWERS_404)
    name = re.findall(r"service (\S+),", zlayerd("new", folder=tmp_path).stdout)[0]
    url = apply(tmp_path)
    file = tmp_path / "zlayer.yaml"
    file.write_text(file.read_text().replace("healthy_within: 30s", "healthy_within: 15s"))
    (tmp_path / "main.py").write_text(ANSWERS_404.replace("404", "500"))
    assert "fails with status 500" in zlayerd("apply", "--wait", folder=tmp_path, code=3).stderr
    assert httpx.get(url, trust_env=False).status_code == 404
    zlayerd("service", "rm", name, "--yes", "--wait")


def test_a_missing_python_fails_until_the_key_chooses_another(tmp_path: Path) -> None:
    files = {"zlayer.yaml": OLD_FILE, "requirements.txt": "", "runtime.txt": "python-3.99.1"}
    for name, text in {**files, "main.py": ANSWERS_404.replace("PORT", "PORT_HTTP")}.items():
        (tmp_path / name).write_text(text)
    failed = zlayerd("apply", "zlayer.yaml", "--wait", folder=tmp_path, code=3).stderr
    assert "runtime.txt asks for Python 3.99.1, and this node has" in failed
    (tmp_path / "zlayer.yaml").write_text(f"{OLD_FILE}python_version: '>=3'\n")
    told = zlayerd("apply", "zlayer.yaml", "--wait", folder=tmp_path).stderr
    assert httpx.get(told.split()[-1], trust_env=False).status_code == 404
    zlayerd("service", "rm", "old", "--yes", "--wait")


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
