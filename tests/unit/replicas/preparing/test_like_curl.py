"""Downloads beside `curl -L`, from servers and proxies on loopback."""

import base64
import contextlib
import gzip
import hashlib
import http.server
import select
import socket
import socketserver
import ssl
import subprocess
import threading
from urllib.parse import unquote, urlsplit

import pytest

from tests.requirements import require
from zlayer_native.replicas.preparing.download import download
from zlayer_native.replicas.preparing.failure import Failure

DATA = bytes(range(256)) * 40
PACKED = gzip.compress(DATA)


class Web(http.server.BaseHTTPRequestHandler):
    """A web server and an HTTP proxy. `/to?URL` redirects, and `/401` answers with that status."""

    protocol_version = "HTTP/1.1"

    def do_GET(self):
        logins = [self.headers.get(name, "") for name in ("Authorization", "Proxy-Authorization")]
        self.server.seen.append((self.path.lower(), *(base64.b64decode(one[6:]) for one in logins)))
        _, _, path, query, _ = urlsplit(self.path)
        status, body, headers = 200, DATA, {"Connection": "close"}
        if path in ("/to", "/loop"):
            status, headers["Location"] = 302, unquote(query, "latin-1") or path
        elif path[1:].isdigit():
            status = int(path[1:])
        elif path == "/gzip":
            body, headers["Content-Encoding"] = PACKED, "gzip"
        elif path == "/page":
            body, headers["Content-Type"] = b"Sign in to the proxy", "text/html"
        if path == "/chunked":
            headers["Transfer-Encoding"] = "chunked"
            body = b"%x\r\n%b\r\n0\r\n\r\n" % (len(body), body)
        elif path != "/no-length":
            headers["Content-Length"] = str(len(body))
        self.send_response(status)
        for header in headers.items():
            self.send_header(*header)
        self.end_headers()
        with contextlib.suppress(OSError):
            self.wfile.write(body[: 5000 if query == "cut" else None])

    def do_CONNECT(self):
        self.server.seen.append("tunnel")
        self.send_response(200)
        self.end_headers()
        relay(self.connection, int(self.path.rpartition(":")[2]))

    def log_message(self, *_):
        pass


class Socks(socketserver.StreamRequestHandler):
    def handle(self):
        self.rfile.read(self.rfile.read(2)[1])
        self.wfile.write(b"\5\0")
        self.rfile.read(4 if self.rfile.read(4)[3] == 1 else self.rfile.read(1)[0])
        port = int.from_bytes(self.rfile.read(2))
        self.server.seen.append("socks")
        self.wfile.write(b"\5\0\0\1" + bytes(6))
        relay(self.connection, port)


def relay(near, port):
    with socket.create_connection(("127.0.0.1", port)) as far, contextlib.suppress(OSError):
        while data := (ready := select.select([near, far], [], [])[0][0]).recv(65536):
            (far if ready is near else near).sendall(data)


@pytest.fixture(scope="module")
def servers(tmp_path_factory):
    """What the servers have seen, and the values for the places in a case's texts."""
    require(curl="curl", openssl="openssl")
    folder, seen = tmp_path_factory.mktemp("web"), []
    make = "openssl req -x509 -newkey ed25519 -nodes -subj /CN=test -keyout key -out ca"
    names = ["-addext", "subjectAltName=IP:127.0.0.1"]
    subprocess.run([*make.split(), *names], cwd=folder, check=True, capture_output=True)
    tls = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
    tls.load_cert_chain(folder / "ca", folder / "key")
    (folder / ".netrc").write_text("machine 127.0.0.1 login rc password p%40ss\n")
    values = {"ca": folder / "ca", "home": folder}
    with contextlib.ExitStack() as stack:
        for name in ("web", "other", "tls", "proxy", "socks"):
            server = http.server.HTTPServer(("127.0.0.1", 0), Socks if name == "socks" else Web)
            stack.enter_context(server).seen = seen
            if name == "tls":
                server.socket = tls.wrap_socket(server.socket, server_side=True)
            threading.Thread(target=server.serve_forever, args=(0.02,)).start()
            stack.callback(server.shutdown)
            values[name] = f"127.0.0.1:{server.server_port}"
        yield seen, values


@pytest.fixture
def fetch(servers, tmp_path, monkeypatch):
    seen, values = servers
    monkeypatch.setenv("HOME", str(tmp_path))
    for name in ("NETRC", "CURL_CA_BUNDLE"):
        monkeypatch.delenv(name, raising=False)

    def run(case, expected=DATA):
        *variables, url = case.format(**values).split(" ")
        for variable in variables:
            monkeypatch.setenv(*variable.split("="))
        seen.clear()
        download(url, hashlib.sha256(expected).hexdigest(), str(tmp_path / "file"), 1 << 20)
        assert (tmp_path / "file").read_bytes() == expected
        return url

    return run


@pytest.mark.parametrize(
    "case",
    [
        "http://me:p%40ss@{web}/to?/file",
        "http://me:word@{web}/to?http://{web}/file",
        "http://me:word@{web}/to?http://{other}/file",
        "http://token@{web}/file#part",
        "http://{web}/to?a/../caf%C3%A9%20b",
        "http://{web}/chunked",
        "http://{web}/no-length",
        "HOME={home} http://{web}/to?http://{other}/file",
        "HOME={home} http://me:word@{web}/file",
        "http_proxy=http://us:e%2Fr@{proxy} http://{web}/file",
        "ALL_PROXY={proxy} http://{web}/file",
        "ALL_PROXY=socks5h://{socks} http://{web}/file",
        "http_proxy={proxy} NO_PROXY=example.com,127.0.0.0/8 http://{web}/file",
        "http_proxy={proxy} NO_PROXY=10.0.0.0/8 http://{web}/file",
        "SSL_CERT_FILE={ca} http://me:word@{web}/to?https://{tls}/file",
        "CURL_CA_BUNDLE={ca} HTTPS_PROXY={proxy} https://{tls}/file",
        "CURL_CA_BUNDLE={ca} ALL_PROXY=socks5://{socks} https://{tls}/file",
    ],
)
def test_the_servers_see_the_requests_and_logins_that_curl_sends(servers, fetch, case):
    seen, _ = servers
    url = fetch(case)
    ours = seen.copy()
    seen.clear()
    assert subprocess.check_output(["curl", "-qsSfL", "--netrc-optional", url]) == DATA
    assert ours == seen


def test_a_redirect_may_bring_its_own_login(servers, fetch):
    # Versions of curl differ in this.
    fetch("http://me:word@{web}/to?http://you:other@{other}/file")
    assert [login for _, login, _ in servers[0]] == [b"me:word", b"you:other"]


@pytest.mark.parametrize("expected", [DATA, PACKED], ids=["decoded", "as-sent"])
def test_the_hash_is_that_of_the_file_with_or_without_its_content_encoding(fetch, expected):
    fetch("http://{web}/gzip", expected)


@pytest.mark.parametrize(
    ("case", "why", "blame"),
    [
        ("http://{web}/file?cut", "was interrupted", "node"),
        ("http://{web}/chunked?cut", "was interrupted", "node"),
        ("http://{web}/no-length?cut", "has the SHA-256", "node"),
        ("https://{tls}/file", "certificate verify failed", "node"),
        ("http://{web}/401", "the worker's .netrc", "node"),
        ("http_proxy={proxy} http://{web}/407", "407", "node"),
        ("http_proxy={proxy} http://{web}/403?signature", "proxy", "node"),
        ("http_proxy={proxy} http://{web}/page", "has the SHA-256", "node"),
        ("http_proxy=ftp://me:hidden@{proxy} http://{web}/file", "the node's proxy", "node"),
        ("http_proxy=http://me:hidden@{proxy}x http://{web}/file", "the node's proxy", "node"),
        ("http://me:hidden@{web}/401", "401", "version"),
        ("http://{web}/403?signature=hidden", "403", "version"),
        ("http://{web}/page", "has the SHA-256", "version"),
        ("http://{web}/loop", "more than 50 times", "version"),
        ("http://{web}/to?ftp://{other}/hidden", "not a valid HTTP URL", "version"),
    ],
)
def test_only_what_fails_everywhere_counts_against_the_version(fetch, case, why, blame):
    with pytest.raises(Failure, match=why) as raised:
        fetch(case)
    assert (raised.value.blame, "hidden" in str(raised.value)) == (blame, False)
