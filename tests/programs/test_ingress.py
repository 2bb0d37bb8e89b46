"""Traefik, run from the file of `zlayerd ingress print`: docs/routes.md."""

from __future__ import annotations

import contextlib
import ssl
import subprocess
from collections import Counter
from pathlib import Path

import httpx
import pytest
import yaml

from tests.cluster.support.operating import Operator
from tests.cluster.support.routed import site
from tests.harness import eventually
from tests.patience import PATIENCE
from tests.ports import free_port
from tests.programs.proxies import fetch, load
from tests.requirements import require

pytestmark = [pytest.mark.slow, pytest.mark.timeout(600)]


def start_ingress(operator: Operator, *options: str) -> int:
    """Runs it on loopback alone; returns its port for HTTP."""
    require(traefik="traefik of conda-forge", by="test-application-setup")
    operator.zlayerd("node", "label", "worker-1", "role=edge")
    token = operator.zlayerd("api-token", "create", "ingress", "--scope", "monitor")
    operator.zlayerd("secret", "put", "ingress-token", input=token)
    port = free_port()
    file = operator.zlayerd(
        "ingress", "print", "--select=role=edge", f"--http-port={port}", *options
    )
    operator.deploy(**yaml.safe_load(file.replace("ADDRESS: :$", "ADDRESS: 127.0.0.1:$")))
    return port


def test_no_request_fails_through_a_lost_leader_an_update_and_a_drain() -> None:
    with Operator(servers=3, workers=2) as operator:
        port = start_ingress(operator)
        operator.deploy("web", **site("localhost"), replicas=2)
        eventually(lambda: fetch(port) == "web 1", within=PATIENCE, what=lambda: fetch(port))
        with load(port, 100) as results:
            operator.kill_leader()
            operator.zlayerd("service", "restart", "web", "--wait")
            operator.zlayerd("node", "drain", "worker-2")
        logs = operator.zlayerd("service", "logs", "ingress")
        assert set(results) == {"web 1", "web 2"}, f"{Counter(results)}\n{logs}"
        for verb, status in ((["stop"], "503"), (["rm", "--yes"], "404")):
            operator.zlayerd("service", *verb, "web")
            eventually(lambda status=status: status in fetch(port), within=PATIENCE, what=status)


def test_paths_are_served_with_a_certificate_from_secrets(tmp_path: Path) -> None:
    request = "openssl req -x509 -newkey rsa:2048 -nodes -keyout key -out cert -subj /CN=shop.test"
    request += " -addext subjectAltName=DNS:shop.test"
    subprocess.run(request.split(), cwd=tmp_path, check=True, capture_output=True)
    trusted, https = ssl.create_default_context(cafile=tmp_path / "cert"), free_port()
    options = {"headers": {"Host": "shop.test"}, "trust_env": False, "timeout": PATIENCE}
    with Operator(workers=1) as operator, httpx.Client(verify=trusted, **options) as client:

        def get(path: str) -> str:
            with contextlib.suppress(httpx.ConnectError):  # Until it has the certificate.
                named = {"sni_hostname": "shop.test"}
                return client.get(f"https://127.0.0.1:{https}{path}", extensions=named).text
            return ""

        for name in ("cert", "key"):
            operator.zlayerd("secret", "put", name, str(tmp_path / name))
        operator.deploy("web", **site("shop.test"))
        operator.deploy("api", **site("shop.test", "/api"))
        http = start_ingress(
            operator, "--cert-secret=cert", "--key-secret=key", f"--https-port={https}"
        )
        eventually(lambda: get("/api") == "api 1", within=PATIENCE, what=lambda: get("/api"))
        assert [get(path) for path in ("/", "/apiary", "/ping")] == ["web 1"] * 3
        assert get("/api/v1/discovery/traefik") == "api 1"
        moved = client.get(f"http://127.0.0.1:{http}/a")
        assert moved.headers["location"] == f"https://shop.test:{https}/a"
