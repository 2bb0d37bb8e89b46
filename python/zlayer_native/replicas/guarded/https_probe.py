"""Program of an HTTPS probe: `STATUS_MAX ADDRESS PORT PATH [REQUEST]`.

It exits with 0, or prints the error.

The guard is given this text and runs it with the bare interpreter, so probes go on while the
package is being upgraded. It may import only the standard library. The certificate is not checked:
the probe asks whether the replica answers, and sends nothing secret.
"""

import re
import socket
import ssl
import sys


def probe(address: str, port: int, path: str, request: str = "", *, status_max: int = 399) -> str:
    """Return the error; empty for a status of 200 to `status_max`. The guard has the timeout."""
    context = ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT)
    context.check_hostname = False
    context.verify_mode = ssl.CERT_NONE
    target = host = f"[{address}]:{port}" if ":" in address else f"{address}:{port}"
    if address == "::1" or address.startswith("127."):
        host = "localhost"
    headers = f"Host: {host}\r\nUser-Agent: zlayer-guard\r\nConnection: close\r\n"
    named = re.search(r"(?im)^host: *([a-z0-9][a-z0-9.-]*)", request)
    server = named[1] if named else "localhost"
    try:
        with (
            socket.create_connection((address, port)) as plain,
            context.wrap_socket(plain, server_hostname=server) as link,
            link.makefile("rb") as response,
        ):
            link.sendall((request or f"GET {path} HTTP/1.0\r\n{headers}\r\n").encode())
            line = response.readline(80).decode("latin-1").strip()
    except OSError as error:
        return f"{target}: {error}"
    status = re.match(r"HTTP/1\.[01] ([0-9]{3})", line)
    is_healthy = status and 200 <= int(status[1]) <= status_max
    return "" if is_healthy else f"the health check got {line!a}"


if __name__ == "__main__":
    wrong = probe(sys.argv[2], int(sys.argv[3]), *sys.argv[4:], status_max=int(sys.argv[1]))
    sys.stdout.write(wrong)
    sys.exit(bool(wrong))
