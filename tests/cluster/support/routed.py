"""A service with a route, whose program answers only to the route's host, as Django does."""

from __future__ import annotations

import subprocess
import sys
from pathlib import Path
from typing import Any

_PROGRAM = """
import http.server, os
class Handler(http.server.BaseHTTPRequestHandler):
    def do_GET(self):
        hosts = [one.split(":")[0] for one in self.headers.get_all("Host")]
        self.send_response(200 if hosts == [os.environ["HOST"]] else 400)
        self.end_headers()
        self.wfile.write("{ZLAYER_SERVICE} {ZLAYER_VERSION}".format(**os.environ).encode())
    def log_message(self, *_): pass
http.server.HTTPServer.request_queue_size = 128
port = int(os.environ["PORT_HTTP"])
http.server.ThreadingHTTPServer(("127.0.0.1", port), Handler).serve_forever()
"""


def site(host: str, path: str = "/") -> dict[str, Any]:
    return {
        "exec": [sys.executable, "-c", _PROGRAM],
        "env": {"HOST": host},
        "ports": {"http": "auto"},
        "health": {"http": "/", "every": "1s", "timeout": "30s"},
        "route": {"host": host, "path": path},
    }


def make_certificate(folder: Path, number: int) -> None:
    """Writes NUMBER.crt for shop.test, and NUMBER.key."""
    request = "openssl req -x509 -newkey ec -pkeyopt ec_paramgen_curve:P-256 -nodes"
    request += f" -keyout {number}.key -out {number}.crt -subj /CN=shop-{number}"
    request += " -addext subjectAltName=DNS:shop.test"
    subprocess.run(request.split(), cwd=folder, check=True, capture_output=True)
