"""The certificates of all servers, as each shows its own to whoever connects."""

import asyncio
import contextlib
import ssl
from collections.abc import AsyncIterator
from datetime import UTC, datetime
from pathlib import Path
from typing import Any, cast

import pytest

from tests.unit.addresses import NAME, bad_address, resolve_name
from tests.unit.cli.certificates import self_signed
from tests.unit.core_views import server_view
from zlayer_native._bridge.server import Server
from zlayer_native.identity.authority import Authority
from zlayer_native.identity.server_certificates import ServerCertificates
from zlayer_native.model.certificates import ShownCertificate
from zlayer_native.node.serving.certificates import shown_certificates
from zlayer_native.node.serving.running_server import RunningServer

END = datetime(2030, 1, 1, tzinfo=UTC)


class Core:
    """A core that knows the members of a cluster."""

    def __init__(self, *members: dict[str, Any]) -> None:
        self._members = members

    def members(self) -> dict[str, Any]:
        return {"items": self._members}


def server(authority: Authority, folder: Path, *members: dict[str, Any]) -> RunningServer:
    """Server 1 of a cluster."""
    own = ServerCertificates(authority, folder, 1)
    own.server()
    core = cast("Server", Core(server_view(1, None), *members))
    return RunningServer(
        mode="raft",
        node_id=1,
        core=core,
        load_certificates=lambda: own,
        exits=contextlib.AsyncExitStack(),
    )


@contextlib.asynccontextmanager
async def showing(certificate: Path, key: Path) -> AsyncIterator[str]:
    """A port that shows a certificate; its `host:port`."""
    context = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
    context.load_cert_chain(certificate, key)
    listening = await asyncio.start_server(
        lambda _, writer: writer.close(), "127.0.0.1", 0, ssl=context
    )
    async with listening:
        yield f"127.0.0.1:{listening.sockets[0].getsockname()[1]}"


def by_owner(shown: list[ShownCertificate]) -> dict[tuple[str, int | None], ShownCertificate]:
    return {(each.kind, each.server_id): each for each in shown}


async def test_each_server_is_asked_for_what_it_shows(tmp_path: Path) -> None:
    authority = Authority.create(tmp_path / "ca")
    other = authority.issue_server(2)
    other.save(tmp_path / "other.pem")
    api, key = self_signed(tmp_path, "api")
    async with (
        showing(tmp_path / "other.pem", tmp_path / "other.pem") as raft,
        showing(api, key) as http,
    ):
        member = server_view(2, 5, raft_addr=raft, api_addr=http)
        own = server(authority, tmp_path / "ca", member)
        found = by_owner(await shown_certificates(own, END))
        assert found.keys() == {
            ("ca", None), ("server", 1), ("http", 1), ("server", 2), ("http", 2),
        }  # fmt: skip
        assert found["server", 2].not_after == other.not_after
        assert found["http", 1].not_after == END
        assert found["http", 2].not_after is not None
        assert (found["server", 2].is_issued, found["http", 2].is_issued) == (True, False)
        assert {each.error for each in found.values()} == {""}
        # Where this server speaks http, the others' APIs are not disturbed by a handshake.
        assert ("http", 2) not in by_owner(await shown_certificates(own, None))


async def test_a_certificate_that_could_not_be_fetched_is_reported(tmp_path: Path) -> None:
    authority = Authority.create(tmp_path / "ca")
    stranger = Authority.create(tmp_path / "strange").issue_server(2)
    stranger.save(tmp_path / "other.pem")
    async with showing(tmp_path / "other.pem", tmp_path / "other.pem") as raft:
        members = server_view(2, 5, raft_addr=raft), server_view(3, 5, raft_addr="127.0.0.1:1")
        found = by_owner(
            await shown_certificates(server(authority, tmp_path / "ca", *members), None)
        )
    assert "another CA" in found["server", 2].error
    assert "127.0.0.1" in found["server", 3].error
    assert found["server", 2].not_after is found["server", 3].not_after is None


@pytest.mark.parametrize("fault", ["drops", "accepts", "refuses"])
async def test_the_next_address_of_a_name_is_asked(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch, fault: str
) -> None:
    resolve_name(monkeypatch)
    authority = Authority.create(tmp_path / "ca")
    other = authority.issue_server(2)
    other.save(tmp_path / "other.pem")
    async with showing(tmp_path / "other.pem", tmp_path / "other.pem") as raft:
        port = int(raft.rpartition(":")[2])
        own = server(authority, tmp_path / "ca", server_view(2, 5, raft_addr=f"{NAME}:{port}"))
        with bad_address(port, fault):
            found = by_owner(await shown_certificates(own, None))["server", 2]
    assert (found.error, found.not_after) == ("", other.not_after)
