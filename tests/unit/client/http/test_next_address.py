"""A server whose name has several addresses."""

import socket
import time
from pathlib import Path

import pytest

from tests.ports import free_port
from tests.unit.addresses import GOOD, NAME, bad_address, resolve_name
from tests.unit.cli.scripted import answer, said, scripted
from tests.unit.client.http.https_urls import https
from zlayer_native.cli.verbs.raft import recovery
from zlayer_native.client.http.connection import Remote
from zlayer_native.errors import Unreachable

#: Seconds. Longer than a scripted server waits: a client that sits it out gets no answer.
TIMEOUT = 40.0


@pytest.fixture(autouse=True)
def _name(_clean: None, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setenv("ZLAYER_TOKEN", "zlat_a-secret-of-this-test")
    monkeypatch.setenv("no_proxy", "*")
    resolve_name(monkeypatch)


@pytest.mark.parametrize("fault", ["drops", "accepts", "refuses"])
def test_the_next_address_is_dialled_before_the_timeout(tmp_path: Path, fault: str) -> None:
    ca, context = https(tmp_path, NAME)
    with (
        scripted([said({"n": 1}), said({"n": 2})], context) as server,
        bad_address(server.port, fault),
        Remote(f"{NAME}:{server.port}", None, ca, TIMEOUT).connect() as api,
    ):
        assert [api.get("/a", {"b": 1}), api.delete("/a")] == [{"n": 1}, {"n": 2}]
    assert server.targets == ["/a?b=1", "/a"]
    assert f"Host: {NAME}:{server.port}\r\n" in server.heads[0]


def test_a_certificate_for_the_address_is_none_for_the_name(tmp_path: Path) -> None:
    ca, context = https(tmp_path, "")
    with scripted([said({})], context) as server:
        with (
            Remote(f"{NAME}:{server.port}", None, ca, TIMEOUT).connect() as api,
            pytest.raises(Unreachable, match="Hostname mismatch") as refused,
        ):
            api.get("/a")
        with Remote(f"https://127.0.0.1:{server.port}", None, ca, TIMEOUT).connect() as api:
            api.get("/unused")
    assert "http.allowed_hosts" in refused.value.hint


@pytest.mark.parametrize(
    ("fault", "timeout", "text"),
    [("refuses", TIMEOUT, ": connection refused"), ("accepts", 0.5, " does not answer")],
)
def test_a_write_is_not_in_doubt_where_all_addresses_fail(
    fault: str, timeout: float, text: str
) -> None:
    port = free_port()
    with (
        bad_address(port, fault),
        Remote(f"{NAME}:{port}", None, None, timeout).connect() as api,
        pytest.raises(Unreachable, match=f"{NAME}:{port}{text}") as failed,
    ):
        api.delete("/a")
    assert failed.value.code != "outcome_unknown"


def test_a_proxy_is_given_the_name(monkeypatch: pytest.MonkeyPatch) -> None:
    with scripted([answer(403, "")]) as proxy:
        monkeypatch.setenv("no_proxy", "")
        monkeypatch.setenv("https_proxy", f"http://127.0.0.1:{proxy.port}")
        with (
            Remote(f"{NAME}:3669", None, None, TIMEOUT).connect() as api,
            pytest.raises(Unreachable),
        ):
            api.get("/a")
    assert proxy.targets == [f"{NAME}:3669"]


def test_a_host_with_one_address_is_not_probed(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr("zlayer_native.client.http.target._is_loopback", lambda _: False)
    monkeypatch.delattr("zlayer_native.system.network.address_race.first_of")
    ca, context = https(tmp_path, "")
    with (
        scripted([said({}), said({})], context) as server,
        Remote(f"127.0.0.1:{server.port}", None, ca, TIMEOUT).connect() as api,
    ):
        assert api.get("/a") == api.get("/a") == {}


@pytest.mark.timing
def test_a_recovery_finds_a_running_server_behind_a_silent_address(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    monkeypatch.setattr(recovery, "_CONNECT_SECS", TIMEOUT)
    port = free_port()
    with socket.create_server((GOOD, port)), bad_address(port, "drops"):
        began = time.monotonic()
        assert recovery._accepts_connections(f"{NAME}:{port}")
        assert time.monotonic() - began < TIMEOUT
