"""Labels and names as machines have them, and what a number becomes in each format."""

from pathlib import Path
from typing import Any

import pytest

import zlayer_native as zl
from tests.unit.node.config.documents import WORKER, bent, load, load_document, refused

#: As written, in every format.
SCALARS = ["4", "-7", "1.50", "1e3", "true", "false", "0"]


def _labels(config: zl.Config) -> dict[str, str]:
    assert isinstance(config.cluster, zl.WorkerTier)
    return dict(config.cluster.labels)


@pytest.mark.parametrize("written", SCALARS)
def test_a_number_or_boolean_is_the_text_that_was_written(tmp_path: Path, written: str) -> None:
    head = 'mode = "worker-tier"\nrole = "worker"\nservers = ["a:1"]\n'
    texts = {
        "a.yaml": "cluster: {mode: worker-tier, role: worker, servers: ['a:1'],"
        f" labels: {{x: {written}}}}}",
        "a.json": '{"cluster": {"mode": "worker-tier", "role": "worker", "servers": ["a:1"],'
        f' "labels": {{"x": {written}}}}}}}',
        "a.toml": f"[cluster]\n{head}labels = {{x = {written}}}",
        "b.toml": f"[cluster]\n{head}[cluster.labels]\nx = {written} # a comment",
        "c.toml": f"[cluster]\n{head}labels.x = {written}",
    }
    for name, text in texts.items():
        assert _labels(load(tmp_path / name, text)) == {"x": written}, name
    variables = {
        "ZLAYER_CLUSTER__MODE": "worker-tier",
        "ZLAYER_CLUSTER__ROLE": "worker",
        "ZLAYER_CLUSTER__SERVERS": "a:1",
    }
    for value in (f"x={written}", f'{{"x": {written}}}'):
        env = {**variables, "ZLAYER_CLUSTER__LABELS": value}
        assert _labels(zl.load_config(env=env)) == {"x": written}, value


@pytest.mark.parametrize("written", ["1_000", "0x10", "2026-11-30"])
def test_toml_and_yaml_agree_on_what_only_they_have(tmp_path: Path, written: str) -> None:
    yaml = load(
        tmp_path / "a.yaml",
        f"cluster:\n  mode: static\n  node_id: 1\n  peers:\n"
        f"  - {{id: 1, api_addr: 'a:1', labels: {{x: {written}}}}}\n",
    )
    toml = load(
        tmp_path / "a.toml",
        f"[cluster]\nmode = 'static'\nnode_id = 1\n"
        f"[[cluster.peers]]\nid = 1\napi_addr = 'a:1'\nlabels = {{x = {written}}}\n",
    )
    assert yaml == toml
    assert isinstance(yaml.cluster, zl.Static)
    assert yaml.cluster.peers[0].labels == {"x": written}


def test_non_string_label_values_are_converted_as_in_json() -> None:
    given = {"a": 4, "b": True, "c": False, "d": 1.5, "e": "x"}
    cluster = zl.ClusterMode.parse(bent(WORKER, labels=given))
    assert isinstance(cluster, zl.WorkerTier)
    assert cluster.labels == {"a": "4", "b": "true", "c": "false", "d": "1.5", "e": "x"}


def test_labels_of_machines_as_they_are() -> None:
    labels = {
        "gpu": "A100-SXM4-80GB",
        "nvidia.com/gpu.product": "Tesla-V100",
        "topology.kubernetes.io/zone": "eu-west-1a",
        "node-role.kubernetes.io/worker": "",
    }
    cluster = zl.ClusterMode.parse(bent(WORKER, labels=labels))
    assert isinstance(cluster, zl.WorkerTier)
    assert cluster.labels == labels


def test_a_label_with_the_reserved_prefix_is_rejected(tmp_path: Path) -> None:
    problems = refused(
        tmp_path / "a.yaml",
        "cluster: {mode: worker-tier, role: worker, servers: ['a:1'], labels: {zlayer.io/a: b}}",
    )
    assert len(problems) == 1
    assert 'labels."zlayer.io/a": the prefix zlayer.io/ is reserved' in problems[0]


def test_a_name_may_have_upper_case(tmp_path: Path) -> None:
    assert load_document(tmp_path, {"name": "GPU-Box-07"}).name == "GPU-Box-07"


@pytest.mark.parametrize("huge", [10**5000, -(10**5000)], ids=["positive", "negative"])
def test_a_huge_integer_is_rejected_as_a_label(huge: Any) -> None:
    with pytest.raises(zl.ConfigError, match="a huge integer"):
        zl.ClusterMode.parse(bent(WORKER, labels={"x": huge}))
