"""Traefik, run from the file of `zlayerd ingress print`: docs/routes.md."""

from __future__ import annotations

import base64
import contextlib
import hashlib
import re
import socket
import ssl
import subprocess
import sys
from collections import Counter
from pathlib import Path
from typing import Any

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
from tests.site_certificates import make_certificate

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
        make_certificate(tmp_path, 2)
        operator.zlayerd("secret", "put", "cert", str(tmp_path / "2.crt"))

        def is_rolled_back() -> bool:
            phase: str = operator.call("GET", "services/ingress").json()["phase"]
            assert get("/") == "web 1", "half a renewal has interrupted visitors"
            return phase == "rolled_back"

        eventually(is_rolled_back, within=PATIENCE, what="the rollback")


#: Answers with what a proxy says of its client.
_ECHO = """
import http.server, os
class Handler(http.server.BaseHTTPRequestHandler):
    def do_GET(self):
        self.send_response(200)
        self.end_headers()
        self.wfile.write("{X-Forwarded-Proto} {X-Forwarded-For}".format_map(self.headers).encode())
port = int(os.environ["PORT_HTTP"])
http.server.ThreadingHTTPServer(("127.0.0.1", port), Handler).serve_forever()
"""


def test_the_manuals_middlewares_and_a_trusted_balancer(tmp_path: Path) -> None:
    page = (Path(__file__).parents[2] / "docs/routes.md").read_text()
    (text,) = re.findall(r"```yaml\n(# middlewares\.yaml\n.*?)```", page, re.DOTALL)
    (tmp_path / "middlewares.yaml").write_text(text)
    hashed = base64.b64encode(hashlib.sha1(b"sesame").digest()).decode()
    with Operator(workers=1) as operator, httpx.Client(trust_env=False, timeout=PATIENCE) as client:

        def get(host: str, path: str = "/", **options: Any) -> httpx.Response:
            headers = {"Host": host, **options.pop("headers", {})}
            return client.get(f"http://127.0.0.1:{port}{path}", headers=headers, **options)

        def route(name: str, host: str, path: str, *middlewares: str, **more: Any) -> None:
            keys = site(host, path) | more
            keys["route"]["middlewares"] = [*middlewares]
            operator.deploy(name, **keys)

        operator.zlayerd("secret", "put", "staff-users", input=f"ada:{{SHA}}{hashed}\n")
        route("web", "shop.test", "/")
        route("admin", "shop.test", "/admin", "staff")
        route("typo", "shop.test", "/typo", "stuff")
        route("www", "www.shop.test", "/", "no-www@file")
        route("echo", "echo.test", "/", exec=[sys.executable, "-c", _ECHO])
        port = start_ingress(
            operator, f"--middlewares={tmp_path}/middlewares.yaml", "--trust=127.0.0.0/8"
        )
        eventually(lambda: get("echo.test").is_success, within=PATIENCE, what="the last route")
        assert get("shop.test").text == "web 1"
        assert get("shop.test", "/admin").status_code == 401
        assert get("shop.test", "/admin", auth=("ada", "other")).status_code == 401
        assert get("shop.test", "/admin", auth=("ada", "sesame")).text == "admin 1"
        assert get("www.shop.test", "/a?b").headers["location"] == "http://shop.test/a?b"
        assert get("shop.test", "/typo").status_code == 503
        eventually(
            lambda: re.findall(r"(\S+) \(missing\)", operator.zlayerd("route", "ls")) == ["stuff"],
            within=PATIENCE,
            what="the missing middleware",
        )
        forwarded = {"X-Forwarded-Proto": "https", "X-Forwarded-For": "203.0.113.9"}
        assert get("echo.test", headers=forwarded).text.startswith("https 203.0.113.9")
        with socket.create_connection(("127.0.0.1", port), PATIENCE) as balancer:
            balancer.sendall(b"PROXY TCP4 203.0.113.7 127.0.0.1 1 80\r\n")
            balancer.sendall(b"GET / HTTP/1.0\r\nHost: echo.test\r\n\r\n")
            assert balancer.makefile("rb").read().endswith(b"http 203.0.113.7")
