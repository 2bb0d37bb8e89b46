"""A service with a route, whose program answers only to the route's host, as Django does."""

import sys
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
