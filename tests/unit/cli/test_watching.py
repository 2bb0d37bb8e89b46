"""`--watch`: what is printed again, and where."""

import json
import os
from collections.abc import Iterator

import pytest

from tests.unit.cli.fake_cluster import FakeCluster
from tests.unit.cli.running import ZLAYERD, Zlayerd, start
from tests.unit.cli.terminal import terminal


@pytest.fixture(autouse=True)
def node(cluster: FakeCluster) -> None:
    cluster.state.add_node(1000, "w00")


@pytest.fixture
def ticks(zlayerd: Zlayerd, cluster: FakeCluster) -> Iterator[list[str]]:
    """What happens at each look in place of a pause; Ctrl-C comes after the last one."""
    states: list[str] = []

    def pause(_: float) -> None:
        if not states:
            raise KeyboardInterrupt
        state = states.pop(0)
        if state == "away":
            cluster.stop()
        elif state == "back":
            cluster.start()
        else:
            cluster.state.nodes[1000]["state"] = state

    zlayerd.monkeypatch.setattr("zlayer_native.cli.output.watching.sleep", pause)
    yield states
    cluster.start()


def test_a_pipe_gets_what_changed(zlayerd: Zlayerd, ticks: list[str]) -> None:
    ticks += ["Ready", "Suspect"]
    done = zlayerd("node", "ls", "--watch", "-o", "json", code=130)
    found = [json.loads(line)["items"][0]["state"] for line in done.out.splitlines()]
    assert found == ["Ready", "Suspect"]


def test_names_are_printed_once_while_they_stay(zlayerd: Zlayerd, ticks: list[str]) -> None:
    ticks += ["Suspect", "Unreachable"]
    assert zlayerd("node", "ls", "-w", "-o", "name", code=130).out == "1000\n"


def test_remarks_are_printed_once_as_well(
    zlayerd: Zlayerd, cluster: FakeCluster, ticks: list[str]
) -> None:
    ticks += ["Ready", "Ready"]
    assert zlayerd("service", "ls", "-w", code=130).err.count("no services") == 1


@pytest.mark.parametrize("verb", ["token", "api-token", "cert", "kv"])
def test_other_lists_are_asked_for_again(zlayerd: Zlayerd, ticks: list[str], verb: str) -> None:
    asked = []

    def get(_api: object, path: str, *_: object) -> dict[str, object]:
        asked.append(path)
        return {"items": [], "left_out": 0, "next": None}

    zlayerd.monkeypatch.setattr("zlayer_native.client.http.client.Api.get", get)
    once = zlayerd(verb, "ls").out
    asked.clear()
    ticks += ["Ready", "Ready"]
    assert zlayerd(verb, "ls", "--watch", code=130).out == once
    assert len(asked) == 3


def test_a_server_that_goes_away_is_waited_for(zlayerd: Zlayerd, ticks: list[str]) -> None:
    ticks += ["away", "Suspect", "back"]
    done = zlayerd("node", "ls", "-w", code=130)
    assert done.out.count("Suspect") == 1
    assert done.err.endswith("the server answers again\n")
    assert done.err.count("trying again") == 1


def test_a_terminal_is_drawn_in_place(settings: dict[str, str], cluster: FakeCluster) -> None:
    with terminal([*ZLAYERD, "node", "ls", "--watch"], settings) as running:
        running.read(until="Ready")
        cluster.state.nodes[1000]["state"] = "Suspect"
        assert "\x1b[2A" in running.read(until="Suspect")  # Up over the header and the row.
        running.type("\x03")
        assert running.end() == 130


def test_status_waits_for_a_server_that_starts(
    zlayerd: Zlayerd, settings: dict[str, str], cluster: FakeCluster
) -> None:
    cluster.state.is_ready = False
    running = start(["status", "--wait", "60s", "-o", "name"], {**os.environ, **settings})
    assert running.poll() is None
    cluster.state.is_ready = True
    out, err = running.communicate(timeout=60)
    assert (running.returncode, err) == (0, "")
    assert out.strip() == cluster.state.status()["cluster_id"]
    cluster.state.is_ready = False
    assert "not ready" in zlayerd("status", "--wait", "0s", code=6).err
