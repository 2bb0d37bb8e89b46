"""A requirements file gets what `pip install` would, with the worker's settings."""

import hashlib
import shutil

import pytest

from tests.package_index import PASSWORD, project
from tests.packages import wheel

CONF, MAIN = "../.config/pip/pip.conf", "[global]\nindex-url = @URL/main\n"
EXTRA = f"{MAIN}extra-index-url = @URL/other\n"
DYNAMIC = {"pyproject.toml": '[build-system]\nrequires = ["tiny"]\nbuild-backend = "tiny"'}
#: The files, and the worker's variables.
LAYOUTS = {
    "includes": ({"r.txt": "-r d/a.txt", "d/a.txt": "web\n-c c.txt", "d/c.txt": "aa<2"}, {}),
    "own index": ({"r.txt": "--index-url @URL/older\naa", CONF: EXTRA}, {}),
    "extra index of the worker": ({"r.txt": "aa==2\nbb\ncc", CONF: EXTRA}, {}),
    "extra index of the file": ({"r.txt": "--extra-index-url @URL/older\naa<1"}, {}),
    "no index": ({"r.txt": "aa", CONF: f"{MAIN}[install]\nno-index = yes\nfind-links = w"}, {}),
    "variables": (
        {"r.txt": "aa\nbb==${WANTED}", "c.txt": "aa<2", CONF: "[global]\nindex-url = @URL/500"},
        {"PIP_INDEX_URL": "@URL/main", "PIP_CONSTRAINT": "c.txt", "WANTED": "1"}
        | {"PIP_FIND_LINKS": "/no/such/folder"},
    ),
    "pre-releases": ({"r.txt": "--pre\n--extra-index-url @URL/beta\naa"}, {}),
    "UTF-16, a wheel and a marker": (
        {"r.txt": "./w/aa-0.5-py3-none-any.whl\r\nbb; os_name == 'nt'\r\n".encode("utf-16")},
        {},
    ),
    "folders": (
        {"r.txt": "-e .\n./lib", **project("web"), **project("bb", name="lib", at="lib/")},
        {},
    ),
}


@pytest.mark.parametrize(("files", "variables"), LAYOUTS.values(), ids=LAYOUTS)
def test_the_packages_are_those_of_pip(worker, monkeypatch, files, variables):
    for index, name, version in (
        *(("older", "aa", "0.9"), ("beta", "aa", "3b1")),
        *(("other", "aa", "1.5"), ("other", "bb", "2"), ("other", "cc", "1")),
    ):
        worker.index.add(index, name, version)
    wheel(worker.app / "w", "aa", "0.5")
    worker.write(files)
    for name, value in variables.items():
        monkeypatch.setenv(name, worker.filled(value))
    worker.prepare("r.txt")
    assert worker.packages() == worker.packages_of_pip("-r", "r.txt") != set()
    assert "warning" not in worker.log


def test_a_project_without_a_lock_follows_the_files_that_its_backend_reads(worker):
    worker.write({**DYNAMIC, "needs.cfg": "aa", "src/app.py": "def main(): print(1)"})
    first = worker.prepare("pyproject.toml")
    worker.index.add("main", "aa", "3")
    shutil.rmtree(worker.cache / "uv")
    worker.write({"src/app.py": "def main(): print(2)"})
    assert worker.prepare("pyproject.toml").environment == first.environment
    assert worker.run("app") == "2\n"
    worker.write({"needs.cfg": "bb"})
    worker.prepare("pyproject.toml")
    assert worker.packages() == worker.packages_of_pip(".")
    assert not [*worker.cache.glob("entries/*/built-here")], "a build wrote into the artifact"


def test_another_index_of_the_worker_is_another_environment_and_another_password_is_not(worker):
    worker.index.add("private", "aa", "7")
    environments = []
    for login in (f"ci:{PASSWORD}", "ci:changed"):
        worker.write({CONF: f"[global]\nindex-url = http://{login}@@HOST/private"})
        environments.append(worker.prepare(["aa"]).environment)
    worker.write({CONF: MAIN})
    assert environments[0] == environments[1] != worker.prepare(["aa"]).environment


def test_a_password_from_a_secret_is_shown_and_stored_nowhere(worker):
    worker.index.add("private", "inhouse", "1")
    worker.index.add("private", "direct", "1")
    url = "http://ci:${TOKEN}@@HOST/private"
    worker.write({"r.txt": f"-i {url}\ninhouse\n{url}/direct/direct-1-py3-none-any.whl"})
    keys = {"env_from_secret": {"TOKEN": "index"}}
    worker.secrets["index"] = "wrong-word"
    cause, text = worker.failure("r.txt", **keys)
    assert (cause, "wrong-word" in text + worker.log) == ("node", False), text
    worker.secrets["index"] = PASSWORD
    first = worker.prepare("r.txt", **keys)
    assert (len(worker.packages()), PASSWORD in worker.log) == (2, False)
    files = (one for one in worker.cache.rglob("*") if one.is_file() and not one.is_symlink())
    assert not [one for one in files if PASSWORD.encode() in one.read_bytes()]
    worker.secrets["index"] = "rotated"
    assert worker.prepare("r.txt", **keys).environment == first.environment
    shutil.rmtree(worker.cache / "uv")
    assert worker.failure("r.txt")[0] == "node", "a service without the secret has another key"
    assert "${TOKEN}, which is not set" in worker.log


def test_the_password_of_a_git_url_is_not_among_the_arguments_of_git(worker):
    keys = {"env_from_secret": {"TOKEN": "index"}}
    cause, text = worker.failure(
        [worker.filled("x @ git+http://ci:${TOKEN}@@HOST/private")], **keys
    )
    # The index lets git in, and has no repository. uv's error quotes git's command line.
    assert (cause, "not found" in text, "@127" in text) == ("version", True, False), text


@pytest.mark.parametrize(
    ("line", "said"),
    [
        *((f"-i @URL/{status}\naa", str(status)) for status in (401, 403, 408, 503)),
        ("--extra-index-url @URL/private\ninhouse", "401"),
        ("-i @URL/cut\naa", "body"),
        ("aa @ git+@URL/503/aa", "503"),
        ("./lib", "gcc"),
    ],
)
def test_a_fault_of_the_network_or_the_worker_is_not_the_versions(worker, line, said):
    lacks = "error: command 'gcc' failed: No such file or directory"
    worker.write({"r.txt": line, **project(name="lib", at="lib/"), "lib/fails": lacks})
    cause, text = worker.failure("r.txt")
    assert (cause, said in text[:250]) == ("node", True), text
    assert said in worker.log.splitlines()[-1], "`run` shows the reason"


def test_a_missing_git_is_a_fault_of_the_worker(worker, monkeypatch):
    monkeypatch.setenv("PATH", str(worker.app))
    cause, text = worker.failure([worker.filled("aa @ git+@URL/aa")])
    assert (cause, "Git executable not found" in text) == ("node", True), text


def test_one_hash_makes_hashes_required_for_all_packages(worker):
    data = (worker.index.root / "main/web/web-1-py3-none-any.whl").read_bytes()
    worker.write({"r.txt": f"web==1 \\\n  --hash=sha256:{hashlib.sha256(data).hexdigest()}"})
    cause, text = worker.failure("r.txt")
    assert (cause, "hash" in text) == ("version", True), text


def test_unsupported_or_invalid_pip_settings_are_reported(worker):
    worker.write({CONF: f"{MAIN}prefer-binary = true"})
    worker.prepare(["aa"])
    assert "pip setting prefer-binary" in worker.log
    worker.write({CONF: "index-url = http://user:word@host"})
    cause, text = worker.failure(["aa"])
    assert (cause, "pip.conf, line 1" in text, "word" in text) == ("node", True, False), text


def test_a_file_is_read_as_it_was_saved_and_an_error_names_its_line(worker):
    worker.write({"r.txt": b"# r\xe9el\raa==1\r-r more.txt\r", "more.txt": b"\xef\xbb\xbfbb\r\n"})
    worker.prepare("r.txt")
    assert {name for name, *_ in worker.packages()} == {"aa", "bb"}
    worker.write({"more.txt": b"bb\r\n\r\ncc = 1\r\n"})
    cause, text = worker.failure("r.txt")
    assert (cause, "more.txt, line 3" in text) == ("version", True), text
