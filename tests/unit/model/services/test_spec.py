"""The service file's form and the core's: both ways, and the defaults of both."""

import json
import re
from pathlib import Path
from typing import Any

from hypothesis import given, settings

from tests.unit.model.services.declared import DECLARED
from zlayer_native.api.operations.services import with_version_note
from zlayer_native.model.jobs.declaration import Job
from zlayer_native.model.jobs.spec import job_to_spec
from zlayer_native.model.services import declaration_of, normalized, parse_service, to_spec

RUST = Path(__file__).parents[4] / "rust/zlayer-core/src"


@settings(deadline=None)
@given(DECLARED)
def test_a_declaration_survives_the_way_to_the_core_and_back(data: dict[str, Any]) -> None:
    service = parse_service(data)
    spec = json.loads(json.dumps(to_spec(service)))
    shown = declaration_of(service.name, service.replicas, spec)
    again = parse_service(json.loads(json.dumps(shown)))
    assert to_spec(again) == spec
    assert normalized(again) == shown
    assert again == service


@settings(deadline=None)
@given(DECLARED)
def test_the_cli_sends_exactly_the_declared_keys(data: dict[str, Any]) -> None:
    service = parse_service(data)
    sent = service.model_dump(mode="json", exclude_unset=True)
    assert sent.keys() == data.keys()
    assert parse_service(json.loads(json.dumps(sent))) == service


def test_the_core_is_given_these_numbers() -> None:
    service = parse_service(
        {
            "name": "embedder",
            "replicas": 6,
            "exec": ["python", "-m", "embedder"],
            "umask": "027",
            "select": "zone in (eu-2, eu-1)",
            "place": {"over": "zone", "max_per_zone": 3},
            "resources": {"cpu": "0.5", "memory": "8GiB", "devices": {"gpu": 0.25, "nic": 2}},
            "ports": {"http": "auto", "admin": 9000},
            "health": {"http": "/ready", "port": "http", "every": "500ms"},
            "restart": {"factor": 1.5, "give_up": 4},
            "stop": {"signal": "SIGINT", "timeout": "1m30s"},
            "disconnect": {"stop_on_worker_after": 30},
        }
    )
    assert to_spec(service) == {
        "run": {"exec": ["python", "-m", "embedder"]},
        "kind": "service",
        "singleton": False,
        "user": None,
        "workdir": None,
        "umask": 0o27,
        "env": {},
        "limit": "none",
        "place": {
            "selector": "zone in (eu-1,eu-2)",
            "os": "",
            "arch": "",
            "affinity": "spread",
            "over": "zone",
            "max_per_node": 0,
            "max_per_zone": 3,
            "cpu_millicores": 500,
            "memory_bytes": 8 << 30,
            "devices": [{"kind": "gpu", "thousandths": 250}, {"kind": "nic", "thousandths": 2000}],
            "ports": [{"name": "admin", "port": 9000}, {"name": "http", "port": 0}],
        },
        "health": {
            "probe": {"http": {"port": "http", "path": "/ready"}},
            "every_ms": 500,
            "timeout_ms": 2000,
            "start_within_ms": 120_000,
            "failures": 3,
        },
        "restart": {
            "on": "always",
            "delay_ms": 1000,
            "factor_thousandths": 1500,
            "max_delay_ms": 60_000,
            "jitter_thousandths": 200,
            "reset_after_ms": 600_000,
            "give_up_after": 4,
        },
        "update": {
            "parallel": 1,
            "order": "start_first",
            "healthy_for_ms": 10_000,
            "healthy_within_ms": 300_000,
            "max_failures": 0,
            "on_failure": "rollback",
            "stop_within_ms": 90_000,
        },
        "stop_signal": 2,
        "disconnect": {
            "lost_after_ms": 120_000,
            "stop_on_worker_after_ms": 30_000,
            "replace": True,
        },
        "logs": {"max_bytes": 10 << 20, "files": 5, "keep_stopped_ms": 86_400_000},
    }


def test_the_only_port_is_the_one_that_is_probed() -> None:
    data = {"name": "web", "exec": ["web"], "ports": {"main": 80}, "health": {"tcp": True}}
    service = parse_service(data)
    assert to_spec(service)["health"]["probe"] == {"tcp": {"port": "main"}}
    assert normalized(service)["health"]["port"] == "main"


def test_the_spec_has_every_field_of_the_core() -> None:
    """A field that the core adds is either declared here or left out on purpose."""
    # Keys of later feature levels are only in the spec where they are set.
    later = {"artifact": {"sha256": "a" * 64, "size": 1, "name": "app.tar"}}
    later |= {"requirements": ["fastapi"]}
    later |= {"place": {"node": 7, "nodes": [8], "exclude": [9], "partitions": ["long"]}}
    later |= {"resources": {"pids": 9, "exclusive": True, "all_memory": True}}
    later |= {"allow": ["nodes:read"], "needs": ["db"]}
    later |= {"stop": {"unready_first": "5s"}}
    later |= {"env_from_secret": {"A": "db"}, "files": {"a": {"secret": "db"}}}
    later |= {"build": ["make"], "volumes": {"data": {}}}
    later |= {"ports": {"http": "auto"}, "route": {"host": "shop.example.com"}}
    later |= {"certificates": {"a": "a"}, "keep": ["db.sqlite3"], "disposable": ["cache/"]}
    later |= {"extra_requirements": ["gunicorn"], "python_version": "3.12"}
    spec = to_spec(parse_service({"name": "web", "exec": ["web"], **later}))
    placed = {"sandbox": True, "network": "shop", "files": {"a": {"text": "", "at": "/etc/a"}}}
    placed["files"]["a"]["mode"] = "555"
    placed |= {"artifact": {"sha256": "a" * 64, "size": 1, "name": "a"}, "mounts": {"/app": "."}}
    for contained in ({"image": "docker.io/library/nginx:1", "init": False}, placed):
        spec = to_spec(parse_service({"name": "web", "exec": ["web"], **contained})) | spec
    of_job = job_to_spec(Job(name="batch", exec=["batch"]))
    assert of_job.keys() - spec.keys() == {"job"}
    for path, struct, fields in (
        ("service/spec.rs", "Spec", {**with_version_note(spec, {"message": "why"}), **of_job}),
        ("service/spec.rs", "Disconnect", spec["disconnect"]),
        ("service/process.rs", "Restart", spec["restart"]),
        ("service/process.rs", "Logs", spec["logs"]),
        ("resources/demand.rs", "Demand", spec["place"]),
        ("rollout/policy.rs", "UpdatePolicy", spec["update"]),
    ):
        body = (RUST / path).read_text().partition(f"pub struct {struct} {{")[2].partition("\n}")[0]
        known = set(re.findall(r"^    pub (\w+):", body, re.MULTILINE))
        # The core fills these in itself.
        own = {"attached", "feature_level", "exact_requirements", "project", "owner", "container"}
        own |= {"reachable_route", "is_task", "strict"}
        assert known - own == set(fields), struct
