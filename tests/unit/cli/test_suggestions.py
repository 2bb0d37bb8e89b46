"""What shells complete from a server: names and ids, at once or not at all."""

import time
from collections.abc import Callable
from typing import Any

import pytest

from tests.unit.cli.fake_cluster import FakeCluster
from tests.unit.cli.running import Zlayerd
from tests.unit.cli.scripted import SILENCE, scripted


@pytest.fixture
def complete(zlayerd: Zlayerd) -> Callable[..., list[str]]:
    """The words for the last, unfinished one, as bash asks for them."""

    def ask(*words: str) -> list[str]:
        zlayerd.monkeypatch.setenv("_ZLAYERD_COMPLETE", "complete_bash")
        zlayerd.monkeypatch.setenv("COMP_WORDS", " ".join(("zlayerd", *words)))
        zlayerd.monkeypatch.setenv("COMP_CWORD", str(len(words)))
        done = zlayerd()
        assert done.err == ""
        return done.out.split()

    return ask


@pytest.fixture(autouse=True)
def things(cluster: FakeCluster) -> None:
    cluster.state.add_node(1000, "blue")
    cluster.state.add_node(1001, "green")
    cluster.state.services.add("web")


@pytest.fixture
def patient(zlayerd: Zlayerd) -> None:
    """Time for an answer also where the machine does other things."""
    zlayerd.monkeypatch.setattr("zlayer_native.cli.suggestions._TIMEOUT_SECS", 30.0)


@pytest.mark.usefixtures("patient")
def test_names_of_nodes_and_services(complete: Callable[..., list[str]]) -> None:
    assert complete("node", "inspect", "") == ["blue", "green"]
    assert complete("node", "drain", "blue", "g") == ["green"]
    assert complete("node", "inspect", "10") == ["1000", "1001"]
    assert complete("node", "cordon", "blue,g") == ["blue,green"]
    assert complete("node", "cordon", "blue,10") == ["blue,1000", "blue,1001"]
    assert complete("node", "label", "blue", "") == ["blue", "green"]
    assert complete("service", "logs", "w") == ["web"]
    assert complete("service", "scale", "") == ["web="]


def test_words_that_need_no_server(
    complete: Callable[..., list[str]], cluster: FakeCluster
) -> None:
    cluster.stop()
    assert complete("node", "ls", "--state", "Ready,L") == ["Ready,Left"]
    assert complete("node", "ls", "--status", "su") == ["suspect"]
    assert complete("config", "reference", "log") == ["log.level", "log.format"]
    assert complete("man", "conf") == ["config", "conf"]


@pytest.mark.usefixtures("patient")
def test_ids_of_tokens(complete: Callable[..., list[str]], zlayerd: Zlayerd, cluster: Any) -> None:
    zlayerd("token", "create", "-q")
    (jti,) = cluster.state.tokens
    assert complete("token", "revoke", jti[:2]) == [jti]


def test_the_address_that_was_typed_is_asked(complete: Callable[..., list[str]]) -> None:
    assert complete("node", "inspect", "--addr", "http://127.0.0.1:1", "") == []


def test_completion_gives_up_quickly_on_a_silent_server(
    complete: Callable[..., list[str]],
) -> None:
    with scripted([SILENCE]) as server:
        began = time.monotonic()
        assert complete("node", "inspect", "--addr", f"http://127.0.0.1:{server.port}", "") == []
        assert time.monotonic() - began < 10  # The verbs wait ten seconds for an answer.


def test_completion_without_a_token_suggests_nothing(
    complete: Callable[..., list[str]], zlayerd: Zlayerd
) -> None:
    zlayerd.monkeypatch.setenv("ZLAYER_TOKEN_FILE", "/nowhere/admin.token")
    assert complete("node", "inspect", "") == []
