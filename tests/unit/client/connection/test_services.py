"""`Cluster.services`: the requests sent to the core, and the results returned."""

import json
import os
import pickle
from dataclasses import fields
from pathlib import Path
from typing import Any, cast, get_type_hints

import pytest

from tests.unit.api.fake_core import FakeCore
from zlayer_native import (
    ClusterServices,
    JobChange,
    OutputLine,
    PlacementReason,
    Service,
    ServiceChange,
    ServiceSummary,
    ServiceVersion,
    read_services,
)
from zlayer_native._bridge.server import Server
from zlayer_native.api.operations import output
from zlayer_native.api.operations.local_backend import LocalBackend
from zlayer_native.api.operations.logs import streamed_logs
from zlayer_native.client.connection import workloads
from zlayer_native.errors import (
    ConfigError,
    NoLeader,
    RevisionMismatch,
    RolloutFailed,
    RolloutTimeout,
    ServiceNotFound,
)
from zlayer_native.model.applications.origin import source_of
from zlayer_native.model.generated import services as bridge
from zlayer_native.model.generated.spec import VersionNote
from zlayer_native.model.services import parse_service, rollout, to_spec

WEB = {"name": "web", "replicas": 3, "exec": ["web"], "ports": {"http": "auto"}}


@pytest.fixture(autouse=True)
def _quick(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(rollout, "QUIET_SECS", 0)
    monkeypatch.setattr(output, "_SERVICE_SECS", 0)
    monkeypatch.setattr(streamed_logs, "_POLL_SECS", 0)


@pytest.fixture
async def core() -> FakeCore:
    """A core with the service `web`, as it is declared above."""
    made = FakeCore()
    made.services.add("web", dict(to_spec(parse_service(WEB))), wanted=3)
    return made


@pytest.fixture
def cluster(core: FakeCore) -> ClusterServices:
    return ClusterServices(LocalBackend(cast("Server", core)))


def verbs(core: FakeCore) -> list[Any]:
    return [change["verb"] for change in core.services.changes]


@pytest.mark.parametrize("form", ["path", "text", "data", "service"])
async def test_a_declaration_has_several_forms(
    core: FakeCore, cluster: ClusterServices, tmp_path: Path, form: str
) -> None:
    file = tmp_path / "mail.json"
    declared = {"name": "mail", "python": "shop.mail:main"}
    file.write_text(json.dumps(declared))
    forms: dict[str, Any] = {
        "path": file,
        "text": str(file),
        "data": declared,
        "service": Service(name="mail", python="shop.mail:main"),
    }
    changed = await cluster.apply(forms[form])
    assert (changed.name, changed.version, changed.is_new) == ("mail", 1, True)
    assert changed.reasons[0].text == "memory: wants 8 GiB, free 3.1 GiB"
    (asked,) = core.services.changes
    spec = to_spec(Service(name="mail", python="shop.mail:main"))
    if form in ("path", "text"):
        spec["note"] = {"source": source_of(file)}
    assert asked["verb"] == {"apply": {"replicas": None, "spec": spec}}
    assert asked["actor"].endswith(f":{os.getpid()}")


async def test_invalid_arguments_change_nothing(
    core: FakeCore, cluster: ClusterServices, tmp_path: Path
) -> None:
    file = tmp_path / "two.yaml"
    file.write_text("name: a\nexec: [a]\n---\nname: b\nexec: [b]\n")
    with pytest.raises(ConfigError, match=r"several services \(a, b\): .* `read_services`"):
        await cluster.apply(file)
    with pytest.raises(ConfigError, match="replica: unknown key, did you mean replicas"):
        await cluster.apply({"name": "a", "exec": ["a"], "replica": 1})
    for numbers in ({}, {"replicas": 1, "by": 1}):
        with pytest.raises(TypeError, match="scale web: expected either"):
            await cluster.scale("web", **numbers)
    assert core.asked == []
    for service in read_services(str(file)):
        await cluster.apply(service)
    assert [*core.services.views] == ["web", "a", "b"]


async def test_conditions_are_handed_on(core: FakeCore, cluster: ClusterServices) -> None:
    with pytest.raises(RevisionMismatch):
        await cluster.apply(WEB, if_revision=0)
    assert (await cluster.apply(WEB | {"exec": ["new"]}, dry_run=True)).version == 1
    assert [change["dry_run"] for change in core.services.changes] == [False, True]


async def test_each_method_sends_its_command_to_the_core(
    core: FakeCore, cluster: ClusterServices
) -> None:
    assert (await cluster.scale("web", 9)).wanted == 9
    assert (await cluster.scale("web", by=-2)).wanted == 7
    await cluster.rollback("web")
    await cluster.rollback("web", to=1)
    await cluster.rebalance("web", max_moves=2)
    for verb in ("restart", "stop", "start", "pause", "resume", "remove"):
        await getattr(cluster, verb)("web")
    assert verbs(core) == [
        {"scale": {"replicas": 9}},
        {"scale_by": {"by": -2}},
        {"roll_back": {"to": None}},
        {"roll_back": {"to": 1}},
        {"rebalance": {"max_moves": 2}},
        "restart",
        "stop",
        "start",
        "pause",
        "resume",
        "remove",
    ]
    with pytest.raises(ServiceNotFound):
        await cluster.get("web")


async def test_a_list_reads_all_pages(
    core: FakeCore, cluster: ClusterServices, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(workloads, "_PAGE", 2)
    for name in ("a", "b", "c"):
        core.services.add(name, ready=1)
    assert [(one.name, one.ready) for one in await cluster.list()] == [
        ("a", 1),
        ("b", 1),
        ("c", 1),
        ("web", 2),
    ]


async def test_a_service_has_its_replicas_and_can_be_declared_again(
    core: FakeCore, cluster: ClusterServices
) -> None:
    found = await cluster.get("web")
    assert [(one.node, one.state, one.ports["http"]) for one in found.replicas] == [
        ("w00", "healthy", 20_001),
        ("w01", "healthy", 20_001),
    ]
    assert (found.declared.replicas, found.versions[0].by) == (3, "anna")
    assert pickle.loads(pickle.dumps(found)) == found
    assert hash(found) == hash(await cluster.get("web"))
    assert (await cluster.apply(found.declared)).version == found.version
    (why,) = await cluster.explain("web")
    assert (why.reason, why.node_id, why.nodes) == ("memory", 1003, 1)


async def test_wait_returns_the_service_that_is_done(
    core: FakeCore, cluster: ClusterServices
) -> None:
    core.services.progress = [{"phase": "rolling"}, {"phase": "done"}, {"ready": 3}]
    assert (await cluster.wait("web", timeout=60)).ready == 3
    changed = await cluster.stop("web")
    core.services.progress = [{"running": 1}, {"running": 0}]
    assert (await cluster.wait(changed)).replicas == ()


@pytest.mark.parametrize("phase", ["rolled_back", "held"])
async def test_wait_raises_what_failed(
    core: FakeCore, cluster: ClusterServices, phase: str
) -> None:
    core.services.progress = [{"phase": "rolling"}, {"phase": phase, "message": "web.1 failed"}]
    with pytest.raises(
        RolloutFailed, match=r"^web failed: web\.1 failed\nweb (was rolled|is held)"
    ) as failed:
        await cluster.wait("web")
    assert failed.value.phase == phase


async def test_a_change_ends_the_pause_of_a_wait(
    core: FakeCore, cluster: ClusterServices, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(rollout, "QUIET_SECS", 3600)
    core.services.progress = [{"phase": "rolling"}, {"phase": "done"}, {"ready": 3}]
    assert (await cluster.wait("web", timeout=60)).ready == 3


async def test_a_service_that_does_not_change_is_read_once(
    core: FakeCore, cluster: ClusterServices, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(rollout, "QUIET_SECS", 3600)
    with pytest.raises(RolloutTimeout):
        await cluster.wait("web", timeout=0.5)
    assert core.services.reads == 1


async def test_a_requested_rollback_is_not_a_failure(
    core: FakeCore, cluster: ClusterServices
) -> None:
    core.services.views["web"].update(ready=3)
    changed = await cluster.rollback("web")
    core.services.progress = [{"phase": "rolling_back"}, {"phase": "rolled_back"}]
    assert (await cluster.wait(changed)).phase == "rolled_back"


async def test_wait_names_what_it_waited_for(core: FakeCore, cluster: ClusterServices) -> None:
    core.services.views["web"].update(message="health of web.1, 9 s of 300 s")
    with pytest.raises(RolloutTimeout, match=r"after 0\.05 s waiting for web.*: health of web\.1"):
        await cluster.wait("web", timeout=0.05)


async def test_an_election_ends_neither_a_wait_nor_a_reader(
    core: FakeCore, cluster: ClusterServices, monkeypatch: pytest.MonkeyPatch
) -> None:
    core.services.views["web"].update(ready=3)
    core.services.output = {0: [(1, "stdout", "a\nb")]}
    ask, elections = core.services.ask, 0

    def in_an_election(request: dict[str, Any]) -> Any:
        nonlocal elections
        if elections:
            elections -= 1
            raise NoLeader("no server leads")
        return ask(request)

    monkeypatch.setattr(core.services, "ask", in_an_election)
    elections = 2
    assert (await cluster.wait("web")).ready == 3
    lines = cluster.logs("web", follow=True)
    elections = 2
    assert await anext(lines) == OutputLine("web.0", "w00", "stdout", "a", 1)
    core.services.output[0].append((2, "stdout", "c\n"))
    elections = 1
    assert (await anext(lines)).text == "bc"
    elections = 1
    with pytest.raises(NoLeader):
        await anext(cluster.logs("web"))


async def test_output_is_merged_by_time_and_ends(core: FakeCore, cluster: ClusterServices) -> None:
    core.services.views["web"].update(running=3)
    core.services.output = {
        0: [(1, "stdout", "a\n"), (4, "stdout", "d")],
        1: [(2, "stderr", "b\n")],
    }
    core.services.silent = {2}
    told = [(one.replica, one.stream, one.text) async for one in cluster.logs("web", since="10m")]
    assert told == [
        ("web.2", "missing", "its worker is not connected"),
        ("web.0", "stdout", "a"),
        ("web.1", "stderr", "b"),
        ("web.0", "stdout", "d"),
    ]
    asked = core.asked[-1]["read_logs"]
    assert 599 < core.cluster_time_s() - asked["since_ms"] / 1000 < 660


async def test_output_of_what_has_ended_is_read_where_it_ran(
    core: FakeCore, cluster: ClusterServices
) -> None:
    core.services.output = {0: [(1, "stdout", "a\n")], 1: [(2, "stderr", "b\n")]}
    core.services.former = [1]
    told = [(one.node, one.text) async for one in cluster.logs("web", previous=True)]
    assert told == [("w09", "b")]
    asked = core.asked[-1]["read_logs"]
    assert (asked["node_id"], asked["slot"], asked["fence"]) == (1009, 1, 21)


def test_no_field_of_the_core_is_missing() -> None:
    # The core has one answer for changes of both kinds, and only a job has runs.
    changed = get_type_hints(bridge.ServiceChanged).keys()
    of_runs = {"run", "cancelled", "revived"}
    assert {one.name for one in fields(ServiceChange)} == changed - of_runs
    assert of_runs <= {one.name for one in fields(JobChange)} <= changed
    for ours, cores in (
        (ServiceSummary, bridge.ServiceSummary),
        (PlacementReason, bridge.ReasonCount),
    ):
        assert {one.name for one in fields(ours)} == get_type_hints(cores).keys()
    of_requests = {"accept_volumes", "application", "source"}
    flat = get_type_hints(bridge.VersionView) | get_type_hints(VersionNote)
    assert {one.name for one in fields(ServiceVersion)} == flat.keys() - of_requests - {"note"}
