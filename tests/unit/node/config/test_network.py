"""The block `services.network`."""

from pathlib import Path

import pytest

from tests.unit.node.config.documents import load_document
from zlayer_native.errors import ConfigError
from zlayer_native.node.config.service_settings import service_settings
from zlayer_native.replicas.settings import NetworkSettings


def test_file_and_variables_reach_the_node(tmp_path: Path):
    document = {"services": {"network": {"range": "172.30.0.0/16", "mtu": 1200}}}
    config = load_document(tmp_path, document, env={"ZLAYER_SERVICES__NETWORK__PORT": "51820"})
    expected = NetworkSettings(range="172.30.0.0/16", port=51820, mtu=1200)
    assert service_settings(config.services).network == expected


@pytest.mark.parametrize(
    ("key", "value", "problem"),
    [
        ("range", "10.199.0.0/24", "a private IPv4 /16"),
        ("range", "10.199.0.0", "a private IPv4 /16"),
        ("range", "10.299.0.0/16", "a private IPv4 /16"),
        ("range", "10.199.0.0/16\n", "a private IPv4 /16"),
        ("range", "fd00::/16", "a private IPv4 /16"),
        ("range", 16, "a private IPv4 /16"),
        ("range", "10.199.3.0/16", "did you mean 10.199.0.0/16"),
        ("range", "172.32.0.0/16", "is not private"),
        ("range", "127.1.0.0/16", "is not private"),
        ("port", 0, "1..65535"),
        ("port", 65_536, "1..65535"),
        ("mtu", 575, "576..9000"),
        ("mtu", 9001, "576..9000"),
    ],
)
def test_wrong_value_is_refused(tmp_path: Path, key: str, value: object, problem: str):
    with pytest.raises(ConfigError, match=f"services.network.{key}: .*{problem}"):
        load_document(tmp_path, {"services": {"network": {key: value}}})
