"""Readers of every stream, written as a user would from the documentation.

Each keeps in `seen` what it takes for the truth, for as long as it runs.
"""

import asyncio
import base64
import contextlib
import json
from collections.abc import AsyncIterator, Sequence
from pathlib import Path
from typing import Any

import httpx

import zlayer_native as zl
from tests.harness import ZLAYERD

Seen = dict[Any, Any]


async def event_source(url: str, token: Path) -> AsyncIterator[tuple[str, Any]]:
    """Yield kind and data of each event; come back with the last id, as a browser does."""
    secret = (await asyncio.to_thread(token.read_text)).strip()
    headers = {"accept": "text/event-stream", "authorization": f"Bearer {secret}"}
    async with httpx.AsyncClient(timeout=None, trust_env=False) as client:
        while True:
            with contextlib.suppress(httpx.TransportError):
                async with client.stream("GET", url, headers=headers) as response:
                    fields: dict[str, str] = {}
                    async for line in response.aiter_lines():
                        if line:
                            name, _, value = line.partition(": ")
                            fields[name] = value
                        elif "data" in fields:
                            headers["last-event-id"] = fields["id"]
                            yield fields["event"], json.loads(fields.pop("data"))
            await asyncio.sleep(0.02)


async def command(address: str, token: Path, args: Sequence[str]) -> AsyncIterator[str]:
    """Yield the lines of a command, those of standard error too."""
    process = await asyncio.create_subprocess_exec(
        *ZLAYERD,
        *args,
        *("-o", "json", "--addr", f"http://{address}", "--token-file", str(token)),
        *("--timeout", "60"),
        stdout=asyncio.subprocess.PIPE,
        stderr=asyncio.subprocess.STDOUT,
        limit=1 << 20,
    )
    assert process.stdout is not None
    try:
        line = b""
        async for line in process.stdout:
            yield line.decode()
        raise AssertionError(f"{args} ended: {line!r}")
    finally:
        with contextlib.suppress(ProcessLookupError):
            process.kill()
        await process.communicate()


def _apply(seen: Seen, change: dict[str, Any]) -> None:
    if change["value"] is None:
        seen.pop(change["key"], None)
    else:
        seen[change["key"]] = base64.b64decode(change["value"]["value"])


async def values_by_http(seen: Seen, address: str, token: Path, query: str = "marks=true") -> None:
    async for kind, data in event_source(
        f"http://{address}/api/v1/values?prefix=a/&{query}", token
    ):
        if kind == "reset":
            seen.clear()
        elif kind in ("put", "deleted"):
            _apply(seen, data)


async def values_by_plain_ids(seen: Seen, address: str, token: Path) -> None:
    await values_by_http(seen, address, token, "marks=false")


async def values_by_command(seen: Seen, address: str, token: Path) -> None:
    async with contextlib.aclosing(command(address, token, ["kv", "watch", "a/"])) as lines:
        async for line in lines:
            if line.startswith("{"):
                _apply(seen, json.loads(line))


async def values_by_client(seen: Seen, client: zl.Client) -> None:
    async for change in client.values.watch("a/"):
        if change.value is None:
            del seen[change.key]
        else:
            seen[change.key] = change.value


def _add(seen: Seen, event: dict[str, Any]) -> None:
    assert event["revision"] == len(seen) + 1, "an event was left out, or came twice"
    seen[event["revision"]] = event["at_ms"]


async def events_by_http(seen: Seen, address: str, token: Path) -> None:
    url = f"http://{address}/api/v1/cluster/events?marks=true"
    async for kind, data in event_source(url, token):
        if kind == "lost":
            seen.clear()
        elif kind != "position":
            _add(seen, data)


async def events_by_command(seen: Seen, address: str, token: Path) -> None:
    args = ["events", "-f", "--after", "0"]
    async with contextlib.aclosing(command(address, token, args)) as lines:
        async for line in lines:
            if line.startswith("{"):
                _add(seen, json.loads(line))
            elif "read from its start" in line:
                seen.clear()


async def gaps_by_client(seen: Seen, client: zl.Client) -> None:
    nodes, events = await client.watch_nodes()
    seen.update(gaps=0, nodes={node.id for node in nodes})
    async for event in events:
        if isinstance(event, zl.EventsCompacted):
            seen.update(gaps=seen["gaps"] + 1, nodes={node.id for node in await client.nodes()})
        else:
            seen["nodes"].add(event.node.id)


async def services_by_http(seen: Seen, address: str, token: Path) -> None:
    listed: set[str] = set()
    async for kind, data in event_source(f"http://{address}/api/v1/services", token):
        if kind == "reset":
            listed.clear()
        elif kind == "listed":
            for name in seen.keys() - listed:
                del seen[name]
        elif kind == "removed":
            seen.pop(data["name"], None)
        else:
            listed.add(data["name"])
            seen[data["name"]] = data["version"]


async def services_by_client(seen: Seen, client: zl.Client) -> None:
    async for service in client.watch_services():
        if service.phase == "removed":
            seen.pop(service.name, None)
        else:
            seen[service.name] = service.version
