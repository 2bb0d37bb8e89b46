"""Requests that schemathesis makes up from the OpenAPI document, to the API over the built core."""

import asyncio
import copy
import json
import sys
from pathlib import Path

import pytest

from tests.unit.api.documented import DOCUMENT
from tests.unit.api.over_core import Running, api_over_core
from tests.unit.api.routes import SERVICES

CONFIG = Path(__file__).with_name("schemathesis.toml")
EVENT = {
    "type": "object",
    "required": ["event", "data"],
    "properties": {"data": {"type": "string", "contentMediaType": "application/json"}},
}


def write_document(path: Path) -> Path:
    """The document describes a whole stream, a text; schemathesis applies that to each event."""
    document = copy.deepcopy(DOCUMENT)
    for operations in document["paths"].values():
        for operation in operations.values():
            content = operation["responses"].get("200", {}).get("content", {})
            if "text/event-stream" in content:
                content["text/event-stream"] = {"schema": EVENT}
    path.write_text(json.dumps(document))
    return path


async def fill(running: Running) -> None:
    """Forms a cluster of one server, and makes what the settings name."""
    await running.core.form()
    jti = await running.core.token(uses=2)
    assert [await running.core.node(jti) for _ in range(2)] == [1000, 1001]
    for name in ("web", "gone"):
        made = await running.client.put(f"{SERVICES}/{name}", json={"exec": ["web"]})
        assert made.status_code == 201, made.text


@pytest.mark.slow
async def test_every_answer_is_as_documented(tmp_path: Path) -> None:
    raft = {"listen": "127.0.0.1:0", "members": []}
    async with api_over_core(tmp_path, raft=raft) as running:
        await fill(running)
        process = await asyncio.create_subprocess_exec(
            sys.executable,
            "-m",
            "schemathesis.cli",
            f"--config-file={CONFIG}",
            "run",
            write_document(tmp_path / "openapi.json"),
            f"--url={running.url}",
            f"--header=Authorization: {running.headers['authorization']}",
            "--max-examples=30",
            "--request-timeout=20",
            "--continue-on-failure",
            # The document can't say all rules of labels and addresses.
            "--exclude-checks=positive_data_acceptance",
            stdout=asyncio.subprocess.PIPE,
            stderr=asyncio.subprocess.STDOUT,
            cwd=tmp_path,
        )
        try:
            output, _ = await process.communicate()
        finally:
            if process.returncode is None:
                process.kill()
                await process.wait()
    assert process.returncode == 0, output.decode()
