"""The file that `zlayerd new` writes is valid, and starts the project as its author would."""

import os
import sys
from pathlib import Path

import pytest

from tests.unit.scaffolding.projects import FASTAPI, FLASK, django, new
from zlayer_native.client.apply.parts import read_application_parts
from zlayer_native.errors import ConfigError
from zlayer_native.model.applications.sources import Sources

FACTORY = "import flask\ndef create_app(config=None):\n    return flask.Flask(__name__)\n"
NEEDS_ARGUMENT = FACTORY.replace("=None", "")
VIEWS = "from shop import app\n@app.get('/')\ndef home(): pass\n"
STREAMLIT = "import streamlit as st\n"
LISTEN = "--host ${REPLICA_ADDRESS} --port ${PORT_HTTP}"
BIND = "--threads 8 --bind ${REPLICA_ADDRESS}:${PORT_HTTP}"
PYPROJECT = '[project]\nname = "x"\ndependencies = ["fastapi"]'


@pytest.mark.parametrize(
    ("files", "command"),
    [
        ({"app.py": FLASK}, f"gunicorn {BIND} app:app"),
        (
            {
                "src/blog/__init__.py": FACTORY,
                "tests/app.py": FLASK,
                "env/pyvenv.cfg": "",
                "env/app.py": FLASK,
            },
            f"gunicorn --pythonpath src {BIND} blog:create_app()",
        ),
        (
            {
                "shop/__init__.py": NEEDS_ARGUMENT,
                "wsgi.py": "from shop import create_app as make\napplication = make('production')",
            },
            f"gunicorn {BIND} wsgi:application",
        ),
        (
            {
                "shop/__init__.py": NEEDS_ARGUMENT,
                "run.py": "from shop import create_app\n"
                "if __name__ == '__main__':\n    create_app('live').run()",
            },
            f"gunicorn {BIND} run:create_app('live')",
        ),
        (
            {
                "shop/__init__.py": FLASK,
                "shop/views.py": VIEWS,
                "go.py": "from shop import app, views",
            },
            f"gunicorn {BIND} go:app",
        ),
        ({"shop/__init__.py": FLASK, "shop/views.py": VIEWS}, f"gunicorn {BIND} shop.views:app"),
        ({"main.py": FASTAPI}, f"uvicorn {LISTEN} main:api"),
        ({"app/main.py": f"from . import routes\n{FASTAPI}"}, f"uvicorn {LISTEN} app.main:api"),
        (
            {"app/main.py": f"from app.routes import x\n{FASTAPI}", "app/routes.py": ""},
            f"uvicorn {LISTEN} app.main:api",
        ),
        (
            {
                "api/main.py": f"import routes\n{FASTAPI}",
                "api/routes.py": "",
                "api/__init__.py": "",
            },
            "sh -c cd api && exec uvicorn --host '${REPLICA_ADDRESS}' --port '${PORT_HTTP}'"
            " main:api",
        ),
        (django("DEBUG = True"), f"gunicorn {BIND} conf.wsgi:application"),
        (
            django(
                "DEBUG = True",
                **{"conf/asgi.py": "", "requirements.txt": "Django\nuvicorn[standard]"},
            ),
            f"uvicorn {LISTEN} conf.asgi:application",
        ),
        (
            {"Home.py": f"{STREAMLIT}import parts", "parts.py": STREAMLIT, "pages/a.py": STREAMLIT},
            "streamlit run Home.py",
        ),
        ({"demo.py": "import gradio as gr\ngr.Blocks().launch()"}, "python demo.py"),
        (
            {"Procfile": "# ours\r\nweb: waitress-serve --port=$PORT app:app\r\n", "app.py": FLASK},
            "waitress-serve --port=${PORT_HTTP} app:app",
        ),
        ({"Procfile": "web: ./serve --bind 0.0.0.0:8000"}, "./serve --bind 0.0.0.0:${PORT_HTTP}"),
        ({"Procfile": "web: ./migrate && ./serve $PORT"}, "sh -c ./migrate && ./serve $PORT"),
        ({"Procfile": "web: python app.py", "app.py": FLASK}, f"gunicorn {BIND} app:app"),
        ({"serve.py": "import os\nos.environ['PORT']"}, "python3 serve.py"),
    ],
)
def test_a_web_project_gets_its_server_a_free_port_and_an_http_probe(
    tmp_path: Path, files: dict[str, str], command: str
) -> None:
    written = new(tmp_path, files)
    assert written.command == command
    assert written.main["ports"] == {"http": "auto"}
    health = written.main["health"]
    assert health.get("allow_4xx") or health["http"] == "/_stcore/script-health-check"
    assert written.file.steps == []


@pytest.mark.parametrize(
    ("files", "reason"),
    [
        ({"a.py": "", "b.py": ""}, "can't tell how"),
        ({"app.py": f"{FLASK}def oops(:"}, "app.py:3: "),
        ({"main.py": "\ndef oops(:"}, "main.py:2: "),
        ({"shop/__init__.py": NEEDS_ARGUMENT, "run.py": ""}, "no module has it as a variable"),
        ({"one/app.py": FLASK, "two/main.py": FLASK}, "two/main.py, one/app.py"),
        ({"a.py": STREAMLIT, "b.py": STREAMLIT}, "several Streamlit apps"),
        (
            {"shop/__init__.py": FLASK, "shop/a.py": VIEWS, "shop/b.py": VIEWS},
            "adds routes, but",
        ),
        ({"main.py": "import bottle\nbottle.run()"}, "reads no port"),
        ({"Procfile": "web: ./serve"}, "does not listen on $PORT"),
    ],
)
def test_a_guess_is_a_marked_line_that_apply_points_to(
    tmp_path: Path, files: dict[str, str], reason: str
) -> None:
    written = new(tmp_path, files)
    assert reason in written.warnings
    lines = written.file.text.splitlines()
    number = next(at for at, line in enumerate(lines, 1) if "FILL IN" in line)
    with pytest.raises(ConfigError, match=f"zlayer.yaml:{number}: exec"):
        read_application_parts(Sources([str(tmp_path / "shop/zlayer.yaml")], {}, []), "")


@pytest.mark.parametrize(
    ("files", "requirements", "extra"),
    [
        ({}, ["fastapi", "uvicorn"], None),
        ({"requirements.txt": "FastAPI>=0.100  # not uvicorn"}, "requirements.txt", ["uvicorn"]),
        (
            {"requirements/prod.txt": "-r base.txt\nuvicorn", "requirements/base.txt": "fastapi"},
            "requirements/prod.txt",
            None,
        ),
        (
            {"api/requirements.txt": "fastapi", "requirements.txt": "x"},
            "api/requirements.txt",
            ["uvicorn"],
        ),
        (
            {"pyproject.toml": PYPROJECT, "uv.lock": "", "requirements.txt": "x"},
            "pyproject.toml",
            ["uvicorn"],
        ),
        (
            {"pyproject.toml": "[tool.poetry.dependencies]\nfastapi = '*'", "poetry.lock": ""},
            "pyproject.toml",
            ["uvicorn"],
        ),
        ({"Pipfile": "[packages]\nfastapi = '*'", "Pipfile.lock": "{}"}, "Pipfile", ["uvicorn"]),
        (
            {
                "pyproject.toml": "[project]\nname = 'x'",
                "uv.lock": "",
                "requirements.txt": "fastapi",
            },
            "requirements.txt",
            ["uvicorn"],
        ),
    ],
)
def test_the_projects_own_file_stays_the_source_of_its_packages(
    tmp_path: Path, files: dict[str, str], requirements: object, extra: list[str] | None
) -> None:
    main = new(tmp_path, {"api/main.py": FASTAPI, **files}).main
    assert (main["requirements"], main.get("extra_requirements")) == (requirements, extra)


def test_a_development_package_that_the_settings_use_is_added(tmp_path: Path) -> None:
    pyproject = "[project]\ndependencies = ['django', 'gunicorn']\n"
    pyproject += "[dependency-groups]\ndev = ['pytest', 'django-debug-toolbar>=4']"
    lock = "[[package]]\nname = 'django-debug-toolbar'\nversion = '4.1'"
    files = {"pyproject.toml": pyproject, "uv.lock": lock}
    main = new(tmp_path, django("INSTALLED_APPS = ['debug_toolbar']", **files)).main
    assert main["extra_requirements"] == ["django-debug-toolbar==4.1"]


def test_optional_packages_of_poetry_are_added_if_they_are_needed(tmp_path: Path) -> None:
    pyproject = "[tool.poetry.dependencies]\nflask = '*'\n"
    pyproject += "".join(f"{name} = {{optional = true}}\n" for name in ("gunicorn", "redis", "rq"))
    pyproject += "[tool.poetry.extras]\nall = ['gunicorn', 'redis', 'rq']"
    main = new(tmp_path, {"app.py": f"{FLASK}import redis", "pyproject.toml": pyproject}).main
    assert main["extra_requirements"] == ["gunicorn", "redis"]


@pytest.mark.parametrize(
    ("files", "is_added"),
    [
        ({"requirements.txt": "flask\ngunicorn==20.1.0"}, True),
        (
            {
                "Pipfile": "[packages]\nflask = '*'\ngunicorn = '*'",
                "Pipfile.lock": '{"default": {"gunicorn": {"version": "==20.0.4"}}}',
            },
            True,
        ),
        ({"requirements.txt": "flask\ngunicorn", "runtime.txt": "python-3.9.1"}, True),
        ({"requirements.txt": "flask\ngunicorn", ".python-version": "3.12"}, False),
        ({"requirements.txt": "flask\ngunicorn\nsetuptools", ".python-version": "3.9"}, False),
    ],
)
def test_an_older_project_gets_pkg_resources(
    tmp_path: Path, files: dict[str, str], is_added: bool
) -> None:
    main = new(tmp_path, {"app.py": FLASK, **files}).main
    assert main.get("extra_requirements", []) == ["setuptools<81"] * is_added


def test_a_syntax_error_names_the_python_that_has_found_it(tmp_path: Path) -> None:
    warnings = new(tmp_path, {"app.py": FLASK, "newer.py": "def ("}).warnings
    assert warnings.startswith("newer.py:1: ")
    assert warnings.endswith(f" in Python 3.{sys.version_info.minor}, so `new` skips the file")


@pytest.mark.parametrize(
    ("files", "version"),
    [
        ({"Dockerfile": "FROM python:3.9.18-slim"}, "3.9"),
        ({"Dockerfile": "FROM python:3.9 AS a\nfrom --platform=x python:3.10\nFROM nginx"}, "3.10"),
        ({"Dockerfile": "ARG V=3.11.4\r\nFROM python:${V}-slim\r\n"}, "3.11"),
        ({"Containerfile": "FROM example.com/uv:python3.12-bookworm"}, "3.12"),
        ({"Dockerfile": "# FROM python:3.9\nFROM python:3-slim"}, None),
        ({"compose.yaml": "services:\n  web:\n    image: 'python:${V:-3.10}'"}, "3.10"),
        ({".tool-versions": "nodejs 20.1\npython 3.11.2"}, "3.11"),
        ({"mise.toml": '[tools]\npython = "3.13"'}, "3.13"),
        ({"environment.yml": "dependencies:\n  - python=3.10"}, "3.10"),
        ({"app.yaml": "runtime: python312"}, "3.12"),
        # Workers follow these files themselves.
        ({".python-version": "3.12.1", "Dockerfile": "FROM python:3.9"}, None),
        ({".python-version": "pypy3.10"}, None),
        # No node is likely to have these.
        ({"runtime.txt": "python-3.6.8"}, ">=3.6,<3.12"),
        ({"Dockerfile": "FROM python:2.7"}, ">=3.0,<3.12"),
        ({".python-version": "shop-env", "runtime.txt": "python-3.11.9"}, "3.11"),
        ({".python-version": "shop-env"}, ">=3"),
    ],
)
def test_the_python_that_the_project_names_is_chosen(
    tmp_path: Path, files: dict[str, str], version: str | None
) -> None:
    assert new(tmp_path, {"main.py": FASTAPI, **files}).main.get("python_version") == version


@pytest.mark.parametrize(
    ("allowed", "version"),
    [(">=3.9", "3.10"), ("~=3.9", "3.10"), (">=3.11", None), ("==3.9.*", None), ("<3.10", None)],
)
def test_a_dockerfile_does_not_override_requires_python(
    tmp_path: Path, allowed: str, version: str | None
) -> None:
    files = {"main.py": FASTAPI, "Dockerfile": "FROM python:3.10"}
    files["pyproject.toml"] = f'{PYPROJECT}\nrequires-python = "{allowed}"'
    assert new(tmp_path, files).main.get("python_version") == version


@pytest.mark.parametrize("text", ["", "\n# Nothing yet.\n"])
def test_an_empty_requirements_file_gets_no_warning(tmp_path: Path, text: str) -> None:
    written = new(tmp_path, {"main.py": FASTAPI, "requirements.txt": text})
    assert (written.warnings, "fastapi" in written.main["requirements"]) == ("", True)


def test_files_that_are_not_followed_are_named(tmp_path: Path) -> None:
    files = {"main.py": FASTAPI, "pyproject.toml": PYPROJECT, "pdm.lock": "[metadata]"}
    files |= {".python-version": "# ours\n3.12", "runtime.txt": "python-3.9.1"}
    assert new(tmp_path, files).file.warnings == [
        "pdm.lock is not followed: pyproject.toml is used",
        "Python 3.9.1 of runtime.txt:1 is not followed: Python 3.12 of .python-version:2 is used",
    ]


@pytest.mark.parametrize(
    ("name", "text", "place"),
    [
        ("Procfile", "web: a\ngunicorn app\n", "Procfile:2: "),
        ("Procfile", "web: a\n\nweb: b\n", "Procfile:3: a second process web"),
        ("pyproject.toml", "\n[project\n", "pyproject.toml: .*line 2"),
        ("Pipfile", "[packages]\nflask\n", "Pipfile: .*line 2"),
        ("requirements.txt", "flask\n-r gone.txt\n", "requirements.txt:2: there is no file"),
        ("requirements.txt", "flask\n\0\n", "requirements.txt, line 2"),
        (".env", "A=1\nB='hunter2\n", r"\.env:2 "),
    ],
)
def test_an_unreadable_file_is_named_with_its_line(
    tmp_path: Path, name: str, text: str, place: str
) -> None:
    with pytest.raises(ConfigError, match=place):
        new(tmp_path, {"app.py": FLASK, name: text})


@pytest.mark.parametrize("is_job", [False, True])
def test_a_plain_script_gets_no_port_and_is_never_run(tmp_path: Path, is_job: bool) -> None:
    script = f"open({str(tmp_path / 'ran')!r}, 'w')\nif __name__ == '__main__':\n    pass\n"
    (tmp_path / "shop").mkdir()
    for name in ("pipe.py", "Procfile", ".env"):
        os.mkfifo(tmp_path / "shop" / name)
    document = new(tmp_path, {"train.py": script, "util.py": "def ("}, is_job=is_job).main
    assert document["exec"] == ["python3", "train.py"]
    assert "ports" not in document
    assert document.get("kind") == ("job" if is_job else None)
    assert not (tmp_path / "ran").exists()


@pytest.mark.parametrize(
    ("folder", "name"), [("My Shop_v2", "my-shop-v2"), ("no", "no"), ("1e3", "1e3"), ("店", "app")]
)
def test_names_of_folders_and_files_stay_text(tmp_path: Path, folder: str, name: str) -> None:
    script = "a], user: root #'\" größe.py"
    service = new(tmp_path, {script: ""}, name=folder).main
    assert (service["name"], service["exec"]) == (name, ["python3", script])
    assert "user" not in service


def test_packages_that_are_not_declared_are_named_and_not_guessed(tmp_path: Path) -> None:
    written = new(tmp_path, {"main.py": "import json, yaml, util", "util.py": ""}, is_job=True)
    assert written.warnings.startswith("the code imports yaml:")
    assert not written.main.get("requirements")
