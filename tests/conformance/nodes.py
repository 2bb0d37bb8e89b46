"""What the tests of the client share: its nodes, sessions, and what the cluster says of them."""

import asyncio
import secrets
from collections.abc import AsyncIterator
from contextlib import asynccontextmanager
from typing import Any

import grpc.aio

from tests.conformance import client
from tests.conformance.client import Identity, Refused, Session
from tests.harness import Cluster, event_kinds
from tests.patience import PATIENCE


def address(running: Cluster) -> str:
    return f"127.0.0.1:{running.worker_port}"


def read_token(running: Cluster) -> str:
    """The file of a token, with its newline."""
    return running.token().read_text()


async def enrolled(running: Cluster, name: str) -> Identity:
    token = client.decode_token(await asyncio.to_thread(read_token, running))
    return await client.enrol(address(running), token, client.new_key(), name)


@asynccontextmanager
async def session(
    running: Cluster, identity: Identity, incarnation: int | None = None
) -> AsyncIterator[Session]:
    opened = Session(address(running), identity, incarnation or secrets.randbits(63))
    try:
        yield opened
    finally:
        await opened.close()


async def ended(session: Session) -> Refused:
    """The refusal that ends a session from which nothing is sent."""
    async with asyncio.timeout(PATIENCE):
        try:
            assert await session.stream.read() is grpc.aio.EOF
        except grpc.aio.AioRpcError as error:
            return client.refused_by(error)
        return Refused(await session.stream.code(), await session.stream.trailing_metadata())


async def flood(session: Session, reports: int) -> Refused:
    """Send reports without waiting for answers; return the refusal that ends the session."""
    kind, hello = client.message("ReportStatusRequest"), client.message("Hello")(incarnation=1)

    async def requests() -> AsyncIterator[Any]:
        yield kind(seq=1, hello=hello)
        for seq in range(2, reports + 1):
            yield kind(seq=seq)

    try:
        async with asyncio.timeout(PATIENCE):
            answers = [answer async for answer in session.report_status(requests())]
    except grpc.aio.AioRpcError as error:
        if client.is_status_lost(error):
            return await flood(session, reports)
        return client.refused_by(error)
    raise AssertionError(f"{len(answers)} answers and no refusal")


async def is_in(running: Cluster, name: str, state: str) -> None:
    await asyncio.to_thread(running.wait_states, {name: state}, within=PATIENCE)


async def kinds(running: Cluster, name: str, after: int = 0) -> list[str]:
    return event_kinds(await asyncio.to_thread(running.events, after), name)
