"""The page of a server's metrics, from what a new server answers to `GET /metrics`."""

import asyncio
import tempfile
from pathlib import Path

import httpx
from prometheus_client.parser import text_string_to_metric_families

from references.markdown import table
from zlayer_native.api.routes.usage import usage_families
from zlayer_native.node.daemon.server_process import ServerProcess
from zlayer_native.node.daemon.settings import resolve_config, single_server_defaults


def page() -> str:
    """Return the page."""
    with tempfile.TemporaryDirectory() as folder:
        text = asyncio.run(_answer(Path(folder, "data")))
    rows = []
    for family in text_string_to_metric_families(text):
        name = f"{family.name}_total" if family.type == "counter" else family.name
        labels = sorted({label for sample in family.samples for label in sample.labels})
        rows.append((f"`{name}`", family.type, ", ".join(labels), family.documentation))
    usage = [(f"`{one.name}`", one.documentation) for one in usage_families([])]
    return (
        "# Metrics\n\n`GET /metrics` answers with them, in Prometheus' text format, to a token of"
        " scope `monitor`.\n\n"
        + table(("name", "type", "labels", "meaning"), sorted(rows))
        + "\n`GET /metrics/usage` has these gauges of each replica and running task.\n\n"
        + table(("name", "meaning"), usage)
    )


async def _answer(data_dir: Path) -> str:
    flags = {
        "data_dir": str(data_dir),
        "http.bind": "127.0.0.1:0",
        "cluster.worker_grpc_addr": "127.0.0.1:0",
    }
    config = resolve_config(None, flags, [], implied=single_server_defaults("127.0.0.1:0")).config
    server = await ServerProcess.start(config)
    try:
        secret = (data_dir / "admin.token").read_text().strip()
        async with httpx.AsyncClient(trust_env=False) as client:
            answer = await client.get(
                f"{server.url}/metrics", headers={"Authorization": f"Bearer {secret}"}
            )
        return answer.raise_for_status().text
    finally:
        await server.stop()
