"""A worker-tier block as other implementations write it: one flat set of 14 fields."""

import json
import pickle
from pathlib import Path
from typing import Any

import pytest

import zlayer_native as zl
from tests.unit.node.config.documents import (
    LEAST,
    RAFT,
    SERVER,
    STATIC,
    WORKER,
    bent,
    load,
    load_document,
    refused_document,
)
from zlayer_native.errors import ConfigError
from zlayer_native.node.config import WorkerLimits, render, resolve

#: The contract's fields, with an empty value for each that a role does not have.
FOURTEEN: dict[str, Any] = {
    "role": None,
    "node_id": None,
    "peers": [],
    "worker_grpc_addr": None,
    "worker_ca_dir": None,
    "servers": [],
    "token_file": None,
    "identity_dir": None,
    "heartbeat_min_ttl": 10,
    "heartbeat_max_ttl": 600,
    "heartbeat_grace": 10,
    "max_heartbeats_per_second": 50,
    "failover_heartbeat_ttl": 300,
    "labels": {},
}
ROLES = {"server": SERVER, "worker": WORKER}
#: What belongs to the other role, filled in.
FOREIGN = {
    "server": {"servers": ["10.0.0.9:3670"], "token_file": "/x/t", "identity_dir": "/x/i"},
    "worker": {
        "node_id": 7,
        "peers": [{"id": 1, "raft_addr": "a:1", "api_addr": "a:2"}],
        "worker_grpc_addr": "0.0.0.0:1",
        "worker_ca_dir": "/x/ca",
        "raft_bind": "0.0.0.0:2",
        "worker_advertise": "b:1",
        "worker_limits": {"connections_max": 5},
    },
}


#: Without the advice that a server of the defaults gets.
QUIET = {"failover_heartbeat_ttl": 610}


def test_there_are_fourteen() -> None:
    assert len(FOURTEEN) == 14


@pytest.mark.parametrize("role", ROLES)
def test_a_block_with_all_fields_equals_the_minimal_block(tmp_path: Path, role: str) -> None:
    whole = {**FOURTEEN, **ROLES[role], **QUIET}
    least = {**ROLES[role], **QUIET}
    assert zl.ClusterMode.parse(whole) == zl.ClusterMode.parse(least)
    assert load_document(tmp_path, {"cluster": least}) == load_document(
        tmp_path, {"cluster": whole}
    )
    assert resolve(tmp_path / "zlayerd.json", env={}).advice() == []


@pytest.mark.parametrize("role", ROLES)
def test_every_attribute_can_be_read_whatever_the_role(role: str) -> None:
    cluster = zl.ClusterMode.parse(bent(ROLES[role], **FOREIGN[role]))
    assert isinstance(cluster, zl.WorkerTier)
    for key in (*FOURTEEN, "raft_bind", "worker_advertise", "worker_limits"):
        value = getattr(cluster, key)
        if key in FOREIGN[role]:
            assert value is None or value == (), key
    assert cluster.role is zl.WorkerTierRole(role)
    assert cluster.role == role


@pytest.mark.parametrize("bad", [False, True], ids=["valid", "invalid"])
@pytest.mark.parametrize("role", ROLES)
def test_keys_of_the_other_role_are_ignored_with_one_warning(
    tmp_path: Path, role: str, bad: bool
) -> None:
    foreign = {key: 1.5 if bad else value for key, value in FOREIGN[role].items()}
    own = {**ROLES[role], **QUIET}
    document = {"cluster": {**own, **foreign}}
    (tmp_path / "zlayerd.json").write_text(json.dumps(document, indent=1))
    found = resolve(tmp_path / "zlayerd.json", env={})
    assert found.config.cluster == zl.ClusterMode.parse(own).with_data_dir(found.config.data_dir)
    told = {each.key: each for each in found.advice()}
    # A value in place of a block is dropped when the layers are merged.
    named = foreign.keys() - ({"worker_limits"} if bad else set())
    assert set(told) == {f"cluster.{key}" for key in named}
    other = "worker" if role == "server" else "server"
    for each in told.values():
        assert each.text == f"ignored, it belongs to mode worker-tier, role {other}"
        assert each.origin.line > 1


@pytest.mark.parametrize("role", ROLES)
def test_a_key_that_no_role_knows_is_an_error(tmp_path: Path, role: str) -> None:
    problems = refused_document(tmp_path, {"cluster": {**FOURTEEN, **ROLES[role], "raft_addr": 1}})
    assert len(problems) == 1
    assert "cluster.raft_addr: unknown key" in problems[0]
    with pytest.raises(ConfigError):
        zl.ClusterMode.parse({**ROLES[role], "heartbeat_interval": 5})


@pytest.mark.parametrize("role", ROLES)
def test_the_worker_tier_constructor_builds_the_config_of_the_role(role: str) -> None:
    made = zl.WorkerTier(**ROLES[role])
    assert made == zl.ClusterMode.parse(ROLES[role])
    assert pickle.loads(pickle.dumps(made)) == made
    again = zl.WorkerTier(**{**ROLES[role], "role": zl.WorkerTierRole(role)})
    assert again == made
    assert hash(again) == hash(made)


def test_the_class_of_the_mode_wants_a_role() -> None:
    with pytest.raises(ConfigError, match=r"role: missing \(expected one of server, worker\)"):
        zl.WorkerTier(servers=["a:1"])  # type: ignore[call-arg, list-item]
    with pytest.raises(ConfigError, match="no_such: unknown key"):
        zl.WorkerTier(role="worker", servers=["a:1"], no_such=1)  # type: ignore[call-arg, arg-type]


@pytest.mark.parametrize("format", ["yaml", "toml", "json"])
@pytest.mark.parametrize("role", ROLES)
def test_a_serialized_configuration_loads_again(tmp_path: Path, role: str, format: str) -> None:
    config = load_document(tmp_path, {"cluster": {**FOURTEEN, **ROLES[role], **FOREIGN[role]}})
    text = render(config, format)  # type: ignore[arg-type]
    assert load(tmp_path / f"again.{format}", text) == config
    assert load_document(tmp_path, json.loads(config.model_dump_json())) == config


def test_null_is_not_set_in_every_optional_field(tmp_path: Path) -> None:
    document = {
        "name": None,
        "data_dir": None,
        "http": {"bind": None, "advertise": None, "cert_file": None, "key_file": None},
        "log": {"level": None, "format": None},
        "cluster": None,
    }
    assert load_document(tmp_path, document) == load_document(tmp_path, {})
    assert load_document(tmp_path, {"http": None, "log": None}) == load_document(tmp_path, {})


@pytest.mark.parametrize("least", LEAST.values(), ids=LEAST)
def test_null_is_not_set_in_every_mode(tmp_path: Path, least: dict[str, Any]) -> None:
    cls = type(zl.ClusterMode.parse(least))
    nulls = {
        key: None
        for key, field in cls.model_fields.items()
        if not field.is_required() and key not in ("mode", "role")
    }
    assert zl.ClusterMode.parse({**least, **nulls}) == zl.ClusterMode.parse(least)
    for text in ("", "~", "null"):
        lines = [f"{key}: {text}" for key in nulls]
        yaml = "cluster:\n" + "".join(f"  {key}: {json.dumps(v)}\n" for key, v in least.items())
        yaml += "".join(f"  {line}\n" for line in lines)
        assert (
            load(tmp_path / "n.yaml", yaml).cluster
            == load_document(tmp_path, {"cluster": least}).cluster
        )


def test_a_null_mode_is_the_default() -> None:
    assert zl.ClusterMode.parse({"mode": None}) == zl.ClusterMode.single_node() == zl.SingleNode()


def test_nulls_in_peers_and_limits_are_not_set() -> None:
    peers = [{"id": n, "api_addr": f"10.0.0.{n}:1", "os": None, "labels": None} for n in (1, 2)]
    static = zl.ClusterMode.parse(bent(STATIC, peers=peers))
    assert isinstance(static, zl.Static)
    assert {peer.os for peer in static.peers} == {"linux"}
    limits = dict.fromkeys(WorkerLimits.model_fields)
    assert zl.ClusterMode.parse(bent(SERVER, worker_limits=limits)) == zl.ClusterMode.parse(SERVER)
    with pytest.raises(ConfigError, match=r"peers\[0\]\.id: got null"):
        zl.ClusterMode.parse(bent(RAFT, peers=[{**RAFT["peers"][0], "id": None}]))
