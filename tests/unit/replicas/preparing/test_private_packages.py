"""A private package is never replaced by a public one of the same name."""

import pytest

from tests.package_index import project
from zlayer_native.replicas.preparing.index_settings import IndexSettings
from zlayer_native.replicas.preparing.pip_options import translate

EXTRA = "--extra-index-url @URL/company\n"
UV_PIN = (
    "[[tool.uv.index]]\nname = 'company'\nurl = '@URL/company'\nexplicit = true\n"
    "[tool.uv.sources]\nbilling.index = 'company'"
)


@pytest.fixture(autouse=True)
def namesakes(worker):
    worker.index.add("company", "billing", "1")
    worker.index.add("main", "billing", "9")


@pytest.mark.parametrize(
    "files",
    [
        {"r.txt": f"{EXTRA}billing"},
        {"r.txt": "-i @URL/company\n--extra-index-url @URL/main\nbilling"},
        project("billing", more=UV_PIN),
    ],
)
def test_the_private_index_wins(worker, files):
    worker.write(files)
    worker.prepare("r.txt" if "r.txt" in files else "pyproject.toml")
    assert ("billing", "1", "company") in worker.packages()


def test_only_a_pinned_version_comes_from_a_later_index(worker):
    worker.index.add("company", "aa", "1")
    worker.write({"r.txt": f"{EXTRA}aa==2\nbilling"})
    worker.prepare("r.txt")
    assert worker.packages() == {("aa", "2", "main"), ("billing", "1", "company")}
    worker.write({"r.txt": f"{EXTRA}aa==2\nbilling>=2"})
    assert "UV_INDEX_STRATEGY=unsafe-best-match" in worker.failure("r.txt")[1]
    worker.prepare("r.txt", env={"UV_INDEX_STRATEGY": "unsafe-best-match"})
    assert ("billing", "9", "main") in worker.packages()


def test_an_index_that_refuses_the_worker_is_not_passed_over(worker):
    worker.write({"r.txt": "--extra-index-url @URL/private\nbilling==9"})
    assert worker.failure("r.txt")[0] == "node"


def test_pypi_is_searched_last(tmp_path):
    private, public = "https://company.test/simple", "https://pypi.org/simple"
    environ = {"HOME": str(tmp_path), "PIP_CONFIG_FILE": "/dev/null", "PIP_INDEX_URL": private}
    found = translate(IndexSettings(environ), {}, [f"--extra-index-url {public}"], ()).variables
    assert found["UV_EXTRA_INDEX_URL"].split() == [private, public]


@pytest.mark.parametrize(
    ("files", "fix"),
    [
        (project("billing", more="[[tool.poetry.source]]\nurl = '@URL/company'"), "poetry lock"),
        (project("billing", more="[[tool.pdm.source]]\nurl = '@URL/company'"), "pdm export"),
        ({**project("billing"), "pdm.lock": ""}, "pdm export"),
    ],
)
def test_an_index_or_lock_that_uv_would_ignore_is_refused(worker, files, fix):
    worker.write(files)
    cause, reason = worker.failure("pyproject.toml")
    assert (cause, fix in reason) == ("version", True), reason
