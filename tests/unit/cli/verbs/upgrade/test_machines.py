"""The real script and transport, on a machine whose systemd and pip are shell scripts."""

import ast
import fcntl
import os
import re
import shlex
import shutil
import sys
import tempfile
from dataclasses import replace
from pathlib import Path

import pytest

from tests.patience import PATIENCE
from tests.unit.cli.verbs.upgrade.fakes import NEW, OLD, make_wheel
from zlayer_native.cli.verbs.upgrade.claims import MachineClaim
from zlayer_native.cli.verbs.upgrade.daemons import Daemon
from zlayer_native.cli.verbs.upgrade.machines import (
    SSH,
    MachineFailed,
    Machines,
    MachineUnavailable,
    PythonMissing,
    UnitState,
)
from zlayer_native.cli.verbs.upgrade.scripts import steps
from zlayer_native.cli.verbs.upgrade.wheel import Build, Wheel
from zlayer_native.errors import ConfigError

WORKER = Daemon(role="worker", id=1000, name="w1", host="fd00::1", build=Build(OLD))
#: Each program logs its call, and fails if the call matches the pattern in `FAILING`.
_HEADER = """#!/bin/sh
echo "${0##*/} $*" >> calls
case "${0##*/} $*" in $FAILING) echo "No space left on device" >&2; exit 1; esac
"""
_PROGRAMS = {
    "login": f'sed "s|/run/zlayerd-upgrade|$PWD/upgrade|" | {sys.executable} -IS',
    "journalctl": "echo the journal",
    "sync": "",
    "systemctl": """case "$*" in
        *ExecStart*) sed -n 's/^ExecStart=\\([^ ]*\\).*/{ path=\\1 ; }/p' "units/$4" || :;;
        *FragmentPath*) echo "$PWD/units/$4";;
        *ActiveState*) echo active;;
        *ExecMain*) echo 0;;
        *NRestarts*) echo 2;;
    esac""",
    # A copy of this script is the Python of a new environment. `pyvenv.cfg` has its minor version.
    "zlayer/bin/python": """home=${0%/bin/*}; minor=$(cat "$home/pyvenv.cfg")
    packages=$home/lib/3.$minor
    case "$*" in
        *sysconfig*) echo '{"minor": '$minor', "packages": "'$packages'",'
            echo '"files": ["'$0'", "/bin/sh"]}';;
        *venv\\ /*) mkdir -p "$3/bin" "$3/lib/3.$minor"; cp "$0" "$3/bin/python"
            echo "$minor" > "$3/pyvenv.cfg"; touch "$3/bin/zlayerd";;
        *--report*) echo '{"install": [{"requested": false,'
            echo '"metadata": {"name": "uv", "version": "9"}}]}';;
        *--target*) mkdir "${10}";;
        *--force-reinstall*.whl*) wheel=$(printf '%s\\n' "$@" | grep 'whl$')
            "$PYTHON" -Sm zipfile -e "$wheel" "$packages";;
        *probe.py*) echo '{"cluster_id": "c", "node_id": 1000,'
            echo '"levels": [1, 8], "keeps_replicas": true}';;
    esac""",
}
PACKAGES = Path("zlayer/lib/3.11")


@pytest.fixture
def wheel(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Wheel:
    monkeypatch.chdir(tmp_path)
    monkeypatch.setenv("PATH", str(tmp_path), prepend=os.pathsep)
    monkeypatch.setenv("PYTHON", sys.executable)
    for folder in (PACKAGES / "typer", Path("zlayer/bin"), Path("units")):
        folder.mkdir(parents=True)
    Path("zlayer/pyvenv.cfg").write_text("11")
    Path("zlayer/bin/zlayerd").touch()
    Path("zlayerd").symlink_to(tmp_path / "zlayer/bin/zlayerd")
    Path("units/zlayerd-worker").write_text(f"ExecStart={tmp_path}/zlayerd worker\n")
    for name, script in _PROGRAMS.items():
        Path(name).write_text(_HEADER + script)
        Path(name).chmod(0o755)
    return Wheel.read(make_wheel(tmp_path, NEW))


@pytest.fixture
def machines(wheel: Wheel) -> Machines:
    return Machines("login {host} --name={name}", wheel, PATIENCE)


def calls(word: str) -> list[str]:
    return [line for line in Path("calls").read_text().splitlines() if word in line]


def test_only_one_command_has_a_claim_on_the_machines(machines: Machines):
    first, second = MachineClaim(machines, [WORKER]), MachineClaim(machines, [WORKER])
    assert (second.describe_rival(), first.acquire()) == ("", "")
    assert re.fullmatch(
        rf"another upgrade is running, as process .*:{os.getpid()}", second.acquire()
    )
    second.release()
    assert (second.renew(), first.renew()) == (False, True)
    first.release()
    assert machines.claim(WORKER, "killed", "desk:7", 1e-6) == ""
    assert second.acquire() == ""


def test_a_check_leaves_nothing_and_a_wheel_is_installed_only_once(machines: Machines):
    assert not machines.check(WORKER, "c").has_wheel
    assert calls("login") == ["login fd00::1 --name=w1"]
    assert [path.name for path in PACKAGES.iterdir()] == ["typer"]
    machines.install(WORKER)
    machines.install(WORKER)
    (installation,) = calls("--force-reinstall")
    assert installation.endswith(".whl uv==9")
    findings = machines.check(WORKER, "c")
    assert (findings.has_wheel, findings.runs_wheel) == (True, False)
    (PACKAGES / "zlayer_native/__init__.py").write_text("another build of the same version")
    assert not machines.check(WORKER, "c").has_wheel


@pytest.fixture
def newer(wheel: Wheel, monkeypatch: pytest.MonkeyPatch):
    """Sends a wheel that needs Python 3.99, which the machine has in the yielded folder."""
    with tempfile.TemporaryDirectory(dir="/tmp") as home:
        Path(home, "bin").mkdir()
        Path(home, "pyvenv.cfg").write_text("99")
        shutil.copy("zlayer/bin/python", Path(home, "bin/python3.99"))
        for folder in (home, f"{home}/bin"):
            Path(folder).chmod(0o755)
        monkeypatch.setenv("PATH", f"{home}/bin", prepend=os.pathsep)
        sent = Wheel.read(make_wheel(Path(), "0.8.0", python=99))
        yield Machines("login", sent, PATIENCE), Path(home)


def files_below(folder: Path) -> dict[Path, object]:
    return {
        path: path.readlink() if path.is_symlink() else path.is_file() and path.read_bytes()
        for path in folder.rglob("*")
        if path.name not in ("calls", "upgrade.lock")
    }


def test_a_newer_python_gets_a_new_environment_and_the_old_one_is_the_way_back(
    machines: Machines, newer, tmp_path: Path
):
    old, new = tmp_path / "zlayer", tmp_path / "zlayer-py3.99"
    machines.install(WORKER)
    (old / "pip.conf").write_text("[global]")
    (PACKAGES / "nvidia_ml_py-13.dist-info").mkdir()
    guard = "ExecStart={0}/lib/3.{1}/zlayer_native/_bin/zlayer-guard start\n"
    server = f"RequiresMountsFor=/var {{0}}/bin\nEnvironment=PATH={old}/bin\n"
    server += "ExecStart={0}/bin/zlayerd server\n"
    Path("units/zlayerd-worker-guard").write_text(guard.format(old, 11))
    Path("units/zlayerd").write_text(server.format(old))
    before, old_files, (sender, _) = files_below(tmp_path), files_below(old), newer

    assert sender.check(WORKER, "c").switches_to == str(new)
    assert files_below(tmp_path) == before
    assert not sender.install(WORKER)
    assert files_below(old) == old_files
    assert Path("zlayerd").resolve() == new / "bin/zlayerd"
    assert Path("units/zlayerd-worker-guard").read_text() == guard.format(new, 99)
    assert Path("units/zlayerd").read_text() == server.format(new)
    assert (new / "default-python").readlink() == old / "bin/python"
    assert (new / "pip.conf").read_text() == "[global]"
    assert calls("typer>=1")[-1].endswith("typer>=1 PyYAML<7 nvidia-ml-py>=13")
    assert sender.check(WORKER, "c").has_wheel

    installations = calls("--force-reinstall")
    machines.install(WORKER)
    assert before.items() <= files_below(tmp_path).items()
    sender.install(WORKER)
    assert Path("zlayerd").resolve() == new / "bin/zlayerd"
    assert calls("--force-reinstall") == installations


def test_a_minimal_installation_stays_minimal(newer):
    (PACKAGES / "typer").rename(PACKAGES / "PyYAML-6.dist-info")
    newer[0].install(WORKER)
    assert calls("--force-reinstall")[0].endswith("--force-reinstall PyYAML<7")


def test_an_incomplete_environment_is_never_started(newer, monkeypatch: pytest.MonkeyPatch):
    monkeypatch.setenv("FAILING", "sync*")
    with pytest.raises(MachineFailed):
        newer[0].install(WORKER)
    assert Path("zlayerd").resolve().parts[-3] == "zlayer"
    monkeypatch.delenv("FAILING")
    newer[0].install(WORKER)
    assert len(calls("typer>=1")) == 2
    assert Path("zlayerd").resolve().parts[-3] == "zlayer-py3.99"


def test_a_python_that_is_private_or_missing_is_reported(newer):
    sender, home = newer
    home.chmod(0o700)
    with pytest.raises(PythonMissing, match=f"can't read {home}$"):
        sender.check(WORKER, "c")
    (home / "bin/python3.99").unlink()
    with pytest.raises(PythonMissing, match=r"python3\.99 is not installed"):
        sender.check(WORKER, "c")


@pytest.mark.parametrize(
    ("failing", "kind", "message"),
    [
        ("login*", MachineUnavailable, "login failed with exit code 1"),
        ("systemctl*", MachineUnavailable, "systemd does not answer"),
        ("*--target*", MachineFailed, "pip can't install the wheel"),
        ("*probe.py*", MachineFailed, "the wheel can't run this worker"),
    ],
)
def test_a_failure_names_the_machine_and_has_its_output(
    machines: Machines, monkeypatch, failing, kind, message
):
    monkeypatch.setenv("FAILING", failing)
    with pytest.raises(MachineFailed) as raised:
        machines.check(WORKER, "c")
    assert (raised.type, str(raised.value)) == (kind, f"worker w1 (fd00::1): {message}")
    assert raised.value.__notes__ == ["  w1 | No space left on device"]


def test_a_failed_start_shows_the_journal(machines: Machines, monkeypatch: pytest.MonkeyPatch):
    monkeypatch.setenv("FAILING", "systemctl?restart*")
    with pytest.raises(MachineFailed, match=r"did not start\n  w1 \| the journal"):
        machines.restart(WORKER, keeps_replicas=True)
    assert calls("stop") == []


def test_a_restart_with_the_replicas_also_ends_the_helpers(machines: Machines):
    assert machines.restart(WORKER, keeps_replicas=False) == UnitState(restarts=2, is_active=True)
    verbs = [call.split()[1] for call in calls("systemctl") if " show " not in call]
    assert verbs == ["stop", "stop", "kill", "restart"]


def test_the_login_shell_gets_no_syntax_that_tcsh_or_fish_lacks():
    assert re.fullmatch(r"[\w -]+'[^'!\\]+'", shlex.split(SSH)[-1])


def test_another_node_cluster_role_or_processor_is_left_alone(machines: Machines):
    other_processor = Machines("login", Wheel.read(make_wheel(Path(), NEW, "vax")), PATIENCE)
    for sender, daemon, cluster_id, message in [
        (machines, replace(WORKER, id=1001), "c", "reached worker 1000 of cluster c instead"),
        (machines, WORKER, "staging", "reached worker 1000 of cluster c instead"),
        (machines, replace(WORKER, role="server"), "c", "no unit zlayerd.service"),
        (other_processor, WORKER, "c", "needs a wheel for"),
    ]:
        with pytest.raises(MachineUnavailable, match=message):
            sender.check(daemon, cluster_id)


def test_two_upgrades_do_not_work_on_a_machine_at_once(machines: Machines):
    with Path("upgrade.lock").open("w") as lock:
        fcntl.flock(lock, fcntl.LOCK_EX)
        with pytest.raises(MachineFailed, match="another `zlayerd upgrade`"):
            machines.restart(WORKER, keeps_replicas=True)
    assert calls("restart") == []


def test_a_command_may_read_the_script_from_a_file_and_wrap_its_output(wheel: Wheel):
    command = """sh -c 'echo "stdout: [$(login < "$0")]"' {script}"""
    assert Machines(command, wheel, PATIENCE).log(WORKER) == "the journal\n"


@pytest.mark.parametrize(
    ("command", "seconds", "message"),
    [("cat", PATIENCE, "did not run the script"), ("sleep 60", 0.05, "did not finish within")],
)
def test_a_command_without_a_result_has_not_succeeded(wheel: Wheel, command, seconds, message):
    with pytest.raises(MachineUnavailable, match=message):
        Machines(command, wheel, seconds).install(WORKER)


@pytest.mark.parametrize("name", ["-v", "a b", "a;b", "$(id)", "w*", ""])
def test_a_name_is_never_an_option_a_pattern_or_shell_code(machines: Machines, name: str):
    with pytest.raises(MachineUnavailable, match="can't be filled in"):
        machines.install(replace(WORKER, name=name))
    assert not Path("calls").exists()


@pytest.mark.parametrize("command", ["", "login 'open", "login {node}", "no-such-program"])
def test_an_invalid_command_is_refused(wheel: Wheel, command: str):
    with pytest.raises(ConfigError, match="--command"):
        Machines(command, wheel, PATIENCE)


def test_the_script_has_the_syntax_of_an_old_system_python():
    assert ast.parse(Path(steps.__file__).read_text(), feature_version=(3, 9)).body
