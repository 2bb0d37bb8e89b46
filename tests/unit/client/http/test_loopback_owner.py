"""A server's own secret does not go to another user's listener."""

import os
import socket
from collections.abc import Iterator
from pathlib import Path

import pytest

from zlayer_native.client.http import loopback_owner
from zlayer_native.client.http.loopback_owner import check_listener, listeners
from zlayer_native.client.http.target import find_secret, parse_address
from zlayer_native.errors import ApiError

STRANGER = 12_345


@pytest.fixture(params=["127.0.0.1", "::1", "0.0.0.0", "::"])
def port(request: pytest.FixtureRequest) -> Iterator[int]:
    family = socket.AF_INET6 if ":" in request.param else socket.AF_INET
    with socket.socket(family) as listening:
        listening.bind((request.param, 0))
        listening.listen()
        yield listening.getsockname()[1]


def test_a_listener_is_found_whatever_it_listens_on(port: int) -> None:
    assert list(listeners(port)) == [os.geteuid()]


def test_a_stranger_gets_no_secret(
    port: int, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    secret = tmp_path / "admin.token"
    secret.write_text("zlat_secret\n")
    (tmp_path / "api-tokens.json").touch()
    address = parse_address(f"http://127.0.0.1:{port}")
    assert find_secret(secret, [address]).value == "zlat_secret"
    monkeypatch.setattr(loopback_owner, "listeners", lambda _: iter([STRANGER]))
    with pytest.raises(ApiError, match=f"user {STRANGER} listens there"):
        find_secret(secret, [address])
    (tmp_path / "api-tokens.json").unlink()  # A copy: whose it is says nothing of the server.
    assert find_secret(secret, [address]).value == "zlat_secret"


def test_the_servers_user_and_root_may_listen(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    secret = tmp_path / "admin.token"
    secret.touch()
    for trusted in (0, os.geteuid(), secret.stat().st_uid):
        monkeypatch.setattr(loopback_owner, "listeners", lambda _, uid=trusted: iter([uid]))
        check_listener(3669, secret)


def test_a_port_without_a_listener_passes_the_check(tmp_path: Path) -> None:
    (tmp_path / "admin.token").touch()
    check_listener(1, tmp_path / "admin.token")
