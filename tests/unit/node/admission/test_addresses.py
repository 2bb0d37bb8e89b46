"""Servers that are dialled by a name with several addresses."""

import asyncio
import socket
from pathlib import Path
from typing import Any

import pytest
import uvloop

from tests.ports import free_port
from tests.unit.addresses import BAD, GOOD, NAME, bad_address
from tests.unit.node.admission.cluster import QUICK_RETRY, running_cluster
from zlayer_native.enrollment.client import enroll, renew
from zlayer_native.errors import EnrollmentError
from zlayer_native.identity.store import IdentityStore
from zlayer_native.model.scalars.addresses import split


def resolving(base: Any) -> Any:
    """A class of event loops for which every name has a bad address, then a good one."""

    async def getaddrinfo(_: Any, host: str, port: int, **__: Any) -> list[Any]:
        return [(socket.AF_INET, socket.SOCK_STREAM, 6, "", (ip, port)) for ip in (BAD, GOOD)]

    return type("Resolving", (base,), {"getaddrinfo": getaddrinfo})


@pytest.mark.parametrize("fault", ["drops", "accepts", "refuses"])
@pytest.mark.parametrize(
    "base", [asyncio.SelectorEventLoop, uvloop.Loop], ids=["asyncio", "uvloop"]
)
def test_the_next_address_is_tried_within_the_attempt(
    tmp_path: Path, base: Any, fault: str
) -> None:
    async def work() -> None:
        async with running_cluster(tmp_path) as cluster:
            port = split(cluster.address)[1]
            servers, store = [f"{NAME}:{port}"], IdentityStore(tmp_path / "worker")
            with bad_address(port, fault):
                await enroll(servers, await cluster.token(), store, retry=QUICK_RETRY)
                assert (await renew(servers, store, retry=QUICK_RETRY)).node_id == 1000

    with asyncio.Runner(loop_factory=resolving(base)) as runner:
        runner.run(work())


def test_the_error_has_the_name_where_all_addresses_fail(tmp_path: Path) -> None:
    async def work() -> None:
        async with running_cluster(tmp_path) as cluster:
            server, store = f"{NAME}:{free_port()}", IdentityStore(tmp_path / "worker")
            with pytest.raises(EnrollmentError, match=f"{server}: can't be reached") as failed:
                await enroll([server], await cluster.token(), store, retry=QUICK_RETRY)
            assert failed.value.retryable

    with asyncio.Runner(loop_factory=resolving(asyncio.SelectorEventLoop)) as runner:
        runner.run(work())
