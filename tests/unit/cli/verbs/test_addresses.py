"""The URL that `apply --wait` prints has the host name that the probe has checked."""

import pytest

from zlayer_native.cli.verbs.service.addresses import checked_url


@pytest.mark.parametrize(
    ("address", "health", "shown"),
    [
        ("127.0.0.1", {"http": "/"}, "localhost:80/"),
        ("[::1]", {"http": "/"}, "localhost:80/"),
        ("10.0.0.5", {"http": "/"}, "10.0.0.5:80/"),
        ("127.0.0.1", {"tcp": True}, "127.0.0.1:80/"),
        ("127.0.0.1", {"http": "/", "headers": {"Host": "127.0.0.1"}}, "127.0.0.1:80/"),
        (
            "10.0.0.5",
            {"http": "/", "headers": {"host": "shop.example:8000"}},
            "10.0.0.5:80/ (checked only with the host name shop.example)",
        ),
        (
            "10.0.0.5",
            {"http": "/", "address": "127.0.0.1"},
            "10.0.0.5:80/ (checked only with the host name localhost)",
        ),
    ],
)
def test_the_url_is_the_one_that_was_checked(address: str, health: dict, shown: str) -> None:
    spec = {"exec": ["web", "--host", "${REPLICA_ADDRESS}"], "health": health}
    assert checked_url("http", f"{address}:80", spec) == f"http://{shown}"


def test_a_program_on_all_addresses_is_checked_as_localhost() -> None:
    shown = checked_url("http", "10.0.0.5:80", {"exec": ["web"], "health": {"http": "/"}})
    assert shown == "http://10.0.0.5:80/ (checked only with the host name localhost)"
