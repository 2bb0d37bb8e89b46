"""Traefik, run from the file of `zlayerd ingress print`: docs/guides/routes.md."""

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
import psutil
import pytest
import yaml

from tests.cluster.support.namespaces import Network, address, why_not
from tests.cluster.support.operating import Operator
from tests.cluster.support.routed import site
from tests.cluster.support.servers import OneServer
from tests.harness import Folder, eventually
from tests.patience import ELECTION_TIMEOUT, PATIENCE
from tests.ports import free_port
from tests.programs.proxies import fetch, load
from tests.requirements import require
from tests.site_certificates import make_certificate
from zlayer_native.errors import RolloutFailed
from zlayer_native.node.temporary.local_daemons import LocalWorker
from zlayer_native.node.temporary.settling import wait_settled

pytestmark = [pytest.mark.slow, pytest.mark.timeout(600)]


def start_ingress(operator: Operator, *options: str) -> int:
    """Runs it on loopback alone; returns its port for HTTP."""
    require(traefik="traefik of conda-forge", by="test-application-setup")
    operator.zlayerd("node", "label", "worker-1", "role=edge")
    token = operator.zlayerd("api-token", "create", "ingress", "--scope", "monitor")
    operator.zlayerd("secret", "put", "ingress-token", input=token)
    return apply_ingress(operator, free_port(), *options)


def apply_ingress(operator: Operator, port: int, *options: str) -> int:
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

        def has_failed() -> bool:
            service = operator.call("GET", "services/ingress").json()
            assert get("/") == "web 1", "half a renewal has interrupted visitors"
            return "repair_failure" in service

        eventually(has_failed, within=PATIENCE, what="the mismatch")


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


def test_the_manuals_middlewares_and_a_trusted_load_balancer_work(tmp_path: Path) -> None:
    page = (Path(__file__).parents[2] / "docs/guides/routes.md").read_text()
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


def test_no_request_fails_through_mistyped_middlewares_and_a_moved_route(tmp_path: Path) -> None:
    (file := tmp_path / "middlewares.yaml").write_text("zip: {compress: {}}")
    with Operator(workers=1) as operator:

        def release(*services: dict[str, Any]) -> None:
            files = yaml.safe_dump_all(
                keys | {"update": {"healthy_for": "1s"}} for keys in services
            )
            operator.zlayerd("apply", "-f", "-", "--app=shop", "--wait", input=files)

        port = start_ingress(operator, f"--middlewares={file}")
        release({"name": "web", **site("localhost")})
        eventually(lambda: fetch(port) == "web 1", within=PATIENCE, what=lambda: fetch(port))
        with load(port, 20) as results:
            for text, mistake in (
                ("a: {basicAuth: {userFile: users}}", "userFile"),
                ("a: {ipAllowList: {sourceRange: [10.0.0/8]}}", "10.0.0/8"),
            ):
                file.write_text(text)
                with pytest.raises(RolloutFailed, match="rolled back"):
                    apply_ingress(operator, port, f"--middlewares={file}")
                assert mistake in operator.zlayerd("service", "logs", "ingress")
            front = {"name": "front", **site("localhost")}
            front["exec"] = ["sh", "-c", 'sleep 8; exec "$@"', "sh", *front["exec"]]
            release({"name": "web", "exec": ["sleep", "600"]}, front)
        assert set(results) == {"web 1", "front 1"}, Counter(results)


def test_the_ingress_follows_a_ca_rotation_and_a_new_server(tmp_path: Path) -> None:
    require(traefik="traefik of conda-forge", by="test-application-setup")
    if reason := why_not():
        pytest.skip(f"not run, there are no network namespaces here: {reason}")
    with Network(2) as network, contextlib.ExitStack() as stack:
        folder = stack.enter_context(contextlib.closing(Folder(tmp_path)))

        def start(number: int, *more: str) -> OneServer:
            """Its API has TLS at the host's address."""
            server = stack.enter_context(contextlib.closing(OneServer(tmp_path, number, network)))
            port = server.http.rpartition(":")[2]
            advertised = f"--set=http.advertise={address(number)}:{port}"
            flags = server.flags(
                advertised, f"--set=cluster.election_timeout={ELECTION_TIMEOUT}", *more
            )
            server.args = [f"0.0.0.0:{port}" if flag == server.http else flag for flag in flags]
            folder.launch(server, server.program())
            server.wait_answering(PATIENCE)
            return server

        def run(server: OneServer, *words: str) -> Path:
            """Returns a file with the output."""
            done = server.cli(*words)
            assert done.returncode == 0, done.stderr
            return folder.token_file(done.stdout)

        def check_new_route(server: OneServer, name: str) -> None:
            keys = site(f"{name}.test") | {"replicas": 0}
            server.client.put(f"/api/v1/services/{name}", json=keys).raise_for_status()

            def is_known() -> bool:
                with (
                    contextlib.suppress(httpx.TransportError),
                    httpx.Client(transport=network.transport(1)) as client,
                ):
                    answer = client.get("http://127.0.0.1:8080", headers={"Host": f"{name}.test"})
                    return answer.status_code == 503
                return False

            eventually(
                is_known,
                within=2 * PATIENCE,
                what=lambda: f"{name}: {server.cli('service', 'logs', 'ingress').stdout}",
            )

        first = start(1)
        wait_settled([first], [], PATIENCE)
        worker = LocalWorker(tmp_path, "edge", [first.workers], run(first, "token", "create", "-q"))
        folder.launch_worker(worker, first.program())
        token = run(first, "api-token", "create", "ingress", "--scope=monitor")
        run(first, "secret", "put", "ingress-token", str(token))
        printed = yaml.safe_load(run(first, "ingress", "print", "--http-port=8080").read_text())
        assert f"https://{address(1)}" in printed["files"]["cluster.yaml"]["text"]
        first.client.put("/api/v1/services/ingress", json=printed).raise_for_status()
        check_new_route(first, "before")

        run(first, "ca", "rotate", "--spread=0", "--wait=3m")
        check_new_route(first, "rotated")
        for pid in network.processes(1):
            with contextlib.suppress(psutil.NoSuchProcess):
                if (process := psutil.Process(pid)).name() == "traefik":
                    process.kill()
        check_new_route(first, "restarted")

        token = run(first, "token", "create", "--role=server", "-q")
        second = start(2, "--join", str(token), "--server", first.workers)
        wait_settled([first, second], [], PATIENCE)
        check_new_route(second, "joined")
        first.client.post("/api/v1/raft/leader", json={"to": 2}).raise_for_status()
        run(second, "raft", "remove", "1", "-y")
        first.kill()
        check_new_route(second, "replaced")
        assert "have been replaced" in second.get("/api/v1/cluster/health")["verdict"]["reason"]
