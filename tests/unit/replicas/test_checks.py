"""Each defect of a machine is named, with a command that mends it."""

import asyncio
import contextlib
import os
import subprocess
import sys
import time
from dataclasses import replace
from functools import partial
from pathlib import Path
from typing import Any

import pytest

from tests.harness import eventually
from tests.patience import PATIENCE
from tests.unit.replicas.check_subjects import RESTART, WORKER, programs
from zlayer_native.replicas.checks import containers, installation, node, resources
from zlayer_native.replicas.containers import oci, support
from zlayer_native.system.machine import gpus


def answering(value: Any) -> Any:
    async def answer(*_: Any, **__: Any) -> Any:
        return value

    return answer


def test_missing_packages_are_named_for_this_system(tmp_path, monkeypatch):
    programs(tmp_path, monkeypatch, dnf="")
    found = asyncio.run(containers.check_containers(WORKER))
    assert [one["fix"] for one in found] == [f"dnf install -y crun podman && {RESTART}"] * 2


@pytest.mark.parametrize(
    ("setting", "value", "cause", "fix"),
    [
        ("user.max_user_namespaces", "0", "turned off", "user.max_user_namespaces=15000"),
        ("kernel.apparmor_restrict_unprivileged_userns", "1", "AppArmor", "zlayerd setup worker"),
    ],
)
def test_a_pull_without_user_namespaces_is_explained(
    tmp_path, monkeypatch, setting: str, value: str, cause: str, fix: str
):
    programs(tmp_path, monkeypatch, crun="", podman="", unshare="echo no $1 >&2; exit 1")
    monkeypatch.setattr(os, "geteuid", lambda: 1000)
    monkeypatch.setattr(support, "try_container", answering(""))
    monkeypatch.setattr(containers, "_sysctl", {setting: value}.get)
    sandboxes, images = asyncio.run(containers.check_containers(WORKER))
    assert (sandboxes["status"], images["status"]) == ("ok", "failed")
    assert cause in images["detail"]
    assert "no --map-root-user" in images["detail"]
    assert fix in images["fix"]
    assert asyncio.run(support.find_support(tmp_path)) != "images", "the start finds it too"


@pytest.mark.parametrize(
    ("version", "controllers", "status"),
    [(257, ["cpu", "memory"], "ok"), (257, [], "failed"), (252, [], "warning")],
)
def test_hard_limits_need_the_guards_controllers(
    tmp_path, monkeypatch, version: int, controllers: list[str], status: str
):
    programs(tmp_path, monkeypatch, systemctl=f"echo systemd {version}")
    (tmp_path / "controllers").write_text("cpu io memory")
    monkeypatch.setattr(resources, "_CONTROLLERS", tmp_path / "controllers")
    monkeypatch.setattr(resources, "_isolation", answering({"controllers": controllers}))
    assert asyncio.run(resources.check_limits(WORKER))["status"] == status


def test_gpus_need_the_extra_and_a_cdi_file(tmp_path, monkeypatch):
    monkeypatch.setattr(gpus, "CONTROL_DEVICE", tmp_path)
    with monkeypatch.context() as without:
        without.setattr("importlib.util.find_spec", lambda _: None)
        assert "nvidia-ml-py" in asyncio.run(resources.check_gpus(WORKER, runs_images=True))["fix"]
    monkeypatch.setattr(gpus, "CONTROL_DEVICE", tmp_path / "none")
    monkeypatch.setattr(gpus, "find_gpus", answering({"GPU-unknown": None}))
    assert asyncio.run(resources.check_gpus(WORKER, runs_images=False))["status"] == "ok"
    assert "cdi generate" in asyncio.run(resources.check_gpus(WORKER, runs_images=True))["fix"]


def test_a_package_that_is_newer_than_the_daemon_needs_a_restart(tmp_path, monkeypatch):
    subject = replace(WORKER, pid=os.getpid(), runs_replicas=False)
    monkeypatch.setattr(sys, "path", [str(tmp_path)])
    monkeypatch.setattr(installation, "_PACKAGE", tmp_path)
    (record := tmp_path / "zlayer_native-9.dist-info/RECORD").parent.mkdir()
    record.touch()
    assert installation.check_restart(subject)["fix"] == RESTART
    for moment in (0, time.time() + 86_400):  # The latter after the clock was set back.
        os.utime(record, (moment, moment))
        assert installation.check_restart(subject)["status"] == "ok"


def test_a_full_disk_and_an_open_key_are_found(tmp_path, monkeypatch):
    (folder := tmp_path / "data").mkdir(0o700)
    (folder / "admin.token").touch()
    (folder / "admin.token").chmod(0o644)
    monkeypatch.setattr("shutil.disk_usage", lambda _: (100 << 30, 100 << 30, 1 << 20))

    def failed() -> dict[str, str]:
        checks = node.check_node(role="server", data_dir=str(folder), runs_replicas=False)
        return {one["name"]: one["fix"] for one in asyncio.run(checks) if one["status"] == "failed"}

    subprocess.run(["sh", "-c", failed()["data-folder"]], check=True)
    assert failed() == {"disk": ""}


def test_a_test_container_that_took_too_long_is_tried_again(tmp_path, monkeypatch):
    programs(tmp_path, monkeypatch, crun="", podman="", unshare="")
    limits, announced = [], []

    async def slow_at_first(_, *, with_overlay, secs):
        limits.append(secs)
        return "" if limits[2:] else "a test container did not end within 30 s"

    monkeypatch.setattr(support, "try_container", slow_at_first)
    assert asyncio.run(support.find_support(tmp_path)) is None
    asyncio.run(support.keep_testing(tmp_path, announced.append))
    assert (limits, announced) == ([None, 60, 120], ["images"])


@pytest.mark.parametrize("is_starting", [False, True])
async def test_a_cancelled_test_container_leaves_no_process_and_no_folder(
    tmp_path, monkeypatch, is_starting
):
    @contextlib.contextmanager
    def launcher_with_a_busy_child(container, *_):
        folder = container["folder"]
        child = f"while :; do mkdir -p {folder}/$((i += 1)); touch {tmp_path}/started; done"
        with Path(os.devnull).open() as inherited:
            yield ["/bin/sh", "-c", f"/bin/sh -c '{child}' & wait"], inherited.fileno()

    monkeypatch.setattr(oci, "launcher", launcher_with_a_busy_child)
    test = asyncio.create_task(support.try_container(tmp_path, with_overlay=False))
    wait = partial(eventually, (tmp_path / "started").exists, within=PATIENCE, what="the child")
    if is_starting:
        await asyncio.sleep(0)
        wait()  # This blocks the event loop before it has connected the launcher's pipes.
    else:
        await asyncio.to_thread(wait)
    test.cancel()
    with pytest.raises(asyncio.CancelledError):
        await test
    await asyncio.sleep(0.1)  # A child that survived would make the folder again.
    assert [path.name for path in tmp_path.iterdir()] == ["started"]


def test_every_link_on_the_way_to_the_interpreter_is_checked(tmp_path):
    for folder in ("venv", "home", "opt"):
        (tmp_path / folder).mkdir()
    (tmp_path / "opt/python").touch()
    (tmp_path / "home/versions").symlink_to(tmp_path / "opt")
    (tmp_path / "venv/python3").symlink_to(tmp_path / "home/versions/python")
    (tmp_path / "venv/python").symlink_to("python3")
    chain = installation.link_chain(tmp_path / "venv/python")
    names = ["venv/python", "venv/python3", "home/versions/python", "opt/python"]
    assert chain == [tmp_path / name for name in names]
