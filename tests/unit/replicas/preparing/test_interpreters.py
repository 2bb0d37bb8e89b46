"""The project's files and `python_version` choose the interpreter, for every form of packages."""

import os
import sys

import pytest

from tests.package_index import project

OWN = f"{sys.version_info.major}.{sys.version_info.minor}"
#: Passes for another version when uv asks it. It can't run anything else.
PRETENDER = """\
#!/bin/sh
{python} "$@" | {python} -c '
import json, sys
answer = json.load(sys.stdin)
answer["markers"] |= {{"python_version": "{minor}", "python_full_version": "{minor}.1"}}
answer["markers"]["implementation_version"] = "{minor}.1"
answer["sys_executable"] = answer["sys_base_executable"] = sys.argv[1]
print(json.dumps(answer))' "$0"
"""


@pytest.fixture
def other_pythons(tmp_path, monkeypatch):
    """Python 3.62 and, later on `PATH`, 3.61."""
    for minor in ("3.61", "3.62"):
        (program := tmp_path / minor / f"python{minor}").parent.mkdir()
        program.write_text(PRETENDER.format(python=os.path.realpath(sys.executable), minor=minor))
        program.chmod(0o755)
        monkeypatch.setenv("PATH", f"{program.parent}:{os.environ['PATH']}")


def version_of(added):
    settings = (added.environment / "pyvenv.cfg").read_text()
    return settings.partition("version_info = ")[2].split()[0]


@pytest.mark.usefixtures("other_pythons")
@pytest.mark.parametrize(
    ("files", "keys", "version"),
    [
        ({".python-version": b"\xef\xbb\xbf# ours\r\n3.62\r\n"}, {}, "3.62"),
        ({"runtime.txt": "python-3.62.9\n"}, {}, "3.62"),
        ({"pyproject.toml": "[project]\nrequires-python = '>=3.60'"}, {}, "3.61"),
        ({".python-version": "3.62"}, {"python_version": "3.61"}, "3.61"),
        ({"pyproject.toml": "[project]\nrequires-python = '>=3.8'"}, {}, OWN),
    ],
)
def test_the_interpreter_is_chosen_without_a_project(worker, files, keys, version):
    worker.write(files)
    added = worker.prepare([], **keys)
    assert (version_of(added).startswith(version), added.warnings) == (True, [])


@pytest.mark.parametrize("requirements", ["api/requirements.txt", ["aa"]])
@pytest.mark.parametrize(
    ("name", "text"),
    [
        (".python-version", "3.99"),
        (".python-version", "my-virtualenv-3.99"),
        ("runtime.txt", "python-3.99.1"),
        ("pyproject.toml", "[project]\nrequires-python = '>=3.99'"),
    ],
)
def test_a_missing_version_fails_but_a_stored_service_keeps_running(
    worker, requirements, name, text
):
    worker.write({"api/requirements.txt": "aa", name: text})
    cause, reason = worker.failure(requirements)
    assert (cause, f"{name} asks for Python" in reason) == ("unsupported", True), reason
    for _ in range(2):  # The second replica finds the environment in the cache.
        [warning] = worker.prepare(requirements, strict=False).warnings
        assert warning.startswith(f"{name} asks for Python ")
        assert "3.99" in warning
    assert worker.run("python", "-c", "import aa, sys; print(sys.version)").startswith(OWN)


def test_a_failure_names_the_version_that_the_node_lacks(worker):
    worker.write({"requirements.txt": "unknown", ".python-version": "3.99"})
    _, reason = worker.failure("requirements.txt", strict=False)
    assert reason.startswith(".python-version asks for Python 3.99")


@pytest.mark.parametrize("requirements", [None, ["aa"], "pyproject.toml"])
def test_the_key_overrides_the_files(worker, requirements):
    worker.write({**project("aa"), ".python-version": "3.98"})
    cause, text = worker.failure(requirements, python_version="3.99")
    assert (cause, "`python_version` asks for Python 3.99" in text) == ("unsupported", True), text
    assert version_of(worker.prepare(requirements, python_version=OWN)).startswith(OWN)


@pytest.mark.parametrize("file", ["requirements.txt", "pyproject.toml", "uv.lock"])
def test_extra_requirements_never_move_a_pinned_version(worker, file):
    worker.write({**project("aa==1"), "requirements.txt": "aa==1"})
    if file == "uv.lock":
        worker.uv("lock", UV_DEFAULT_INDEX=worker.filled("@URL/main"))
    worker.prepare(file, extra_requirements=["web"])
    assert {("aa", "1"), ("web", "1")} <= {package[:2] for package in worker.packages()}
    assert "No solution" in worker.failure(file, extra_requirements=["aa==2"])[1]


def test_a_pipfile_is_not_passed_over_without_pipenv(worker):
    worker.write({"Pipfile": "[packages]\naa = '*'"})
    cause, text = worker.failure("Pipfile")
    assert (cause, "a Pipfile needs Pipenv" in text) == ("unsupported", True), text
