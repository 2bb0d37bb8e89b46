"""A service keeps its interpreter, and its environment, when the daemon moves to another Python."""

import os
import subprocess
import sys
from pathlib import Path

import pytest

from tests.unit.replicas.fake_session import replica
from zlayer_native.replicas import inherited
from zlayer_native.replicas.guarded.guard_spec import guard_spec
from zlayer_native.replicas.preparing.default_python import default_python

OWN = os.path.realpath(sys.executable)
#: Debian's Python, which 0.6.0's daemons run on.
SYSTEM = os.path.realpath("/usr/bin/python3")

pytestmark = pytest.mark.skipif(
    SYSTEM == OWN or not Path(SYSTEM).exists(), reason="needs a second Python"
)


@pytest.fixture
def link(tmp_path, monkeypatch):
    """The place of the link in the daemon's environment."""
    monkeypatch.setattr(inherited, "_LINK", tmp_path / "default-python")
    return tmp_path / "default-python"


def interpreter_of(added):
    return os.path.realpath(added.environment / "bin/python")


def cache_environment(folder, python):
    (programs := folder / "work/cache/entries" / os.urandom(4).hex() / "venv/bin").mkdir(
        parents=True
    )
    (programs / "python").symlink_to(python)


@pytest.mark.parametrize("exact", [True, False])
def test_nothing_is_installed_again_and_later_versions_keep_the_python(worker, monkeypatch, exact):
    version = subprocess.check_output([SYSTEM, "-c", "import sys; print(sys.version)"], text=True)
    with monkeypatch.context() as former_daemon:
        former_daemon.setattr(inherited, "find_interpreter", lambda: SYSTEM)
        former_daemon.setattr(sys, "version", version.strip())
        former_daemon.setattr(
            "zlayer_native.replicas.preparing.helper.find_interpreter", lambda: OWN
        )
        before = worker.prepare(["aa"], exact=exact)
    (worker.folder / "data/g/default-python.json").unlink()  # 0.6.0 writes none.
    assert worker.prepare(["aa"], exact=exact).environment == before.environment
    assert worker.log.count("installing") == 0
    assert interpreter_of(worker.prepare(["aa", "bb"])) == SYSTEM


def test_a_service_can_ask_for_the_daemons_python(worker, link, monkeypatch):
    link.symlink_to(SYSTEM)
    monkeypatch.setenv("PATH", "/usr/bin:/bin")
    assert interpreter_of(worker.prepare(["aa"])) == SYSTEM
    version = f"{sys.version_info.major}.{sys.version_info.minor}"
    assert interpreter_of(worker.prepare(["aa"], python_version=version)) == OWN


def test_the_link_decides_and_its_choice_outlives_the_installation(tmp_path, link):
    assert default_python(tmp_path).path == OWN
    link.symlink_to(SYSTEM)
    assert default_python(tmp_path).path == SYSTEM
    link.unlink()
    assert default_python(tmp_path).path == SYSTEM


def test_a_new_node_keeps_its_choice_whatever_its_services_ask_for(tmp_path):
    assert default_python(tmp_path).path == OWN
    cache_environment(tmp_path, SYSTEM)
    assert default_python(tmp_path).path == OWN


def test_a_python_that_has_been_removed_is_replaced(tmp_path, link):
    link.symlink_to("/nowhere/python3.11")
    (tmp_path / "default-python.json").write_text('"/nowhere/python3.11"')
    assert default_python(tmp_path).path == OWN


def test_an_environment_can_not_make_a_replicas_own_program_the_default(tmp_path):
    (shared := tmp_path / "shared").mkdir()
    shared.chmod(0o777)
    (shared / "python3").touch(0o755)
    for program in (shared / "python3", "/bin/true"):
        cache_environment(tmp_path, program)
    assert default_python(tmp_path).path == OWN


def test_a_function_without_requirements_stays_in_the_former_environment(tmp_path, link):
    former = tmp_path / "former"
    subprocess.run([SYSTEM, "-m", "venv", "--without-pip", former], check=True)
    (packages,) = former.glob("lib/*/site-packages")
    (packages / "shop.py").write_text("import sys\ndef main(): print(sys.prefix)\n")
    link.symlink_to(former / "bin/python")
    spec = guard_spec(replica(1, python="shop:main"), tmp_path / "g", 1)
    assert subprocess.check_output(spec["argv"], env=spec["env"], text=True) == f"{former}\n"
