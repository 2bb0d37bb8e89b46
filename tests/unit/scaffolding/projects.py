"""Small projects, and the documents that `zlayerd new` writes for them."""

from pathlib import Path
from typing import Any, NamedTuple

import yaml

from zlayer_native.client.apply.parts import read_application_parts
from zlayer_native.model.applications.sources import Sources
from zlayer_native.scaffolding.first_file import FirstFile, first_file

FLASK = "from flask import Flask\napp = Flask(__name__)\n"
FASTAPI = "from fastapi import FastAPI\napi: FastAPI = FastAPI()\n"
SQLITE = "DATABASES = {'default': {'ENGINE': 'django.db.backends.sqlite3', 'NAME': 'db'}}\n"


def django(settings: str = "", **files: str) -> dict[str, str]:
    entry = "import django, os\nos.environ.setdefault('DJANGO_SETTINGS_MODULE', 'conf.settings')\n"
    return {
        **{"manage.py": entry, "conf/__init__.py": "", "conf/wsgi.py": entry},
        **{"conf/settings.py": f"import os\n{settings}", "requirements.txt": "django\n", **files},
    }


def write(folder: Path, files: dict[str, str]) -> Path:
    for name, text in files.items():
        (folder / name).parent.mkdir(parents=True, exist_ok=True)
        (folder / name).write_text(text)
    return folder


class Written(NamedTuple):
    file: FirstFile
    main: dict[str, Any]
    others: list[dict[str, Any]]

    @property
    def command(self) -> str:
        return " ".join(self.main["exec"])

    @property
    def warnings(self) -> str:
        return "\n".join(self.file.warnings)


def new(
    parent: Path, files: dict[str, str], *, name: str = "shop", is_job: bool = False
) -> Written:
    """Return what is written for a project, once `apply` has read it without a warning."""
    folder = write(parent / name, files)
    file = first_file(folder, is_job=is_job)
    (folder / "zlayer.yaml").write_text(file.text)
    if file.subject is not None:
        parts = read_application_parts(Sources([str(folder / "zlayer.yaml")], {}, []), "")
        assert [warning for part in parts for warning in part.warnings] == []
    main, *others = yaml.safe_load_all(file.text)
    return Written(file, main, others)
