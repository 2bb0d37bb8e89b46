"""Configuration files as people type them."""

from pathlib import Path

import pytest

from tests.unit.node.config.documents import refused
from zlayer_native.node.config import ClusterMode, load_config

STATIC = {"mode": "static", "node_id": 1, "peers": [{"id": 1, "api_addr": "127.0.0.1:4000"}]}
BLOCKS = {
    "yaml": "mode: static\nnode_id: 1\npeers: [{id: 1, api_addr: '127.0.0.1:4000'}]",
    "toml": "mode = 'static'\nnode_id = 1\npeers = [{id = 1, api_addr = '127.0.0.1:4000'}]",
}


@pytest.mark.parametrize("form", BLOCKS)
def test_a_cluster_block_may_stand_alone(tmp_path: Path, form: str) -> None:
    file = tmp_path / f"cluster_mode.{form}"
    file.write_text(BLOCKS[form])
    assert ClusterMode.load(file, env={}) == ClusterMode.parse(STATIC)
    assert load_config(file, env={"ZLAYER_NAME": "a"}).name == "a"


def test_a_problem_of_a_block_alone_has_its_line(tmp_path: Path) -> None:
    (line,) = refused(tmp_path / "a.yaml", BLOCKS["yaml"].replace("node_id: 1", "node_id: x"))
    assert "2: cluster.node_id: got 'x'" in line


def test_anchors_merge_keys_and_capitals(tmp_path: Path) -> None:
    file = tmp_path / "a.yaml"
    file.write_text(
        "http: {bind: &a '127.0.0.1:1', advertise: *a}\n"
        "services: {enabled: FALSE, <<: {enabled: true, stop_timeout: 7}}\n"
    )
    config = load_config(file, env={})
    assert config.http.advertise == "127.0.0.1:1"
    assert (config.services.enabled, config.services.stop_timeout) == (False, 7)
    assert load_config(file, env={"ZLAYER_SERVICES__ENABLED": "True"}).services.enabled


@pytest.mark.parametrize(
    ("form", "text"),
    [("yaml", "name:\u00a0a\nlog: {}"), ("toml", "name =\u00a0'a'"), ("json", '{"a":\u00a01}')],
)
def test_a_non_breaking_space_is_named(tmp_path: Path, form: str, text: str) -> None:
    (line,) = refused(tmp_path / f"a.{form}", text)
    assert "a plain space instead of the non-breaking one" in line
