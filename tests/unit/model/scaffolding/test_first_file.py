"""The file that `zlayerd new` writes is valid, and starts the project as its author would."""

from __future__ import annotations

import os
from pathlib import Path
from typing import Any

import pytest
import yaml

from zlayer_native.client.apply.parts import read_application_parts
from zlayer_native.errors import ConfigError
from zlayer_native.model.applications.sources import Sources
from zlayer_native.model.scaffolding.first_file import first_file

FLASK = "from flask import Flask\napp = Flask(__name__)\n"
FACTORY = "import flask\ndef create_app(config=None):\n    return flask.Flask(__name__)\n"
FASTAPI = "from fastapi import FastAPI\napi: FastAPI = FastAPI()\n"
DJANGO = {"manage.py": "import django", "shop/__init__.py": "", "shop/wsgi.py": ""}
LISTEN = "--host ${REPLICA_ADDRESS} --port ${PORT_HTTP}"
BIND = "${REPLICA_ADDRESS}:${PORT_HTTP}"


def write(folder: Path, files: dict[str, str]) -> Path:
    for name, text in files.items():
        (folder / name).parent.mkdir(parents=True, exist_ok=True)
        (folder / name).write_text(text)
    return folder


def declared(folder: Path, files: dict[str, str], *, is_job: bool = False) -> dict[str, Any]:
    """Return the generated document, once `apply` has accepted it without a warning."""
    text = first_file(write(folder, files), is_job=is_job).text
    (folder / "zlayer.yaml").write_text(text)
    (part,) = read_application_parts(Sources([str(folder / "zlayer.yaml")], {}, []), "")
    assert part.warnings == []
    return dict(yaml.safe_load(text))


@pytest.mark.parametrize(
    ("files", "command", "requirements"),
    [
        ({"app.py": FLASK}, f"gunicorn --bind {BIND} app:app", ["flask", "gunicorn"]),
        (
            {"app.py": FLASK, "requirements.txt": "Flask==3.0  # not gunicorn\n"},
            f"flask --app app:app run {LISTEN}",
            "requirements.txt",
        ),
        (
            {
                "src/blog/__init__.py": FACTORY,
                "tests/app.py": FLASK,
                "env/pyvenv.cfg": "",
                "env/app.py": FLASK,
                "requirements.txt": "-r base.txt\n",
                "base.txt": "flask\ngunicorn>=22\n-r base.txt\n",
            },
            f"gunicorn --pythonpath src --bind {BIND} blog:create_app()",
            "requirements.txt",
        ),
        (
            {"main.py": FASTAPI, "requirements.txt": "fastapi>=0.100\n"},
            f"uvicorn {LISTEN} main:api",
            ["fastapi>=0.100", "uvicorn"],
        ),
        (
            {
                "app/main.py": f"from . import routes\n{FASTAPI}",
                "pyproject.toml": '[project]\nname = "x"\ndependencies = ["fastapi[standard]"]',
            },
            f"uvicorn {LISTEN} app.main:api",
            "pyproject.toml",
        ),
        (
            {"backend/main.py": FASTAPI},
            f"uvicorn --app-dir backend {LISTEN} main:api",
            ["fastapi", "uvicorn"],
        ),
        (DJANGO, f"python manage.py runserver --noreload {BIND}", ["django"]),
        (
            {**DJANGO, "requirements.txt": "django\ngunicorn\n"},
            f"gunicorn --bind {BIND} shop.wsgi:application",
            "requirements.txt",
        ),
        (
            {"Procfile": "web: waitress-serve --port=$PORT app:app\r\n", "app.py": FLASK},
            "waitress-serve --port=${PORT_HTTP} app:app",
            [],
        ),
        ({"Procfile": "web: ./migrate && ./serve $PORT"}, "sh -c ./migrate && ./serve $PORT", None),
        ({"serve.py": "import os\nos.environ['PORT']", "setup.py": ""}, "python3 serve.py", None),
    ],
)
def test_a_web_project_gets_its_server_and_a_port(
    tmp_path: Path, files: dict[str, str], command: str, requirements: object
) -> None:
    service = declared(tmp_path, files)
    assert " ".join(service["exec"]) == command
    assert service.get("requirements") == requirements
    assert service["ports"] == {"http": "auto"}


def test_a_port_that_the_procfile_fixes_is_declared(tmp_path: Path) -> None:
    service = declared(tmp_path, {"Procfile": "web: ./serve --bind 0.0.0.0:8000"})
    assert service["ports"] == {"http": 8000}


@pytest.mark.parametrize("is_job", [False, True])
def test_a_plain_script_gets_no_port_and_is_never_run(tmp_path: Path, is_job: bool) -> None:
    script = f"open({str(tmp_path / 'ran')!r}, 'w')\nif __name__ == '__main__':\n    pass\n"
    os.mkfifo(tmp_path / "pipe.py")
    document = declared(tmp_path, {"train.py": script, "util.py": "def ("}, is_job=is_job)
    assert document["exec"] == ["python3", "train.py"]
    assert "ports" not in document
    assert document.get("kind") == ("job" if is_job else None)
    assert not (tmp_path / "ran").exists()


@pytest.mark.parametrize(
    ("folder", "name"), [("My Shop_v2", "my-shop-v2"), ("no", "no"), ("1e3", "1e3"), ("店", "app")]
)
def test_names_of_folders_and_files_stay_text(tmp_path: Path, folder: str, name: str) -> None:
    script = "a], user: root #'\" größe.py"
    service = declared(tmp_path / folder, {script: ""})
    assert (service["name"], service["exec"]) == (name, ["python3", script])
    assert "user" not in service


def test_packages_that_are_not_declared_are_named_and_not_guessed(tmp_path: Path) -> None:
    files = {"main.py": "import json, yaml, util", "util.py": ""}
    (warning,) = first_file(write(tmp_path, files), is_job=True).warnings
    assert warning.startswith("the code imports yaml:")
    assert declared(tmp_path, files)["requirements"] == []


def test_an_unknown_project_gets_a_marked_line_that_apply_points_to(tmp_path: Path) -> None:
    file = first_file(write(tmp_path, {"a.py": "", "b.py": ""}), is_job=False)
    assert file.subject is None
    number = next(at for at, line in enumerate(file.text.splitlines(), 1) if "FILL IN" in line)
    with pytest.raises(ConfigError, match=f"zlayer.yaml:{number}: exec"):
        declared(tmp_path, {})
