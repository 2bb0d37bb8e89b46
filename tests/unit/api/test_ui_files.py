"""The dashboard's files below `/ui/`."""

from collections.abc import AsyncIterator
from pathlib import Path

import httpx
import pytest
from starlette.responses import PlainTextResponse

from tests.unit.api.api import Api, problem
from zlayer_native.api.ui.files import PageFiles

SCRIPT = "export const text = 'the same again';\n" * 50


@pytest.fixture
async def client(tmp_path: Path) -> AsyncIterator[httpx.AsyncClient]:
    folder = tmp_path / "static"
    (folder / "lib").mkdir(parents=True)
    (folder / "index.html").write_text("<html></html>")
    (folder / "lib" / "a.js").write_text(SCRIPT)
    (folder / ".hidden").write_text("private")
    (tmp_path / "beside.js").write_text("private")
    app = PageFiles(PlainTextResponse("api"), other_servers=lambda: ["https://b:1"], folder=folder)
    transport = httpx.ASGITransport(app)
    async with httpx.AsyncClient(transport=transport, base_url="http://localhost") as client_:
        yield client_


async def test_the_page_needs_no_token_but_a_known_host(api: Api) -> None:
    page = await api.call("GET", "/ui/", None)
    assert (page.status_code, page.headers["content-type"]) == (200, "text/html; charset=utf-8")
    policy = page.headers["content-security-policy"]
    assert policy.startswith("default-src 'none'; script-src 'self';")
    assert "unsafe" not in policy
    assert problem(await api.call("GET", "/ui/", None, headers={"host": "other.example"}), 421)
    assert problem(await api.call("GET", "/uix", None), 401) == "not_authenticated"


async def test_only_the_page_may_call_the_other_servers(client: httpx.AsyncClient) -> None:
    page = await client.get("/ui", follow_redirects=True)
    assert page.url.path == "/ui/"
    assert page.headers["content-security-policy"].endswith(
        "connect-src 'self' https://b:1 wss://b:1"
    )
    assert (await client.get("/api/v1/status")).text == "api"


@pytest.mark.parametrize(
    ("accepted", "encoding"), [("br, gzip", "gzip"), ("gzip;q=0", None), ("identity", None)]
)
async def test_files_are_served_in_the_accepted_encoding(
    client: httpx.AsyncClient, accepted: str, encoding: str | None
) -> None:
    script = await client.get("/ui/lib/a.js", headers={"accept-encoding": accepted})
    assert (script.text, script.headers.get("content-encoding")) == (SCRIPT, encoding)
    assert script.headers["content-type"] == "text/javascript; charset=utf-8"


async def test_a_file_is_sent_again_once_it_has_changed(
    client: httpx.AsyncClient, tmp_path: Path
) -> None:
    known = {"if-none-match": (await client.get("/ui/lib/a.js")).headers["etag"]}
    assert (await client.get("/ui/lib/a.js", headers=known)).status_code == 304
    (tmp_path / "static" / "lib" / "a.js").write_text("new")
    assert (await client.get("/ui/lib/a.js", headers=known)).text == "new"


@pytest.mark.parametrize(
    "name", ["none.js", "lib", "lib/", ".hidden", "%2e%2e/beside.js", "/index.html", "a%00"]
)
async def test_nothing_else_is_served(client: httpx.AsyncClient, name: str) -> None:
    assert problem(await client.get(f"/ui/{name}"), 404) == "not_found"


async def test_files_are_only_read(client: httpx.AsyncClient) -> None:
    assert problem(await client.put("/ui/index.html"), 405) == "method_not_allowed"
