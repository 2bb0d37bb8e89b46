"""Which proxy the environment names, with `no_proxy` as companies write it."""

import pytest

from zlayer_native.system.network.proxies import find_proxy

URL = "https://10.9.0.1:3669"


@pytest.fixture(autouse=True)
def _proxy(monkeypatch: pytest.MonkeyPatch) -> None:
    for name in ("http_proxy", "https_proxy", "all_proxy", "no_proxy"):
        monkeypatch.delenv(name, raising=False)
        monkeypatch.delenv(name.upper(), raising=False)
    monkeypatch.setenv("https_proxy", "http://proxy:8080")


@pytest.mark.parametrize(
    ("no_proxy", "url", "direct"),
    [
        ("", URL, False),
        ("10.0.0.0/8", URL, True),
        ("fd00::/8, 10.9.0.1", URL, True),
        ("10.9.0.1:3669", URL, True),
        ("10.9.0.1:3670", URL, False),
        ("192.168.0.0/16", URL, False),
        ("fd00::/8", "https://[fd12::1]:3669", True),
        ("[fd12::1]", "https://[fd12::1]:3669", True),
        ("[fd12::1]:3669", "https://[fd12::1]:3669", True),
        ("corp.example", "https://srv.Corp.example:3669", True),
        (".corp.example", "https://srv.corp.example:3669", True),
        ("*.corp.example", "https://srv.corp.example:3669", True),
        ("orp.example", "https://srv.corp.example:3669", False),
        ("srv:1 srv:3669", "https://srv:3669", True),
        ("*", URL, True),
        (",, ///,10.0.0.0/99", URL, False),
    ],
)
def test_no_proxy_entries_bypass_the_proxy(
    monkeypatch: pytest.MonkeyPatch, no_proxy: str, url: str, direct: bool
) -> None:
    monkeypatch.setenv("no_proxy", no_proxy)
    assert find_proxy(url) == (None if direct else "http://proxy:8080")


def test_each_scheme_has_its_own_proxy_variable(monkeypatch: pytest.MonkeyPatch) -> None:
    assert find_proxy("http://10.9.0.1:3669") is None
    monkeypatch.setenv("all_proxy", "other:1")
    assert find_proxy("http://10.9.0.1:3669") == "http://other:1"
