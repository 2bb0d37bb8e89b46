"""`zlayerd systemd print`: what stands in the units."""

import json
import subprocess
from pathlib import Path
from typing import Any

import pytest

from tests.requirements import require
from tests.systemd_units import service_settings
from tests.unit.cli.running import Zlayerd
from zlayer_native.node.setup.unit_text import Unit

SERVER = ["--server", "10.0.0.1:3670"]


def config_file(folder: Path, document: dict[str, Any]) -> Path:
    path = folder / "zlayer.json"
    path.write_text(json.dumps(document))
    return path


@pytest.mark.parametrize(
    "args",
    [
        ["server", "--raft", "10.0.0.1:3671"],
        ["server", "--set", "cluster.mode=single-node", "--data-dir", "/srv/zlayer"],
        ["server", "--data-dir", "/srv/zlayer", "--join", "/etc/zlayer/token", *SERVER],
        ["worker", *SERVER, "--token-file", "/etc/zlayer/token", "--user", "root"],
        ["worker", *SERVER, "--set", 'cluster.labels={"zone": "a"}'],
        ["worker", *SERVER, "--guard"],
    ],
    ids=" ".join,
)
def test_systemd_has_nothing_to_say_against_a_unit(alone: Zlayerd, tmp_path: Path, args: list[str]):
    require(**{"systemd-analyze": "systemd"})
    unit = tmp_path / "zlayerd-printed.service"
    unit.write_text(alone("systemd", "print", *args).out)
    done = subprocess.run(
        ["systemd-analyze", "verify", "--man=no", str(unit)],
        capture_output=True,
        text=True,
        check=False,
    )
    # It also tells of units of this machine that have nothing to do with this one.
    said = [line for line in done.stderr.splitlines() if unit.stem in line]
    # Since systemd 254; older ones say that they ignore it.
    assert [line for line in said if "'DelegateSubgroup'" not in line] == []


def test_the_daemon_finds_its_files_wherever_it_is_started(
    alone: Zlayerd, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
):
    path = config_file(tmp_path, {"cluster": {"mode": "single-node"}})
    monkeypatch.chdir(tmp_path)
    monkeypatch.setenv("ZLAYER_DATA_DIR", "/of/this/shell")
    found = service_settings(alone("systemd", "print", "server", "-c", path.name).out)
    program, *args = found["ExecStart"].split()
    assert Path(program).is_absolute()
    assert args[-5:] == ["server", "--config", str(path), "--data-dir", "/var/lib/zlayerd"]
    assert found["StateDirectory"] == "zlayerd"

    path = config_file(
        tmp_path, {"data_dir": "/srv/zlayer", "cluster": {"mode": "worker-tier", "role": "worker",
                   "servers": ["a:1"], "token_file": "/etc/token"}}
    )  # fmt: skip
    found = service_settings(alone("systemd", "print", "worker", "-c", path).out)
    assert "--data-dir" not in found["ExecStart"]
    assert "StateDirectory" not in found
    assert found["LoadCredential"] == "token:/etc/token"
    assert found["ExecStart"].endswith(" --token-file ${CREDENTIALS_DIRECTORY}/token")


def test_a_daemon_with_replicas_has_time_to_move_them(alone: Zlayerd):
    def print_unit(*args: str) -> dict[str, str]:
        return service_settings(alone("systemd", "print", *args).out)

    stop = ["--set", "services.stop_timeout=10m"]
    # A minute for tasks to end, and two for their checkpoints to be stored.
    assert int(print_unit("worker", *SERVER, *stop)["TimeoutStopSec"]) > 600 + 60 + 120
    single = ["--set", "cluster.mode=single-node"]
    assert int(print_unit("server", *single, *stop)["TimeoutStopSec"]) > 600
    # Without replicas there is nothing to wait for, and a sandbox harms nobody.
    for args in (["server", *stop], ["server", *single, "--set", "services.enabled=false"]):
        found = print_unit(*args)
        assert int(found["TimeoutStopSec"]) < 60
        assert found["NoNewPrivileges"] == "yes"


def test_the_oom_killer_spares_the_daemons_and_the_guard(alone: Zlayerd):
    worker = ["worker", *SERVER, "--data-dir", "/srv/zlayer"]
    for args in (["server"], worker, [*worker, "--guard"]):
        assert int(service_settings(alone("systemd", "print", *args).out)["OOMScoreAdjust"]) < -500


def test_only_the_unit_of_the_guard_puts_it_beside_the_replicas(alone: Zlayerd):
    args = ["systemd", "print", "worker", *SERVER, "--data-dir", "/srv/zlayer"]
    guard = alone(*args, "--guard").out
    assert service_settings(guard)["DelegateSubgroup"] == "zlayer-guard"
    assert "WantedBy=zlayerd-worker.service" in guard
    # systemd could not start the daemon again while limits below its unit are in force.
    assert "DelegateSubgroup" not in service_settings(alone(*args).out)
    done = alone("systemd", "print", "server", "--guard", code=2)
    assert "this daemon runs no replicas" in done.err


def test_words_and_paths_mean_what_they_say(alone: Zlayerd):
    files = [word for key in ("cert", "key") for word in ("--set", f'http.{key}_file=/a "$b\\c%')]
    unit = alone("systemd", "print", "server", *files)
    assert r'--set "http.cert_file=/a \"$$b\\c%%"' in unit.out
    done = alone("systemd", "print", "server", "--data-dir", "/srv/50% off", code=1)
    assert "'/srv/50% off': some of these characters are special in a systemd unit" in done.err


def test_a_configuration_of_the_other_role_is_refused(alone: Zlayerd, tmp_path: Path):
    path = config_file(tmp_path, {"cluster": {"mode": "single-node"}})
    assert "no workers" in alone("systemd", "print", "worker", "-c", path, code=2).err


@pytest.mark.parametrize(
    ("program", "folder", "is_private"),
    [
        ("/opt/tmp/zlayerd", "/var/lib/zlayer", True),
        ("/tmp/venv/bin/zlayerd", "/var/lib/zlayer", False),
        ("/opt/zlayerd", "/var/tmp/zlayer", False),
    ],
)
def test_the_sandbox_hides_neither_the_program_nor_its_data(
    program: str, folder: str, is_private: bool
):
    unit = Unit(role="server", command=[program], user="zlayer", folders=[Path(folder)])
    assert ("PrivateTmp" in service_settings(unit.text())) == is_private


@pytest.mark.parametrize(
    ("said", "has_token", "warns"),
    [
        ("systemd 245 (245.4-4ubuntu3)", True, True),
        ("systemd 245 (245.4-4ubuntu3)", False, False),
        ("systemd 247 (247.3-7)", True, False),
        ("something else", True, False),
        (None, True, False),
    ],
)
def test_a_systemd_too_old_for_a_token_is_named(
    alone: Zlayerd, tmp_path: Path, said: str | None, has_token: bool, warns: bool
):
    if said is not None:
        (tmp_path / "systemctl").write_text(f"#!/bin/sh\necho '{said}'\n")
        (tmp_path / "systemctl").chmod(0o755)
    alone.monkeypatch.setenv("PATH", str(tmp_path))
    token = ["--token-file", "/etc/zlayer/token"] if has_token else []
    done = alone("systemd", "print", "worker", *SERVER, *token, "--data-dir", "/var/lib/w")
    assert ("needs systemd 247" in done.out) == has_token
    assert ("has systemd 245, and a unit with a token needs 247" in done.err) == warns
    assert bool(done.err) == warns


def test_a_worker_keeps_the_folder_of_a_server_and_is_warned(alone: Zlayerd):
    done = alone("systemd", "print", "worker", *SERVER)
    assert service_settings(done.out)["StateDirectory"] == "zlayerd"
    assert "another --data-dir" in done.err


@pytest.mark.parametrize("user", ["me\nNice=5", "me\r", "%h", "me\\", ""])
def test_an_invalid_user_name_is_rejected(alone: Zlayerd, user: str):
    assert "--user" in alone("systemd", "print", "worker", *SERVER, "--user", user, code=1).err


def test_control_characters_of_a_command_stay_text():
    unit = Unit(role="worker", command=["/z", "a\rb\x1b\udcff"], user="AD\\me", folders=[])
    assert 'ExecStart=/z "a\\x0db\\x1b\\xff"\n' in unit.text()


@pytest.mark.parametrize("folder", ["/var/lib/a:b", "/var/lib/../../srv/a"])
def test_a_folder_that_systemd_would_misread_is_not_left_to_it(alone: Zlayerd, folder: str):
    unit = alone("systemd", "print", "worker", *SERVER, "--data-dir", folder).out
    assert "StateDirectory" not in unit
    assert f"install -d -m 0700 -o zlayer {folder}\n" in unit


def test_a_relative_folder_in_the_configuration_is_refused(alone: Zlayerd):
    told = alone("systemd", "print", "worker", *SERVER, "--set", "data_dir=state", code=1).err
    assert "absolute path" in told


@pytest.mark.parametrize(
    "role", [["worker", *SERVER], ["server", "--set=cluster.mode=single-node"]]
)
def test_an_account_for_replicas_makes_the_daemon_root(alone: Zlayerd, role: list[str]):
    assert "set services.user" in alone("systemd", "print", *role).out
    args = ["systemd", "print", *role, "--set", "services.user=apps"]
    for unit in (alone(*args), alone(*args, "--guard")):
        found = service_settings(unit.out)
        assert (found["User"], found["StateDirectoryMode"]) == ("root", "0711")
    assert "only root can run replicas as apps" in alone(*args, "--user", "zlayer", code=2).err


@pytest.mark.parametrize("mode", ["single-node", "raft", "static"])
@pytest.mark.parametrize(
    ("dns", "api", "may_bind"), [(53, 3669, True), (3653, 443, True), (1024, 3669, False)]
)
def test_a_server_with_replicas_may_bind_a_low_port_if_it_has_one(
    alone: Zlayerd, tmp_path: Path, mode: str, dns: int, api: int, may_bind: bool
):
    peer = {"id": 1, "api_addr": f"10.0.0.1:{api}"}
    rest = {
        "single-node": {},
        "raft": {"node_id": 1, "peers": [peer | {"raft_addr": "10.0.0.1:3671"}]},
        "static": {"node_id": 1, "peers": [peer]},
    }
    document = {"cluster": {"mode": mode, **rest[mode]}, "dns": {"bind": f"10.0.0.1:{dns}"}}
    if mode == "single-node":
        document["http"] = {"bind": f"127.0.0.1:{api}"}
    printed = alone("systemd", "print", "server", "-c", config_file(tmp_path, document)).out
    expected = "CAP_NET_BIND_SERVICE" if may_bind else None
    assert service_settings(printed).get("AmbientCapabilities") == expected


@pytest.mark.parametrize("guard", [[], ["--guard"]])
def test_replicas_get_their_disks_accounts_and_limits(alone: Zlayerd, guard: list[str]):
    unit = alone("systemd", "print", "worker", *SERVER, "--data-dir", "/disk/zlayer", *guard).out
    settings = {
        key: value.split() for key, _, value in (line.partition("=") for line in unit.splitlines())
    }
    assert {"remote-fs.target", "nss-user-lookup.target"} <= set(settings["After"])
    assert guard or "zlayerd.service" in settings["After"]
    assert "/disk/zlayer" in settings["RequiresMountsFor"]
    assert settings["LimitMEMLOCK"] == ["infinity"]
