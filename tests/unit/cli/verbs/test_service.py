"""`zlayerd service`: what it prints in each form, what it changes, and how it waits."""

import json
from pathlib import Path
from typing import Any

import pytest
import yaml

from tests.unit.cli.fake_cluster import FakeCluster
from tests.unit.cli.running import ZLAYERD, Zlayerd
from tests.unit.cli.scripted import SILENCE, problem, said, scripted
from tests.unit.cli.terminal import terminal
from tests.unit.model.services.fake_services import FakeServices
from zlayer_native.cli.verbs.service import file as service_file
from zlayer_native.client.http import http_backend as backend
from zlayer_native.errors import NoLeader
from zlayer_native.model.services import parse_service, rollout, to_spec
from zlayer_native.model.workload.remedies import remedy_for

WEB = {"name": "web", "exec": ["web"], "ports": {"http": "auto"}}
TWO = "name: web\nexec: [web]\n---\nname: mail\npython: shop.mail:main\nreplicas: 4\n"


@pytest.fixture
def services(cluster: FakeCluster) -> FakeServices:
    """The cluster's services: `web`, as it is declared above."""
    cluster.state.services.add("web", dict(to_spec(parse_service(WEB))))
    cluster.state.services.waits_for_change = True
    return cluster.state.services


@pytest.fixture
def file(tmp_path: Path) -> Path:
    path = tmp_path / "services.yaml"
    path.write_text(TWO)
    return path


@pytest.fixture(autouse=True)
def _quick(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(rollout, "QUIET_SECS", 0)


def test_a_list(zlayerd: Zlayerd, services: FakeServices) -> None:
    waits = "health of api.1, 41 s of 300 s"
    verdict = {"health": "degraded", "reason": "1 of 2 ready", "alarm": True}
    services.add("api", phase="rolling", ready=1, pending=1, message=waits, verdict=verdict)
    header, first, second = zlayerd("service", "ls").rows
    assert header == ["NAME", "KIND", "STATE", "READY", "PENDING", "VERSION", "HEALTH", "REASON"]
    assert first == ["api", "service", "rolling", "1/2", "1", "1", "degraded", "1 of 2 ready"]
    assert second == ["web", "service", "running", "2/2", "0", "1", "unknown", "no verdict"]
    assert zlayerd("service", "ls", "-o", "wide").rows[1][-1] == waits
    assert zlayerd("service", "ls", "-o", "name").out == "api\nweb\n"
    assert zlayerd("service", "ls", "--limit", 1, "-o", "name").out == "api\n"
    assert "REVISION" in zlayerd("service", "ls", "-o", "wide").out
    page = json.loads(zlayerd("service", "ls", "-o", "json").out)
    assert page["items"] == [services.views["api"], services.views["web"]]


@pytest.mark.parametrize(
    ("fields", "state"),
    [
        ({"ready": 1}, "degraded"),
        ({"paused": True, "phase": "rolling"}, "paused"),
        ({"intent": "stop"}, "stopping"),
        ({"intent": "stop", "running": 0}, "stopped"),
        ({"intent": "remove"}, "removing"),
        ({"phase": "rolled_back"}, "rolled_back"),
        ({"phase": "rolled_back", "ready": 1}, "degraded"),
    ],
)
def test_a_state_is_one_word(
    zlayerd: Zlayerd, services: FakeServices, fields: dict[str, Any], state: str
) -> None:
    services.add("web", **fields)
    assert zlayerd("service", "ls").rows[1][2] == state


def test_an_empty_service_list_prints_a_hint(zlayerd: Zlayerd) -> None:
    assert "zlayerd service apply" in zlayerd("service", "ls").err


def test_inspect_shows_every_default(zlayerd: Zlayerd, services: FakeServices) -> None:
    facts = dict(zlayerd("service", "inspect", "web").rows)
    assert (facts["state"], facts["ready"]) == ("running", "2 of 2, 0 pending")
    assert (facts["exec"], facts["ports.http"]) == ("web", "auto")
    assert (facts["update.healthy_for"], facts["disconnect.replace"]) == ("10s", "yes")
    assert "by anna" in facts["versions"]
    shown = yaml.safe_load(zlayerd("service", "inspect", "web", "-o", "yaml").out)
    assert to_spec(parse_service(shown["spec"])) == services.specs["web"][1]


def test_inspect_shows_what_did_not_count_after_a_cut(
    zlayerd: Zlayerd, services: FakeServices
) -> None:
    services.superseded = {
        "leader": 3,
        "at_ms": 1_795_578_079_000,
        "wanted": 7,
        "spec": services.specs["web"][1],
    }
    told = dict(zlayerd("service", "inspect", "web").rows)["superseded"]
    assert told.startswith("node 3 declared something else during a network partition")
    shown = yaml.safe_load(zlayerd("service", "inspect", "web", "-o", "yaml").out)
    assert parse_service(shown["superseded"]["spec"]).replicas == 7


def test_ps_says_where_replicas_are_and_why_some_are_not(
    zlayerd: Zlayerd, services: FakeServices
) -> None:
    services.add("web", wanted=3, pending=1, message="a node for web.2")
    done = zlayerd("service", "ps", "web")
    assert done.rows[1][:4] == ["web.0", "w00", "healthy", "1m1s ago"]
    assert done.rows[1][6:8] == ["http=20001", "10.0.0.10"]
    assert done.rows[-1] == ["3", "memory", "memory: wants 8 GiB, free 3.1 GiB (node w03)"]
    assert "waiting for a node for web.2\n1 of 3 replicas can't be placed\n" in done.err
    assert "no workers" not in done.err
    why = zlayerd("service", "ps", "web", "--why").rows
    assert why[-1] == ["1003", "w03", "memory", "memory: wants 8 GiB, free 3.1 GiB"]
    assert zlayerd("service", "ps", "web", "-o", "name").out == "web.0\nweb.1\n"
    assert "NODE ID" in zlayerd("service", "ps", "web", "-o", "wide").out
    assert json.loads(zlayerd("service", "ps", "web", "--why", "-o", "json").out)["nodes"]


def test_a_file_is_applied_in_its_order(
    zlayerd: Zlayerd, services: FakeServices, file: Path
) -> None:
    services.notes = ["order: stop_first, because a fixed port can't be used twice"]
    done = zlayerd("service", "apply", "-f", file)
    assert [(change["name"], change["dry_run"]) for change in services.changes] == [
        *(("web", True), ("mail", True)),
        *(("web", False), ("mail", False)),
    ]
    assert done.out.startswith("web: version 2, 2 wanted, 1 to start, 0 to stop, 1 pending\n")
    assert "mail (new): version 1, 4 wanted" in done.out
    assert "mail: order: stop_first" in done.err
    assert services.views["mail"]["wanted"] == 4
    assert services.specs["mail"][1]["run"] == {"python": "shop.mail:main"}


def test_standard_input_and_documents(zlayerd: Zlayerd, services: FakeServices) -> None:
    done = zlayerd("service", "apply", "-f", "-", "-o", "json", stdin=TWO)
    assert [item["name"] for item in json.loads(done.out)["items"]] == ["web", "mail"]


def test_a_dry_run_changes_nothing(zlayerd: Zlayerd, services: FakeServices, file: Path) -> None:
    done = zlayerd("service", "apply", "-f", file, "--dry-run")
    assert "mail (new): would be version 1" in done.out
    assert "memory: wants 8 GiB" in done.out
    assert [change["dry_run"] for change in services.changes] == [True, True]
    assert list(services.views) == ["web"]
    assert "--wait" in zlayerd("service", "apply", "-f", file, "--dry-run", "--wait", code=2).err


def test_a_wrong_file_applies_none_of_its_services(
    zlayerd: Zlayerd, services: FakeServices, file: Path
) -> None:
    file.write_text(TWO + "replica: 3\n")
    told = f"{file}:7: replica: unknown key, did you mean replicas?"
    assert told in zlayerd("service", "apply", "-f", file, code=1).err
    assert services.changes == []


def test_wait_ends_when_all_are_ready(zlayerd: Zlayerd, services: FakeServices, file: Path) -> None:
    services.progress = [
        {"phase": "rolling", "ready": 1},
        {"phase": "rolling", "ready": 1},
        {"phase": "done", "ready": 1},
        {"ready": 2},
        {"ready": 4},
    ]
    done = zlayerd("service", "apply", "-f", file, "--wait")
    assert done.err.splitlines() == [
        "web: rolling, 1 of 2 ready",
        "web: waiting, 1 of 2 ready",
        "web: done, 2 of 2 ready",
        "mail: done, 4 of 4 ready",
    ]


@pytest.mark.parametrize("end", [{"phase": "rolled_back", "version": 1}, {"phase": "held"}])
def test_wait_exits_3_when_the_update_failed(
    zlayerd: Zlayerd, services: FakeServices, file: Path, end: dict[str, Any]
) -> None:
    services.progress = [{"phase": "rolling_back"}, {**end, "message": "web.1 failed"}]
    done = zlayerd("service", "apply", "-f", file, "--wait", code=3)
    assert "web.1 failed" in done.err
    assert list(services.views) == ["web"]  # What follows in the file is not applied.


def test_a_rollback_to_the_applied_version_counts_as_done(
    zlayerd: Zlayerd, services: FakeServices, file: Path
) -> None:
    services.views["web"].update(phase="rolled_back")
    file.write_text(json.dumps(WEB))
    assert "web: done, 2 of 2 ready" in zlayerd("service", "apply", "-f", file, "--wait").err


def test_wait_names_what_it_waited_for(
    zlayerd: Zlayerd, services: FakeServices, file: Path
) -> None:
    services.progress = [{"phase": "rolling", "message": "health of web.1, 9 s of 300 s"}]
    done = zlayerd("service", "apply", "-f", file, "--wait", "--timeout", "0s", code=1)
    assert "timed out after 0ms waiting for web: health of web.1, 9 s of 300 s" in done.err
    assert "the cluster keeps trying\nhint: `zlayerd service ps web`" in done.err


def test_a_change_ends_the_pause_of_a_wait(
    zlayerd: Zlayerd, services: FakeServices, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(rollout, "QUIET_SECS", 3600)
    services.progress = [{"phase": "rolling"}, {}, {}, {"phase": "done"}]
    assert "web: done" in zlayerd("service", "restart", "web", "--wait", "--timeout", "30s").err


def test_a_service_that_does_not_change_is_not_polled(
    zlayerd: Zlayerd, services: FakeServices, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(rollout, "QUIET_SECS", 3600)
    services.views["web"].update(phase="rolling")
    zlayerd("service", "restart", "web", "--wait", "--timeout", "2s", code=1)
    assert services.reads <= 3  # At the start, once the stream is open, and at the deadline.


def test_wait_works_when_the_stream_is_refused(
    zlayerd: Zlayerd, services: FakeServices, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(rollout, "QUIET_SECS", 0.2)
    monkeypatch.setattr("zlayer_native.api.routes.events.STREAMS_MAX", 0)
    services.progress = [{"phase": "rolling"}, {}, {"phase": "done"}]
    assert zlayerd("service", "restart", "web", "--wait").err.splitlines() == [
        "web: rolling, 2 of 2 ready",
        "web: done, 2 of 2 ready",
    ]


def test_wait_outlasts_an_election(
    zlayerd: Zlayerd, services: FakeServices, file: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    ask, elections = services.ask, [1, 2]

    def in_an_election(request: dict[str, Any]) -> dict[str, Any]:
        if "service" in request and elections and services.is_changed:
            elections.pop()
            raise NoLeader("no server leads")
        return ask(request)

    monkeypatch.setattr(services, "ask", in_an_election)
    file.write_text("name: web\nexec: [web]\n")
    assert zlayerd("service", "apply", "-f", file, "--wait").err.splitlines() == [
        "no server leads; trying again",
        "the server answers again",
        "web: done, 2 of 2 ready",
    ]
    assert elections == []


def test_wait_tells_of_a_server_that_was_killed(
    zlayerd: Zlayerd,
    cluster: FakeCluster,
    services: FakeServices,
    file: Path,
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    wait = service_file.wait_until_done

    def wait_in_vain(*args: Any) -> None:
        cluster.stop()
        wait(*args)

    monkeypatch.setattr(service_file, "wait_until_done", wait_in_vain)
    told = zlayerd("service", "apply", "-f", file, "--wait", "--timeout", "0s", code=1).err
    refused = f"can't connect to {cluster.url}: connection refused"
    assert told.splitlines()[-4:-1] == [
        f"{refused}; trying again",
        "not applied: mail",
        f"error: timed out after 0ms waiting for web, whose status is unknown: {refused}",
    ]


def test_wait_tells_of_a_server_that_is_paused(zlayerd: Zlayerd, file: Path) -> None:
    zlayerd.monkeypatch.setattr(backend, "TIMEOUT_SECS", 1)
    zlayerd.monkeypatch.setattr(backend.HttpBackend, "least_secs", 600)
    file.write_text("name: web\nexec: [web]\n")
    counts = dict.fromkeys(("version", "wanted", "start", "stop", "move", "pending"), 1)
    changed = {"name": "web", "revision": 7, "is_new": True, "reasons": [], "notes": [], **counts}
    missing = problem(404, "service_not_found", "there is no service web")
    with scripted([missing, said(changed), said(changed), SILENCE]) as server:
        addr = f"http://127.0.0.1:{server.port}"
        apply = ("service", "apply", "-f", file, "--wait", "--timeout", "1s", "--addr", addr)
        told = zlayerd(*apply, code=1).err
    assert told.count("trying again") == 1
    assert "error: timed out after 1s waiting for web, whose status is unknown: " in told
    assert "did not answer within 1 s" in told


def test_a_failed_update_leads_to_its_output(
    zlayerd: Zlayerd, services: FakeServices, file: Path
) -> None:
    services.former = [1]
    services.former_fields = {"version": 2}
    services.progress = [{"phase": "rolled_back", "version": 1}]
    services.output = {1: [(1, "stderr", "no such table\n")]}
    told = zlayerd("service", "apply", "-f", file, "--wait", code=3).err
    assert "web.1 | no such table\nhint: `zlayerd service logs web --previous`" in told
    assert zlayerd("service", "logs", "web", "--previous").out == "web.1 | no such table\n"


def test_diff_compares_with_every_default(
    zlayerd: Zlayerd, services: FakeServices, file: Path
) -> None:
    file.write_text("name: web\nexec: [web]\nports: {http: auto}\nstop: {timeout: 60}\n")
    done = zlayerd("service", "diff", "-f", file)
    assert (done.out, done.err) == ("", "")
    file.write_text("name: web\nexec: [web]\nreplicas: 3\nports: {http: 80}\n")
    done = zlayerd("service", "diff", "-f", file, code=1)
    changed = [line for line in done.out.splitlines() if line[:1] in "+-"]
    assert changed == [
        "--- web (cluster, version 1)",
        f"+++ web ({file})",
        "-replicas: 2",
        "+replicas: 3",
        "-  http: auto",
        "+  http: 80",
    ]
    assert done.err == "the cluster differs from the file: web\n"
    assert services.changes == []


def test_diff_of_a_new_service_and_of_a_wrong_file(
    zlayerd: Zlayerd, services: FakeServices, file: Path
) -> None:
    out = zlayerd("service", "diff", "-f", file, code=1).out
    assert "--- mail (cluster, version none)" in out
    assert "+python: shop.mail:main" in out
    file.write_text("name: web\n")
    assert "there is nothing to run" in zlayerd("service", "diff", "-f", file, code=2).err
    file.write_text(TWO)
    refused = zlayerd("service", "diff", "-f", file, "--addr", "http://127.0.0.1:1", code=6)
    assert "can't connect" in refused.err


@pytest.mark.parametrize(
    ("wanted", "verb", "count"),
    [
        ("web=6", {"scale": {"replicas": 6}}, 6),
        ("web 3", {"scale": {"replicas": 3}}, 3),
        ("web=0", {"scale": {"replicas": 0}}, 0),
        ("web=+3", {"scale_by": {"by": 3}}, 5),
        ("web=-1", {"scale_by": {"by": -1}}, 1),
    ],
)
def test_scale_changes_the_number_of_replicas(
    zlayerd: Zlayerd, services: FakeServices, wanted: str, verb: dict[str, Any], count: int
) -> None:
    assert f"web: version 1, {count} wanted" in zlayerd("service", "scale", *wanted.split()).out
    assert services.changes[0]["verb"] == verb


@pytest.mark.parametrize("wanted", ["web", "web=", "web=a", "=3", "web=1.5", "web==3"])
def test_scale_wants_a_name_and_a_number(
    zlayerd: Zlayerd, services: FakeServices, wanted: str
) -> None:
    assert "is not of the form web=6" in zlayerd("service", "scale", wanted, code=2).err
    assert services.changes == []


@pytest.mark.parametrize(
    ("args", "verb"),
    [
        (["restart", "web"], "restart"),
        (["stop", "web"], "stop"),
        (["start", "web"], "start"),
        (["pause", "web"], "pause"),
        (["resume", "web"], "resume"),
        (["rollback", "web"], {"roll_back": {"to": None}}),
        (["rollback", "web", "--to", "1"], {"roll_back": {"to": 1}}),
        (["rebalance", "web", "--max-moves", "3"], {"rebalance": {"max_moves": 3}}),
        (["rm", "web", "-y"], "remove"),
    ],
)
def test_each_subcommand_requests_its_change(
    zlayerd: Zlayerd, services: FakeServices, args: list[str], verb: Any
) -> None:
    answer = json.loads(zlayerd("service", *args, "-o", "json").out)
    assert answer["name"] == "web"
    assert [change["verb"] for change in services.changes] == [verb]


def test_rm_requires_yes_without_a_terminal(zlayerd: Zlayerd, services: FakeServices) -> None:
    assert "pass --yes" in zlayerd("service", "rm", "web", stdin="y\n", code=2).err
    assert list(services.views) == ["web"]


def test_rm_of_several_removes_all_or_none(zlayerd: Zlayerd, services: FakeServices) -> None:
    services.views["api"] = {**services.views["web"], "name": "api"}
    services.specs["api"] = services.specs["web"]
    zlayerd("service", "rm", "web", "typo", "--yes", code=4)
    assert list(services.views) == ["web", "api"]
    removed = json.loads(zlayerd("service", "rm", "web", "api", "web", "--yes", "-o", "json").out)
    assert [item["name"] for item in removed["items"]] == ["web", "api"]
    assert not services.views


@pytest.mark.parametrize(("keys", "code", "left"), [("y\n", 0, []), ("\n", 1, ["web"])])
def test_rm_asks_a_person(
    settings: dict[str, str], services: FakeServices, keys: str, code: int, left: list[str]
) -> None:
    with terminal([*ZLAYERD, "service", "rm", "web"], settings) as running:
        assert "stop its 2 replicas? [y/N]: " in running.read(until="[y/N]: ")
        running.type(keys)
        assert running.end() == code
    assert list(services.views) == left


@pytest.mark.parametrize("name", ["none", "../nodes", "-", ".."])
@pytest.mark.parametrize("verb", ["inspect", "ps", "restart", "rollback"])
def test_a_service_that_is_not_there_exits_4(
    zlayerd: Zlayerd, services: FakeServices, verb: str, name: str
) -> None:
    assert "there is no" in zlayerd("service", verb, "--", name, code=4).err


def test_a_version_that_is_not_kept_exits_4(zlayerd: Zlayerd, services: FakeServices) -> None:
    done = zlayerd("service", "rollback", "web", "--to", 9, code=4)
    assert "hint: `zlayerd service inspect NAME` lists the versions" in done.err


def test_logs_are_whole_lines_with_their_replica(zlayerd: Zlayerd, services: FakeServices) -> None:
    services.output = {
        0: [(1, "stdout", "half a "), (3, "stdout", "line\nand \x1b[2J more\n")],
        1: [(2, "guard", "started as process 7\n"), (4, "stdout", "no end")],
    }
    done = zlayerd("service", "logs", "web", "--since", "1h", "--replica", 0)
    assert done.out.splitlines() == ["web.0 | half a line", "web.0 | and \\x1b[2J more"]
    assert (
        "web.1 * started as process 7\nweb.0 | half a line\n"
        in zlayerd("service", "logs", "web").out
    )
    documents = zlayerd("service", "logs", "web", "-o", "json").out.splitlines()
    assert json.loads(documents[1])["text"] == "half a line"
    services.silent = {1}
    assert "web.1: its worker is not connected" in zlayerd("service", "logs", "web", code=3).err


def test_other_changes_wait_as_well(zlayerd: Zlayerd, services: FakeServices) -> None:
    done = zlayerd("service", "restart", "web", "--wait")
    assert done.err.endswith("web: done, 2 of 2 ready\n")
    services.views["web"]["ready"] = 1
    wait = ("--wait", "--timeout", "0s")
    assert (
        "timed out after 0ms waiting for web"
        in zlayerd("service", "scale", "web=+1", *wait, code=1).err
    )
    assert "--wait" in zlayerd("service", "rebalance", "web", "--dry-run", "--wait", code=2).err


def test_a_rebalance_fails_if_the_leader_says_so(zlayerd: Zlayerd, services: FakeServices) -> None:
    zlayerd("service", "rebalance", "web", "--wait")
    services.views["web"]["rebalance_failure"] = "0 of 1 replicas moved"
    told = zlayerd("service", "rebalance", "web", "--wait", code=3).err
    assert "web: 0 of 1 replicas moved" in told


def test_logs_point_to_the_output_of_a_rolled_back_update(
    zlayerd: Zlayerd, services: FakeServices
) -> None:
    services.former = [1]
    assert zlayerd("service", "logs", "web").err == ""
    services.views["web"].update(phase="rolled_back")
    assert "`zlayerd service logs web --previous`" in zlayerd("service", "logs", "web").err
    assert zlayerd("service", "logs", "web", "--previous").err == ""


def test_apply_says_how_to_find_the_address(
    zlayerd: Zlayerd, services: FakeServices, file: Path
) -> None:
    file.write_text(json.dumps(WEB))
    told = zlayerd("service", "apply", file, "--wait").err
    assert told.endswith("`zlayerd service endpoints web` shows where it listens\n")


def test_a_crash_is_shown_once_and_not_blamed_on_the_port(
    zlayerd: Zlayerd, services: FakeServices, file: Path
) -> None:
    waiting = "waiting for the program to listen on 127.0.0.1:20001"
    crash = "  File \"<frozen os>\", line 679, in __getitem__\nKeyError: 'GREETING'\n"
    services.replicas = {
        slot: {"version": 2, "state": "unhealthy", "detail": detail}
        for slot, detail in enumerate([waiting, "exit code 1"])
    }
    services.output = {slot: [(1, "stderr", f"pid {slot}\n{crash}")] for slot in (0, 1)}
    held = {"phase": "held", "message": f"web.0 on node w00: {waiting}"}
    services.progress = [{"phase": "rolling", "ready": 0}, {"ready": 1}, held]
    told = zlayerd("service", "apply", "-f", file, "--wait", code=3).err
    assert told.count("KeyError") == 1
    assert "another port" not in told
    assert "set GREETING with `env`" in told


@pytest.mark.parametrize(("since_ms", "is_shown"), [(100, False), (6000, True)])
def test_a_restarted_program_gets_time_to_listen(
    zlayerd: Zlayerd,
    services: FakeServices,
    file: Path,
    monkeypatch: pytest.MonkeyPatch,
    since_ms: int,
    is_shown: bool,
) -> None:
    waiting = "waiting for the program to listen on 127.0.0.1:20001"
    restarted = {"version": 2, "state": "starting", "restarts": 1, "since_ms_ago": 8000}
    services.output = {0: [(at_ms, "guard", "started as process 7\n") for at_ms in (1, 2000)]}
    monkeypatch.setattr("zlayer_native.model.text.cluster_clock.now", lambda: 2 + since_ms / 1000)
    services.replicas = {0: {**restarted, "detail": waiting}}
    held = {"phase": "held", "message": "web.0 on node w00: exit code 1"}
    services.progress = [{"phase": "rolling", "ready": 0}, {"ready": 1}, held]
    assert (waiting in zlayerd("service", "apply", file, "--wait", code=3).err) == is_shown


def test_colour_codes_are_removed_from_logs_and_reports(
    zlayerd: Zlayerd, services: FakeServices, file: Path
) -> None:
    coloured = "\x1b[31m\x1b[1;4mno database\x1b[0m"
    services.output = {0: [(1, "stderr", f"{coloured}\n")]}
    assert zlayerd("service", "logs", "web").out == "web.0 | no database\n"
    assert json.loads(zlayerd("service", "logs", "web", "-o", "json").out)["text"] == coloured
    services.replicas = {0: {"version": 2, "state": "unhealthy", "detail": "exit code 1"}}
    services.progress = [{"phase": "held", "message": "web.0 on node w00: exit code 1"}]
    assert "web.0 | no database\n" in zlayerd("service", "apply", file, "--wait", code=3).err


@pytest.mark.parametrize(
    ("state", "restarts", "has_hint"),
    [("unhealthy", 0, True), ("starting", 1, True), ("starting", 0, False), ("healthy", 1, False)],
)
def test_ps_points_to_the_output_of_a_failing_replica(
    zlayerd: Zlayerd, services: FakeServices, state: str, restarts: int, has_hint: bool
) -> None:
    services.replicas = {0: {"state": state, "restarts": restarts}}
    assert ("`zlayerd service logs web`" in zlayerd("service", "ps", "web").err) == has_hint


def test_a_program_that_has_exited_gets_no_advice_on_ports() -> None:
    cause = "waiting for the program to listen on 127.0.0.1:20001"
    assert remedy_for(cause, ["starting"], {}) is not None
    assert remedy_for(cause, ["starting"], {}, has_exited=True) is None


@pytest.mark.parametrize("declared", [{"env": {"PORT": "${PORT_HTTP}"}}, {"args": ["${PORT_A}"]}])
def test_a_program_that_is_told_its_port_gets_no_advice_on_ports(
    declared: dict[str, object],
) -> None:
    cause = "waiting for the program to listen on 127.0.0.1:20001"
    assert remedy_for(cause, ["starting"], declared) is None


def test_a_mounted_script_that_is_not_executable_gets_advice() -> None:
    cause = "could not start: /start.sh: it is not an executable file in the image"
    remedy = remedy_for(cause, [], {"image": "web", "artifact": {"name": "folder.tar"}})
    assert remedy is not None
    assert "chmod +x" in remedy.text


def test_a_fix_is_shown_once(zlayerd: Zlayerd, services: FakeServices, file: Path) -> None:
    services.replicas = {0: {"version": 2, "state": "unhealthy", "detail": "exit code 1"}}
    services.output = {0: [(1, "stderr", "ModuleNotFoundError: No module named 'oops'\n")]}
    held = {"phase": "held", "message": "web.0 on node w00: exit code 1"}
    services.progress = [{"phase": "rolling", "ready": 0}, held]
    told = zlayerd("service", "apply", "-f", file, "--wait", code=3).err
    assert told.count("fix: ") == 1
    assert "hint: `zlayerd explain service." in told


def test_a_fix_for_placement_is_not_repeated_at_the_timeout(
    zlayerd: Zlayerd, services: FakeServices
) -> None:
    message = "web.2: no node can run it: memory: wants 8 GiB, has 4 GiB; it can never fit"
    services.progress = [{"pending": 1, "message": message}]
    told = zlayerd("service", "scale", "web", "3", "--wait", "--timeout", "0s", code=1).err
    assert told.count("fix: ") == 1


def test_scaling_does_not_report_an_earlier_rollback(
    zlayerd: Zlayerd, services: FakeServices
) -> None:
    services.views["web"].update(phase="rolled_back")
    services.progress = [{"ready": 1}, {"ready": 3, "running": 3}]
    assert zlayerd("service", "scale", "web", "3", "--wait").err.splitlines() == [
        "web: waiting, 1 of 3 ready",
        "web: done, 3 of 3 ready",
    ]


@pytest.mark.parametrize(
    ("state", "detail", "shown"),
    [
        ("fetching", "", "fetching"),
        ("fetching", "3 of 9 MiB", "fetching: 3 of 9 MiB"),
        ("fetching", "unpacking", "unpacking"),
        ("fetching", "pulling the image: 3 MiB", "pulling the image: 3 MiB"),
        ("installing", "building", "building"),
    ],
)
def test_progress_names_one_step(
    zlayerd: Zlayerd, services: FakeServices, state: str, detail: str, shown: str
) -> None:
    services.replicas = {0: {"state": state, "detail": detail}}
    services.progress = [{"phase": "rolling", "ready": 1}, {"phase": "done", "ready": 2}]
    told = zlayerd("service", "restart", "web", "--wait").err
    assert told.splitlines()[0] == f"web: rolling, 1 of 2 ready, web.0 on w00: {shown}"
