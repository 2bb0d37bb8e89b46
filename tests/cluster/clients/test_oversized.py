"""Oversized input is refused by name through every interface, before it is copied."""

import json
import re
import subprocess
import sys
from collections.abc import Iterator
from pathlib import Path

import grpc
import httpx
import pytest

from tests.boundary.scripts import run_script
from tests.patience import PATIENCE
from zlayer_native.identity.store import IdentityStore
from zlayer_native.pytest_plugin import TemporaryCluster

pytestmark = [pytest.mark.cluster, pytest.mark.timeout(300)]

HUGE = 200 << 20

PROGRAM = f"""
import asyncio, contextlib, inspect, json, re, resource, sys
import zlayer_native as zl
from zlayer_native import blocking

options = json.loads(sys.argv[1])
data, text, items = bytes({HUGE}), "x" * {HUGE}, [0] * 10_000_000
many = dict.fromkeys(map(str, range(1_000_001)), b"")
largest = dict.fromkeys(map(str, range(1_100)), bytearray(512 << 10))

async def result(call):
    if hasattr(call, "__anext__"):
        return await anext(call)
    if hasattr(call, "__next__"):
        return next(call)
    return await call if inspect.isawaitable(call) else call

def refusals(values):
    for value in (data, text, memoryview(data).cast("Q")):
        yield zl.InvalidRequest, lambda: values.put("key", value)
        yield zl.InvalidRequest, lambda: values.put_many({{"other": "", "key": value}})
        yield zl.InvalidRequest, lambda: values.transact({{"other": "", "key": value}})
    for key, kind in ((text, zl.InvalidRequest), (data, TypeError), (items, TypeError)):
        for call in ("get", "delete", "delete_prefix", "snapshot", "items", "mirror", "watch"):
            yield kind, lambda: getattr(values, call)(key)
        yield kind, lambda: values.count(key)
        yield kind, lambda: values.increment(key)
        yield kind, lambda: values.watch_batches(key)
        yield kind, lambda: values.put(key, "")
    yield zl.InvalidRequest, lambda: values.put_many({{text: ""}})
    yield zl.InvalidRequest, lambda: values.transact({{}}, if_revisions={{text: 0}})
    yield zl.InvalidRequest, lambda: values.transact({{}}, if_revisions=dict.fromkeys(many, 0))
    for writes in (many, largest):
        yield zl.InvalidRequest, lambda: values.transact(writes)
        yield zl.StoreFull, lambda: values.put_many(writes)
    yield zl.InvalidRequest, lambda: values.get_many(many)
    yield TypeError, lambda: values.put("key", items)
    for wrong in (items, data):
        for parameter in ("if_revision", "if_held", "bound"):
            yield TypeError, lambda: values.put("key", "", **{{parameter: wrong}})
        yield TypeError, lambda: values.delete("key", if_revision=wrong)
        yield TypeError, lambda: values.transact({{}}, if_revisions={{"key": wrong}})
        yield TypeError, lambda: values.watch("key", after=wrong)

async def check(name, values, access=None):
    await result(values.get("key"))
    used = int(re.search(r"VmData:\\s+(\\d+)", open("/proc/self/status").read())[1]) << 10
    original = resource.getrlimit(resource.RLIMIT_DATA)
    resource.setrlimit(resource.RLIMIT_DATA, (used + (100 << 20), original[1]))

    async def refused(kind, call):
        try:
            await result(call())
        except kind as error:
            assert len(str(error)) < 300, (name, str(error)[:300])
        else:
            raise AssertionError(f"{{name}}: line {{call.__code__.co_firstlineno}} was accepted")

    for kind, call in refusals(values):
        await refused(kind, call)
    if access is not None:
        await refused(zl.InvalidRequest, lambda: access.lock_holder(text))
        await refused(zl.InvalidRequest, lambda: access.lock(text).acquire())
    resource.setrlimit(resource.RLIMIT_DATA, original)
    assert (await result(values.snapshot())).items == []

async def main():
    for name, module in (("asyncio", zl), ("blocking", blocking)):
        openings = {{
            "Client": lambda: module.Client(**options["client"]),
            "Worker": lambda: zl.Worker(**options["worker"]),
            "Cluster": lambda: module.Cluster.open(options["cluster"]),
            "connect": lambda: module.connect(**options["connect"]),
        }}
        for kind, opening in openings.items():
            async with contextlib.AsyncExitStack() as exits:
                enter = exits.enter_async_context if module is zl else exits.enter_context
                access = await result(enter(opening()))
                if kind == "Worker":
                    access = access.client() if module is zl else access.in_threads()
                locks = None if kind == "connect" else access
                await check(f"{{name}} {{kind}}", access.values, locks)

asyncio.run(main())
"""


@pytest.fixture(scope="module")
def cluster() -> Iterator[TemporaryCluster]:
    with TemporaryCluster(timeout=PATIENCE) as running:
        yield running


@pytest.fixture
def server_stays_small(cluster: TemporaryCluster) -> Iterator[None]:
    status = Path(f"/proc/{cluster._daemons.named('server').pid}/status")

    def peak_bytes() -> int:
        return int(re.search(r"VmHWM:\s+(\d+)", status.read_text())[1]) << 10

    before = peak_bytes()
    yield
    assert peak_bytes() - before < HUGE // 4


def test_python_refuses_it_under_a_cap_on_memory(cluster: TemporaryCluster, tmp_path: Path):
    env = cluster.env
    options = {
        "client": cluster.client_options(),
        "worker": cluster.worker_options(),
        "cluster": {"data_dir": str(tmp_path), "services": {"enabled": False}},
        "connect": {"addr": env["ZLAYER_ADDR"], "token_file": env["ZLAYER_TOKEN_FILE"]},
    }
    ended = run_script(PROGRAM, json.dumps(options), within=250)
    assert ended.code == 0, ended.errors


def test_the_command_refuses_it_under_a_cap_on_memory(cluster: TemporaryCluster, tmp_path: Path):
    file = tmp_path / "value"
    with file.open("wb") as sparse:
        sparse.truncate(HUGE)
    zlayerd = Path(sys.executable).with_name("zlayerd")
    for source in (f"-f {file}", f"< {file}"):
        command = f"ulimit -d {HUGE >> 11}; exec {zlayerd} kv put key {source}"
        done = subprocess.run(
            ["/bin/sh", "-c", command], env=cluster.env, capture_output=True, text=True, check=False
        )
        assert (done.returncode, "larger than the limit" in done.stderr) == (1, True), done.stderr


@pytest.mark.usefixtures("server_stays_small")
@pytest.mark.parametrize("headers", [{"content-length": str(HUGE)}, {}], ids=["sized", "chunked"])
def test_http_refuses_it(cluster: TemporaryCluster, headers: dict[str, str]):
    secret = Path(cluster.env["ZLAYER_TOKEN_FILE"]).read_text().strip()
    response = httpx.put(
        f"{cluster.env['ZLAYER_ADDR']}/api/v1/values/key",
        content=(b" " * (1 << 20) for _ in range(HUGE >> 20)),
        headers={"authorization": f"Bearer {secret}", "content-type": "application/json"} | headers,
        timeout=PATIENCE,
        trust_env=False,
    )
    assert (response.status_code, response.json()["code"]) == (413, "body_too_large")


@pytest.mark.usefixtures("server_stays_small")
def test_grpc_refuses_it(cluster: TemporaryCluster):
    options = cluster.client_options()
    with cluster.client():
        identity = IdentityStore(Path(options["data_dir"], "client/identity")).load()
    pems = (pem.encode() for pem in (identity.ca_pem, identity.key_pem, identity.cert_pem))
    name = f"server.{identity.cluster_id}.zlayer.internal"
    settings = [("grpc.ssl_target_name_override", name), ("grpc.enable_http_proxy", 0)]
    credentials = grpc.ssl_channel_credentials(*pems)
    with grpc.secure_channel(options["servers"][0], credentials, settings) as channel:
        transact = channel.unary_unary("/zlayer.cluster.v1.CoordinationService/Transact")
        with pytest.raises(grpc.RpcError) as refused:
            transact(bytes(HUGE), timeout=PATIENCE)
    assert dict(refused.value.trailing_metadata())["zlayer-reason"] == "too_large"
