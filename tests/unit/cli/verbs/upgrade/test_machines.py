"""The real script and transport, on a machine whose systemd and pip are shell scripts."""

from __future__ import annotations

import ast
import fcntl
import os
import re
import shlex
import sys
from dataclasses import replace
from pathlib import Path

import pytest

from tests.patience import PATIENCE
from tests.unit.cli.verbs.upgrade.fakes import NEW, OLD, make_wheel
from zlayer_native.cli.verbs.upgrade.daemons import Daemon
from zlayer_native.cli.verbs.upgrade.machines import (
    SSH,
    MachineFailed,
    Machines,
    MachineUnavailable,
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
        *ExecStart*worker) echo "{ path=$PWD/zlayerd ; argv[]=zlayerd worker }";;
        *ActiveState*) echo active;;
        *ExecMain*) echo 0;;
        *NRestarts*) echo 2;;
    esac""",
    "python": """case "$*" in
        *sysconfig*) echo "$PWD/packages";;
        *--report*) echo '{"install": [{"requested": false,'
            echo '"metadata": {"name": "uv", "version": "9"}}]}';;
        *--target*) mkdir "${10}";;
        *--force-reinstall*) "$PYTHON" -Sm zipfile -e "$9" packages;;
        *probe.py*) echo '{"cluster_id": "c", "node_id": 1000,'
            echo '"levels": [1, 8], "keeps_replicas": true}';;
    esac""",
}


@pytest.fixture
def wheel(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Wheel:
    monkeypatch.chdir(tmp_path)
    monkeypatch.setenv("PATH", str(tmp_path), prepend=os.pathsep)
    monkeypatch.setenv("PYTHON", sys.executable)
    Path("packages/typer").mkdir(parents=True)
    for name, script in _PROGRAMS.items():
        Path(name).write_text(_HEADER + script)
        Path(name).chmod(0o700)
    return Wheel.read(make_wheel(tmp_path, NEW))


@pytest.fixture
def machines(wheel: Wheel) -> Machines:
    return Machines("login {host} --name={name}", wheel, PATIENCE)


def calls(word: str) -> list[str]:
    return [line for line in Path("calls").read_text().splitlines() if word in line]


def test_a_check_leaves_nothing_and_a_wheel_is_installed_only_once(machines: Machines):
    assert not machines.check(WORKER, "c").has_wheel
    assert calls("login") == ["login fd00::1 --name=w1"]
    assert [path.name for path in Path("packages").iterdir()] == ["typer"]
    machines.install(WORKER)
    machines.install(WORKER)
    (installation,) = calls("--force-reinstall")
    assert installation.endswith(".whl uv==9")
    findings = machines.check(WORKER, "c")
    assert (findings.has_wheel, findings.runs_wheel) == (True, False)
    Path("packages/zlayer_native/__init__.py").write_text("another build of the same version")
    assert not machines.check(WORKER, "c").has_wheel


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
