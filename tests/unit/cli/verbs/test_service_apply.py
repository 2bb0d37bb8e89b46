"""`zlayerd service apply`: several files, warnings, and what `--wait` shows and calls done."""

import time
from pathlib import Path
from typing import Any

import pytest

from tests.unit.cli.fake_cluster import FakeCluster
from tests.unit.cli.running import Zlayerd
from tests.unit.model.services.fake_services import FakeServices
from zlayer_native.model.services import parse_service, rollout, to_spec
from zlayer_native.model.workload.image_health import CHECK_NOT_RUN, health_warning

WEB = "name: web\nexec: [web]\n"
APPLY = ("service", "apply", "-f", "-", "--wait")


@pytest.fixture
def services(cluster: FakeCluster, monkeypatch: pytest.MonkeyPatch) -> FakeServices:
    monkeypatch.setattr(rollout, "QUIET_SECS", 0)
    cluster.state.services.add("web", dict(to_spec(parse_service({"name": "a", "exec": ["web"]}))))
    cluster.state.services.waits_for_change = True
    return cluster.state.services


def test_several_files_and_a_folder(
    zlayerd: Zlayerd, services: FakeServices, tmp_path: Path
) -> None:
    folder = tmp_path / "my services"
    folder.mkdir()
    for file in (tmp_path / "c.yaml", folder / "a.yaml", folder / "b.yml"):
        file.write_text(f"name: {file.stem}\nexec: [x]\n")
    files = ("-f", tmp_path / "c.yaml", "-f", folder)
    assert f"+++ b ({folder}/b.yml)" in zlayerd("service", "diff", *files, code=1).out
    zlayerd("service", "apply", *files, "-f", "-", stdin="name: wrong", code=1)
    assert services.changes == []
    assert zlayerd("service", "apply", *files, "-o", "name").out == "c\na\nb\n"
    zlayerd.monkeypatch.setenv("ZLAYER_CLI_SERVICE_APPLY_FILE", str(folder))
    assert zlayerd("service", "apply", "-o", "name").out == "a\nb\n"


@pytest.mark.parametrize("form", ["table", "name", "json"])
def test_a_warning_is_shown_in_every_format(
    zlayerd: Zlayerd, services: FakeServices, form: str
) -> None:
    done = zlayerd("service", "apply", "-f", "-", "-o", form, stdin=WEB + "restart: never")
    assert "so the program runs again" in (done.out if form == "json" else done.err)


def test_the_cause_and_the_last_lines_are_shown_once(
    zlayerd: Zlayerd, services: FakeServices
) -> None:
    failing = {"state": "unhealthy", "detail": "exit code 1"}
    services.replicas = {0: failing, 1: failing}
    services.output = {0: [(n, "stderr", f"line {n}\n") for n in range(30)]}
    services.progress = [{"phase": "rolling", "ready": 0}, {}, {}, {"phase": "held"}]
    told = zlayerd(*APPLY, stdin=f"{WEB}---\nname: mail\nexec: [x]", code=3).err
    assert told.splitlines() == [
        "web: rolling, 0 of 2 ready",
        "web.0 on w00: exit code 1",
        *(f"  web.0 | line {n}" for n in range(20, 30)),
        "web is held, and has no earlier version to roll back to",
        "hint: `zlayerd service logs web` shows the whole output",
        "not applied: mail",
    ]


def crash_log(seconds_ago: int) -> list[tuple[int, str, str]]:
    at_ms = int((time.time() - seconds_ago) * 1000)
    return [
        (at_ms, "guard", "started as process 7\n"),
        (at_ms, "stderr", "no such table"),
        (at_ms, "guard", 'ended: {"reason":"code","code":9}\n'),
        (at_ms, "guard", "started as process 8\n"),
        (at_ms, "stdout", "listening\n"),
    ]


@pytest.mark.parametrize(("seconds_ago", "is_shown"), [(0, True), (3600, False)])
@pytest.mark.parametrize("outcome", ["restarted", "replaced"])
def test_a_failure_between_two_reads_is_shown_unless_it_was_before_the_change(
    zlayerd: Zlayerd, services: FakeServices, outcome: str, seconds_ago: int, is_shown: bool
) -> None:
    if outcome == "restarted":
        services.replicas = {1: {"restarts": 1, "since_ms_ago": 10}}
    else:
        services.former, services.former_fields = [1], {"stop_cause": "failed"}
    services.output = {1: crash_log(seconds_ago)}
    *failure, last = zlayerd(*APPLY, stdin=WEB).err.splitlines()
    node = "w01" if outcome == "restarted" else "w09"
    assert failure == [f"web.1 on {node}: exit code 9", "  web.1 | no such table"] * is_shown
    assert last == "web: done, 2 of 2 ready"


def test_a_probe_that_fails_in_the_first_seconds_is_not_shown(
    zlayerd: Zlayerd, services: FakeServices
) -> None:
    services.replicas = {0: {"state": "starting", "detail": "refused", "since_ms_ago": 900}}
    services.progress = [{"phase": "rolling"}, {"phase": "done"}]
    assert "refused" not in zlayerd(*APPLY, stdin=WEB).err


@pytest.mark.parametrize(
    ("args", "change", "told"),
    [
        (APPLY, {"version": 2}, "web was changed meanwhile: version 2 replaces 1"),
        (APPLY, {"intent": "stop", "running": 0}, "web is stopped"),
        (("service", "restart", "web", "--wait"), {"intent": "stop", "running": 0}, "is stopped"),
        (("service", "stop", "web", "--wait"), {"intent": "run"}, "web was started again"),
    ],
)
def test_a_change_that_was_overruled_is_not_done(
    zlayerd: Zlayerd, services: FakeServices, args: tuple[str], change: dict[str, Any], told: str
) -> None:
    services.specs["web"][2] = services.specs["web"][1]
    services.progress = [change]
    assert told in zlayerd(*args, stdin=WEB, code=3).err


def test_rm_waits_until_the_service_is_gone(
    zlayerd: Zlayerd, services: FakeServices, monkeypatch: pytest.MonkeyPatch
) -> None:
    remove = ("service", "rm", "web", "--yes", "--wait", "--deadline", "0s")
    with monkeypatch.context() as patch:
        patch.setattr(services, "_carry_out", lambda *_: None)
        services.views["web"]["intent"] = "remove"
        assert "2 replicas still run" in zlayerd(*remove, code=1).err
    services.notes = ["order: stop_first"]
    done = zlayerd(*remove)
    assert (done.out, done.err) == ("web: being removed, 0 to stop\n", "web: removed\n")


@pytest.mark.parametrize(
    ("replica", "test", "is_warned"),
    [
        ({}, ["CMD", "true"], True),
        ({}, ["NONE"], False),
        ({}, None, False),
        ({"lane": {}}, ["CMD", "true"], False),
        ({"spec": {"health": {"probe": {}}}}, ["CMD", "true"], False),
    ],
)
def test_only_a_service_without_a_probe_is_told_of_its_images_check(
    replica: dict[str, Any], test: list[str] | None, is_warned: bool
) -> None:
    warning = health_warning({"spec": {}, **replica}, {"Healthcheck": {"Test": test}})
    assert warning == CHECK_NOT_RUN * is_warned
