"""`zlayerd new` keeps a project's databases and uploads where its unedited code looks for them."""

from pathlib import Path, PurePosixPath

import pytest

from tests.unit.scaffolding.projects import FASTAPI, FLASK, SQLITE, django, new
from zlayer_native.client.apply.parts import read_application_parts
from zlayer_native.model.applications.sources import Sources
from zlayer_native.model.jobs.spec import job_to_spec
from zlayer_native.model.packing.selection import select
from zlayer_native.model.services.spec import to_spec
from zlayer_native.scaffolding.first_file import exclude_from_upload

BASE_DIR = "BASE_DIR = Path(__file__).resolve().parent.parent\n"
ALCHEMY = f"import flask_sqlalchemy\n{FLASK}"
URI = "app.config['SQLALCHEMY_DATABASE_URI'] = "
UPLOAD = "class Post(Model):\n    image = ImageField(upload_to='posts/%Y/')\n"


def in_folder(folder: str, files: dict[str, str]) -> dict[str, str]:
    return {f"{folder}/{name}": text for name, text in files.items()}


@pytest.mark.parametrize(
    ("files", "kept"),
    [
        (django(BASE_DIR + SQLITE.replace("'db'", "BASE_DIR / 'db.sqlite3'")), ["db.sqlite3"]),
        (in_folder("src", django(SQLITE)), ["src/db"]),
        (
            django(f"{BASE_DIR}X = dj_database_url.config(default=f'sqlite:///{{BASE_DIR}}/a.db')"),
            ["a.db"],
        ),
        (django(f"{BASE_DIR}MEDIA_ROOT = os.path.join(BASE_DIR, 'media')"), ["media/"]),
        (django("", **{"blog/models.py": UPLOAD}), ["posts/"]),
        (django("INSTALLED_APPS = ['storages']", **{"blog/models.py": UPLOAD}), None),
        ({"app.py": f"{ALCHEMY}NAME = 'a.db'\n{URI}f'sqlite:///{{NAME}}'"}, ["instance/a.db"]),
        (
            {
                "site/__init__.py": f"{ALCHEMY}{URI}'sqlite:///a.db'",
                "requirements.txt": "flask\nFlask-SQLAlchemy==2.5.1",
            },
            ["site/a.db"],
        ),
        (
            {
                "app.py": f"{ALCHEMY}here = os.path.abspath(os.path.dirname(__file__))\n"
                f"{URI}os.getenv('URI') or 'sqlite:///' + os.path.join(here, 'a.db')\n"
                "app.config['SQLALCHEMY_BINDS'] = {'logs': 'sqlite:///%s/b.db' % here}"
            },
            ["a.db", "b.db"],
        ),
        (
            {
                "app.py": f"{FLASK}app.config.from_mapping(DATABASE=join(app.instance_path, 'a'))\n"
                "def db():\n    return sqlite3.connect(current_app.config['DATABASE'])"
            },
            ["instance/a"],
        ),
        ({"app.py": f"{FLASK}app.config['UPLOAD_FOLDER'] = 'static/uploads'"}, ["static/uploads/"]),
        (
            {
                "app.py": f"{FLASK}def store(picture, name):\n"
                "    path = os.path.join(current_app.root_path, 'static/faces', name)\n"
                "    picture.save(path)\n    open('notes.json', 'w')\n    open('app.log', 'a')\n"
                "    open('words.txt')\n    open(name, 'w')"
            },
            ["notes.json", "static/faces/"],
        ),
        (
            {
                "main.py": f"{FASTAPI}api.mount('/s', StaticFiles(directory='static'))\n"
                "def store(file):\n    open(f'static/files/{file.filename}', 'wb')"
            },
            ["static/"],
        ),
        (
            {
                "main.py": f"{FASTAPI}class S(BaseSettings):\n    db: str = 'sqlite+aiosqlite:///./a'"
            },
            ["a"],
        ),
        ({"app.py": f"{FLASK}URI = os.getenv('URI')", ".env": "URI=sqlite:///my.db"}, ["my.db"]),
        ({"bot.py": "sqlite3.connect(os.getenv('DB', 'bot.db'))", ".env": "DB=data"}, ["data"]),
        ({"bot.py": "def db(user):\n    sqlite3.connect(f'users/{user}.db')"}, ["users/"]),
        (
            {"bot.py": "def url(name='a.db'):\n    return 'sqlite:///' + name\nengine(url())"},
            ["a.db"],
        ),
        (
            {
                "bot.py": "sqlite3.connect(':memory:')\nsqlite3.connect('file:words.db?mode=ro')\n"
                "url.startswith('sqlite:///x')\nclass TestConfig:\n    URI = 'sqlite:///test.db'"
            },
            None,
        ),
        ({"bot.py": "a = b\nb = a + a\nsqlite3.connect(a)\nopen('../x', 'w')"}, None),
    ],
)
def test_data_is_kept_where_the_code_writes_it(
    tmp_path: Path, files: dict[str, str], kept: list[str] | None
) -> None:
    written = new(tmp_path, files)
    assert written.main.get("keep") == kept
    assert "volumes" not in written.file.text


@pytest.mark.parametrize(
    ("files", "variable", "value"),
    [
        ({"bot.py": "sqlite3.connect(os.getenv('DB', '/data/bot.db'))"}, "DB", "%s/bot.db"),
        (
            {"app.py": f"{FLASK}os.getenv('URI')", ".env": "URI=sqlite:////home/ada/my.db"},
            "URI",
            "sqlite:///%s/my.db",
        ),
        (django(f"{SQLITE}X = dj_database_url.config()"), "DATABASE_URL", "sqlite:///%s/db"),
    ],
)
def test_a_variable_without_a_usable_value_names_a_kept_database(
    tmp_path: Path, files: dict[str, str], variable: str, value: str
) -> None:
    main = new(tmp_path, files).main
    assert main["env"][variable] == value % "${REPLICA_ARTIFACT}"
    assert main["keep"] == [value.rpartition("/")[2]]


def test_a_site_shares_its_volume_with_its_migration_and_no_other_site(tmp_path: Path) -> None:
    volumes = []
    for name in ("blog", "wiki"):
        new(tmp_path, django(SQLITE), name=name)
        sources = Sources([str(tmp_path / name / "zlayer.yaml")], {}, [])
        stored = {"sha256": "ab" * 32, "size": 1, "name": "site.tar", "path": None}
        for part in read_application_parts(sources, ""):
            artifact = part.workload.artifact.model_copy(update=stored)
            workload = part.workload.model_copy(update={"artifact": artifact})
            spec = (job_to_spec if workload.kind == "job" else to_spec)(workload)
            assert spec["keep"]["service"] == name
            volumes.append([*spec["volumes"]])
    assert volumes == [["blog-kept"], ["blog-kept"], ["wiki-kept"], ["wiki-kept"]]


@pytest.mark.parametrize(
    "before", [None, b"*.log", "*.log\r\n".encode("utf-16"), "\ufeff*.log".encode("utf-16-be")]
)
def test_the_env_file_is_excluded_from_the_upload(tmp_path: Path, before: bytes | None) -> None:
    file = new(tmp_path, {"app.py": FLASK, ".env": "TOKEN=1", "a.log": ""}).file
    folder = tmp_path / "shop"
    if before:
        (folder / ".zlayerignore").write_bytes(before)
    assert exclude_from_upload(folder, file.env_file)
    assert not exclude_from_upload(folder, PurePosixPath(".env"))
    sent = {entry.name for entry in select(folder, print)}
    assert (".env" in sent, "a.log" in sent, "app.py" in sent) == (False, not before, True)


def test_the_databases_of_several_settings_classes_are_all_kept(tmp_path: Path) -> None:
    classes = "".join(
        f"class {name}:\n    URI = os.getenv('{name}_URL') or 'sqlite:///{name}.db'\n"
        for name in ("Development", "Production")
    )
    written = new(tmp_path, {"app.py": f"import os\n{FLASK}{classes}"})
    assert written.main["keep"] == ["Development.db", "Production.db"]
    assert written.warnings == ""
    assert not any("not kept" in note for note in written.file.notes)
