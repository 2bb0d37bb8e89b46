"""A project with `uv.lock` gets what `uv sync --locked --no-dev` installs."""

import os
import shutil
import sys
from pathlib import Path

import pytest

from tests.package_index import project
from tests.packages import wheel

VIRTUAL = '[project]\nname = "app"\nversion = "1"\nrequires-python = ">=3.11"\n'
WORKSPACE = {
    **project(
        "aa", "lib", more="[tool.uv]\nsources.lib.workspace = true\nworkspace.members = ['p/*']"
    ),
    **project("bb", name="lib", at="p/lib/"),
    **project("cc", "lib", name="api", at="p/api/"),
}
EXPLICIT = "[[tool.uv.index]]\nname = 'cpu'\nurl = '@URL/other'\nexplicit = true\n"
GROUPS = "[dependency-groups]\ndev = ['bb']\nprod = ['cc']\n"
#: The files, and the folder of the project.
LAYOUTS = {
    "dev group and extras": (
        project("web", more=f"optional-dependencies.x = ['cc']\n{GROUPS}"),
        "",
    ),
    "default groups": (project(more=f"{GROUPS}[tool.uv]\ndefault-groups = ['dev', 'prod']"), ""),
    "no build system": ({"pyproject.toml": f"{VIRTUAL}dependencies = ['web']"}, ""),
    "explicit index": (
        project("aa", "bb", more=f"{EXPLICIT}[tool.uv.sources]\naa.index = 'cpu'"),
        "",
    ),
    "override and marker": (
        project("web", "bb; os_name == 'nt'", more="[tool.uv]\noverride-dependencies = ['aa==1']"),
        "",
    ),
    "workspace": (WORKSPACE, ""),
    "member of a workspace": (WORKSPACE, "p/api/"),
    "workspace without a project": (
        {"pyproject.toml": "[tool.uv.workspace]\nmembers = ['lib']", **project("bb", at="lib/")},
        "",
    ),
    "folder and wheel": (
        {
            **project(
                *("lib", "own"),
                more="[tool.uv.sources]\nlib.path = '../my lib'\n"
                "own.path = '../own-1-py3-none-any.whl'",
                at="app/",
            ),
            **project("bb", name="lib", at="my lib/"),
        },
        "app/",
    ),
}


def lock(worker, at="", index="main"):
    worker.uv("lock", at=at, UV_DEFAULT_INDEX=f"{worker.index.url}/{index}")


@pytest.mark.parametrize(("files", "at"), LAYOUTS.values(), ids=LAYOUTS)
def test_the_packages_are_those_of_uv_sync(worker, monkeypatch, files, at):
    worker.index.add("other", "aa", "1+cpu")
    wheel(worker.app, "own", "1")
    worker.write(files)
    lock(worker, at)
    worker.index.add("main", "aa", "3")
    assert not worker.prepare(f"{at}pyproject.toml").warnings
    monkeypatch.setenv("UV_DEFAULT_INDEX", f"{worker.index.url}/main")
    assert worker.packages() == worker.packages_of_uv(at) != set()


def test_new_code_runs_from_the_replicas_own_copy_and_installs_no_dependency(worker):
    worker.index.add("main", "runner", "1", more={"runner.py": "from app import main"})
    worker.write(project("runner"))
    lock(worker)
    first = worker.prepare("pyproject.toml")
    assert worker.run("app") == "app\n"
    worker.write({"src/app.py": "def main(): print('new', __file__)"})
    worker.index.asked.clear()
    second = worker.prepare("pyproject.toml")
    assert (second.environment, worker.index.asked) == (first.environment, [])
    assert worker.run("app") == worker.run("runner") == f"new {second.folder}/src/app.py\n"
    Path(second.folder, "src/app.py").write_text("spoilt")
    worker.prepare("pyproject.toml")
    assert (worker.run("app")[:3], worker.log) == ("new", "")
    assert not [*worker.cache.glob("entries/*/built-here")], "a build wrote into the artifact"


def test_a_stale_lock_is_refused_unless_the_version_is_from_before_the_upgrade(worker):
    worker.write(WORKSPACE)
    lock(worker)
    worker.prepare("pyproject.toml")
    worker.write(project("bb", "cc", name="lib", at="p/lib/"))
    cause, text = worker.failure("pyproject.toml")
    assert (cause, "uv.lock is out of date" in text) == ("version", True), text
    worker.write({**WORKSPACE, "pyproject.toml": WORKSPACE["pyproject.toml"].replace("aa", "cc")})
    worker.prepare("pyproject.toml", exact=False)
    assert {name for name, *_ in worker.packages()} == {"aa", "bb", "lib"}
    assert "lock file is not checked" in worker.log


def test_a_python_that_is_too_old_is_a_lack_of_the_node(worker):
    worker.write(project("aa"))
    lock(worker)
    for name in ("pyproject.toml", "uv.lock"):
        worker.write({name: (worker.app / name).read_text().replace(">=3.11", ">=3.99")})
    cause, text = worker.failure("pyproject.toml")
    assert (cause, "needs Python >=3.99" in text) == ("unsupported", True), text


@pytest.mark.parametrize("has_shim", [False, True])
def test_a_pinned_python_that_the_node_lacks_is_a_failure(worker, has_shim, tmp_path, monkeypatch):
    if has_shim:  # As pyenv's.
        (shim := tmp_path / "shims" / "python").parent.mkdir()
        shim.write_text(
            f'#!/bin/sh\ntest -e .python-version && exit 1\nexec {sys.executable} "$@"\n'
        )
        shim.chmod(0o755)
        monkeypatch.setenv("PATH", f"{shim.parent}:{os.environ['PATH']}")
    worker.write({**project("aa"), ".python-version": "3.99\n"})
    lock(worker)
    assert ".python-version asks for Python 3.99" in worker.failure("pyproject.toml")[1]


def test_only_the_project_itself_may_fail_to_build(worker):
    worker.write({**WORKSPACE, "fails": "no tag is found"})
    lock(worker)
    for _ in range(2):
        [warning] = worker.prepare("pyproject.toml").warnings
        assert "no tag is found" in warning
    assert {name for name, *_ in worker.packages()} == {"aa", "bb", "lib"}
    worker.write({"p/lib/fails": "broken"})
    assert worker.failure("pyproject.toml")[0] == "version"


@pytest.mark.parametrize("has_same_file", [True, False])
def test_a_mirror_supplies_only_the_files_that_the_lock_names(worker, has_same_file):
    worker.index.add("origin", "bb", "1", headers=f"Summary: {'main' * has_same_file}\n")
    worker.write({"pyproject.toml": f"{VIRTUAL}dependencies = ['bb']"})
    lock(worker, index="origin")
    if has_same_file:
        shutil.copytree(
            *(worker.index.root / one for one in ("origin", "main")), dirs_exist_ok=True
        )
        shutil.rmtree(worker.index.root / "origin")
    worker.prepare("pyproject.toml")
    assert worker.packages() == {("bb", "1", "main" * has_same_file)}


def test_a_named_index_gets_its_password_from_a_secret(worker):
    worker.index.add("private", "inhouse", "1")
    index = "[[tool.uv.index]]\nname = 'corp'\nurl = '@URL/private'\ndefault = true"
    worker.write({"pyproject.toml": f"{VIRTUAL}dependencies = ['inhouse']\n{index}"})
    login = {"UV_INDEX_CORP_USERNAME": "ci"}
    worker.uv("lock", **login, UV_INDEX_CORP_PASSWORD=worker.secrets["index"])
    assert worker.failure("pyproject.toml")[0] == "node"
    worker.prepare("pyproject.toml", env=login, env_from_secret={"UV_INDEX_CORP_PASSWORD": "index"})
    assert worker.packages() == {("inhouse", "1", "private")}


def test_a_poetry_lock_is_not_passed_over_without_poetry(worker):
    worker.write({**project("aa"), "poetry.lock": "[metadata]\nlock-version = '2.1'"})
    cause, text = worker.failure("pyproject.toml")
    assert (cause, "poetry.lock needs Poetry" in text) == ("unsupported", True), text
