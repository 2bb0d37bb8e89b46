"""`zlayerd config reference`: complete, and true to what a configuration takes."""

import json

import pytest
from typer.testing import CliRunner

from tests.unit.node.config.documents import SERVER
from zlayer_native.cli.verbs.daemons.config import app
from zlayer_native.errors import ConfigError
from zlayer_native.node.config import load_config
from zlayer_native.node.config.display.reference import Key, reference
from zlayer_native.node.config.key_versions import SINCE
from zlayer_native.node.config.keys import kinds


@pytest.fixture(scope="module")
def keys() -> list[Key]:
    return reference()


def test_every_key_is_there_with_the_version_that_it_came_with(keys: list[Key]) -> None:
    """A new key belongs into `node/config/key_versions.py`, and into its class's docstring."""
    listed = {key.key for key in keys}
    assert {".".join(map(str, path)) for path in kinds()} <= listed
    assert listed == set(SINCE)
    assert [key.key for key in keys if not (key.kind and key.text and key.since)] == []


@pytest.mark.parametrize(
    ("name", "kind"), [("cluster.token_max_ttl", "duration"), ("cluster.node_id", "integer")]
)
def test_documented_ranges_are_enforced(keys: list[Key], name: str, kind: str) -> None:
    key = next(key for key in keys if key.key == name)
    assert key.kind == kind
    low, high = map(int, key.values.removesuffix(" seconds").split(".."))
    for wrong in (low - 1, high + 1):
        with pytest.raises(ConfigError, match=rf"{low}\.\.{high}"):
            load_config(env={}, flags={"cluster": SERVER, name: wrong})
    if kind == "duration":
        assert load_config(env={}, flags={"cluster": SERVER, name: high})


def test_a_key_with_different_meanings_is_there_for_each(keys: list[Key]) -> None:
    peers = {key.modes: key.values for key in keys if key.key == "cluster.peers"}
    assert peers == {("raft",): "1..99", ("static",): "1..999", ("worker-tier/server",): "1..7"}


def test_the_command_lists_all_or_a_block() -> None:
    def run(*args: str) -> str:
        done = CliRunner().invoke(app.build(), ["reference", *args])
        assert done.exit_code == 0, done.output
        return done.stdout

    assert set(run("-o", "name").split()) == set(SINCE)
    assert run("http", "-o", "name").split() == [key for key in SINCE if key.startswith("http.")]
    found = json.loads(run("cluster.heartbeat_grace", "-o", "json"))["items"]
    assert [(one["default"], one["variable"]) for one in found] == [
        (10, "ZLAYER_CLUSTER__HEARTBEAT_GRACE")
    ]
    assert "seconds after the TTL" in run("cluster.heartbeat_grace", "-o", "wide")


def test_an_unknown_key_is_an_error_that_names_it() -> None:
    done = CliRunner().invoke(app.build(), ["reference", "cluster.nope"])
    assert isinstance(done.exception, ConfigError)
    assert "'cluster.nope'" in str(done.exception)
