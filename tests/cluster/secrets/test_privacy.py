"""A secret reaches the replicas that name it, and appears nowhere else."""

import asyncio
import base64
import contextlib
import json
import os
import secrets
import stat
import tarfile
from pathlib import Path

import pytest

from tests.cluster.secrets.using import App, put, remove
from tests.folders import files_below
from tests.harness import Cluster, cluster, eventually
from tests.patience import PATIENCE
from zlayer_native._bridge.client import Client
from zlayer_native.errors import NotAssigned
from zlayer_native.identity.store import IdentityStore

pytestmark = [pytest.mark.cluster, pytest.mark.timeout(300)]

SERVICE = "/api/v1/services/app"


def spellings(value: bytes) -> list[bytes]:
    """The bytes, in hexadecimal, and in base64 at each of the three alignments."""
    shifted = (base64.b64encode(b"-" * shift + value)[4:-4] for shift in range(3))
    return [value, value.hex().encode(), *shifted]


def leaks(places: dict[str, bytes], *values: bytes) -> list[str]:
    wanted = [spelling for value in values for spelling in spellings(value)]
    return [name for name, content in places.items() if any(one in content for one in wanted)]


def everything(running: Cluster) -> dict[str, bytes]:
    """The answer of each plain GET route, a backup, a bundle's members, and every file."""
    paths = running.get("/api/v1/openapi.json")["paths"]
    routes = [path.replace("{name}", "app") for path in paths if "get" in paths[path]]
    answers = {path: running.client.get(path) for path in routes if "{" not in path}
    for path in (SERVICE, "/metrics", "/api/v1/cluster/events", "/api/v1/raft/snapshot"):
        assert answers[path].status_code == 200, path
    found = {path: answer.content for path, answer in answers.items()}
    found["logs"] = running.cli("service", "logs", "app").encode()
    bundle = running.root / "bundle.tar.gz"
    running.cli("debug", "bundle", str(bundle), "--log", str(running.root / "server.log"))
    with tarfile.open(bundle) as archive:
        members = ((one.name, archive.extractfile(one)) for one in archive if one.isfile())
        packed = {f"bundle:{name}": file.read() for name, file in members if file}
    assert not any(b"rate = 7" in content for content in packed.values()), "nor a plain file"
    return found | packed | {str(path): content for path, content in files_below(running.root)}


async def ask(running: Cluster, worker: str, fence: int, secret: str) -> bytes:
    """Asks for a secret with a worker's identity."""
    identity = IdentityStore(running.root / worker / "worker/identity").peek()
    assert identity is not None
    client = Client.start(
        {
            "cluster_id": identity.cluster_id,
            "servers": [f"127.0.0.1:{running.worker_port}"],
            "node_id": identity.node_id,
            "certificate_pem": identity.cert_pem,
            "key_pem": identity.key_pem,
            "ca_pem": identity.ca_pem,
        }
    )
    with contextlib.closing(client):
        return await client.replica_material(fence, {"secret": secret})


def check_scopes(running: Cluster) -> None:
    for scope, statuses in (("monitor", [403, 403, 403]), ("read", [200, 403, 403])):
        made = running.client.post(
            "/api/v1/cluster/api-tokens", json={"name": scope, "scope": scope}
        )
        headers = {"Authorization": f"Bearer {made.json()['secret']}"}
        calls = (("GET", ""), ("PUT", "/other"), ("DELETE", "/other"))
        answers = [
            running.client.request(m, f"/api/v1/secrets{p}", headers=headers) for m, p in calls
        ]
        assert [answer.status_code for answer in answers] == statuses


def test_the_search_finds_a_secret_in_each_spelling() -> None:
    value = secrets.token_hex(12).encode()
    places = {str(shift): base64.b64encode(b"x" * shift + value + b"yz") for shift in range(3)}
    assert leaks({**places, "plain": value, "other": b"none"}, value) == ["0", "1", "2", "plain"]


def test_a_password_is_refused_in_env_and_hidden_from_the_scope_read(tmp_path: Path) -> None:
    declared = {"exec": ["run"], "env": {"DB_PASSWORD": "hunter2"}}
    allowed = declared | {"allow_plaintext": ["DB_PASSWORD", "OTHER"]}
    with cluster(tmp_path) as running:
        api = running.client
        release = {"declarations": [{"name": "app", **declared}]}
        refused = [api.post("/api/v1/applications/shop/releases", json=release)]
        for path in (SERVICE, "/api/v1/jobs/once"):
            refused.append(api.put(path, json=declared))
            assert api.put(path, json=allowed).status_code == 201
            stored = api.get(path).json()["spec"]
            assert stored["env"] == declared["env"]
            assert api.put(path, json=stored).json()["version"] == 1
        for answer in refused:
            assert (answer.status_code, "env.DB_PASSWORD" in answer.text) == (400, True)

        made = api.post("/api/v1/cluster/api-tokens", json={"name": "reader", "scope": "read"})
        reader = {"Authorization": f"Bearer {made.json()['secret']}"}
        for path in (
            *(SERVICE, f"{SERVICE}/versions/1", "/api/v1/jobs/once"),
            "/api/v1/jobs?tasks=true&env_prefix=DB",
        ):
            assert "hunter2" in api.get(path).text, path
            answer = api.get(path, headers=reader)
            assert (answer.status_code, "hunter2" in answer.text) == (200, False), path
        masked = api.get(SERVICE, headers=reader).json()["spec"]
        assert "placeholder" in api.put(SERVICE, json=masked).json()["detail"]


def test_a_secret_reaches_its_replicas_and_nothing_else(tmp_path: Path) -> None:
    first, second = (secrets.token_hex(12).encode() for _ in range(2))
    key = b"\0\xff" + secrets.token_bytes(30) + b"\n"
    app = App(tmp_path, select="takes=app")
    with cluster(tmp_path) as running:
        token = running.token(uses=2, args=["--allow-label", "takes"])
        worker = running.start_worker("a", token, ["--label", "takes=app"])
        running.start_worker("b", token)
        put(running.client, "db", first + b"\n")
        put(running.client, "other", b"not named by the service")
        missing = running.cli_result("service", "apply", "-f", str(app.file))
        line = app.file.read_text().splitlines().index('  "tls.key": {') + 1
        assert f"app.json:{line}" in missing.stderr
        assert "there is no secret key" in missing.stderr
        put(running.client, "key", key)
        running.cli("service", "apply", "-f", str(app.file), "--wait")

        fence, folder = app.next_replica(first, key)
        assert not folder.is_relative_to(tmp_path)
        assert [stat.S_IMODE(one.stat().st_mode) for one in (folder, folder / "tls.key")] == [
            0o700,
            0o400,
        ]
        running.wait_states({"a": "Ready", "b": "Ready"}, within=PATIENCE)
        assert asyncio.run(ask(running, "a", fence, "key")) == key
        for name, secret in (("b", "key"), ("a", "other")):
            with pytest.raises(NotAssigned):
                asyncio.run(ask(running, name, fence, secret))
        loaded = Path(f"/proc/{worker.pid}/maps")
        if os.access(loaded, os.R_OK):  # Only root may look into the daemon.
            assert not any(name in loaded.read_text() for name in ("cygrpc", "cryptography"))
        assert running.client.delete("/api/v1/secrets/db").json()["code"] == "secret_in_use"
        check_scopes(running)

        assert put(running.client, "db", first + b"\n")["restarted"] == []
        assert put(running.client, "db", second)["restarted"] == ["app"]
        old, (fence, folder) = folder, app.next_replica(second, key)
        eventually(lambda: not old.exists(), within=PATIENCE, what="the old files are removed")

        # Errors must not repeat what they were given.
        refused = [
            running.client.put("/api/v1/secrets/db", json={"value": value}).content
            for value in (
                first.decode() + "!",
                base64.b64encode(first + b"\0").decode(),
                [first.hex()],
            )
        ]
        assert [json.loads(answer)["status"] for answer in refused] == [400] * 3
        places = everything(running) | {"errors": b"".join(refused)}
        assert any("/control/" in name for name in places)
        assert leaks(places, first, second, key) == []

        remove(running.client, folder)
        eventually(
            lambda: running.client.delete("/api/v1/secrets/db").status_code == 200,
            within=PATIENCE,
            what="the secret can be removed",
        )
