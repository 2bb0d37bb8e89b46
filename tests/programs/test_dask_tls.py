"""Dask's scheduler and workers survive the failure of one of their TLS connections."""

import socket
import ssl
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack

import pytest
from tornado.iostream import SSLIOStream

from zlayer_native.dask import program
from zlayer_native.system.shared_key import new_shared_key


@pytest.fixture
def tls_pair(tmp_path):
    """Returns a function that makes a TLS connection: the server's end, and the client's."""
    pem = tmp_path / "key.pem"
    pem.write_text("".join(new_shared_key("dask-internal")))
    server = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
    server.load_cert_chain(pem)
    client = ssl.create_default_context(cafile=pem)
    client.check_hostname = False

    def connect():
        near, far = socket.socketpair()
        dialled = pool.submit(client.wrap_socket, far)
        accepted = ends.enter_context(server.wrap_socket(near, server_side=True))
        return accepted, ends.enter_context(dialled.result())

    with ThreadPoolExecutor(1) as pool, ExitStack() as ends:
        yield connect


async def test_a_failed_write_does_not_break_another_connection(tls_pair, monkeypatch):
    monkeypatch.setattr(SSLIOStream, "close_fd", SSLIOStream.close_fd)  # Restored afterwards.
    program._isolate_tls_errors()
    (healthy, _), (broken, peer) = tls_pair(), tls_pair()
    healthy.setblocking(False)
    stream = SSLIOStream(broken)

    peer.close()
    with pytest.raises(OSError):
        broken.send(b"x")
    stream.close()

    with pytest.raises(ssl.SSLWantReadError):
        healthy.recv(1)
