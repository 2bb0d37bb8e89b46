"""Connects the launchers of a job on several nodes.

Only the first one listens, and only until the others have joined. Both sides prove over TLS 1.3
that they have the job's key.
"""

from __future__ import annotations

import ipaddress
import os
import socket
import ssl
import time
from collections.abc import Callable

from zlayer_native.slurm.launcher.channel import Channel, Message, accept_all
from zlayer_native.slurm.launcher.layout import Host
from zlayer_native.slurm.launcher.node import Node
from zlayer_native.slurm.launcher.plan import Refusal

#: Seconds for all nodes to join, and for one connection to show the key.
_JOIN_SECS, _HANDSHAKE_SECS = 300, 30
#: Maximum number of unauthenticated connections, in addition to one for each node.
_STRANGERS_MAX = 64
#: An idle connection whose peer is silent ends after two minutes.
_TCP_OPTIONS = {
    socket.TCP_NODELAY: 1,
    socket.TCP_KEEPIDLE: 30,
    socket.TCP_KEEPINTVL: 10,
    socket.TCP_KEEPCNT: 9,
}

_Receiver = Callable[[Channel, Message], object]


class _Link(Channel):
    not_ready = (ssl.SSLWantReadError, ssl.SSLWantWriteError)

    def __init__(self, node: Node, connection: ssl.SSLSocket, receive: _Receiver) -> None:
        connection.setsockopt(socket.SOL_SOCKET, socket.SO_KEEPALIVE, 1)
        for option, value in _TCP_OPTIONS.items():
            connection.setsockopt(socket.IPPROTO_TCP, option, value)
        super().__init__(node.loop, connection, receive)


def _context(node: Node) -> ssl.SSLContext:
    context = ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT if node.rank else ssl.PROTOCOL_TLS_SERVER)
    context.minimum_version = ssl.TLSVersion.TLSv1_3
    context.check_hostname = False  # It trusts one certificate, which is the job's.
    context.verify_mode = ssl.CERT_REQUIRED
    path = f"{node.folder}/key"
    with open(path, "x", encoding="ascii") as file:
        file.write(node.plan["key"])
    context.load_cert_chain(path)
    context.load_verify_locations(path)
    os.unlink(path)
    return context


def join(node: Node, receive: _Receiver) -> Channel:
    """Connect to the first node, which may not listen yet."""
    host = node.task["MASTER_ADDR"]
    port = int(node.task["MASTER_PORT"])
    context = _context(node)
    began = time.monotonic()
    while True:
        try:
            with socket.create_connection((host, port), _HANDSHAKE_SECS) as plain:
                link = _Link(node, context.wrap_socket(plain), receive)
        except OSError as error:
            waited = time.monotonic() - began
            if waited > _JOIN_SECS or isinstance(error, ssl.SSLCertVerificationError):
                message = f"the job's first node can't be reached at {host}, port {port}: {error}"
                raise Refusal(message) from None
            time.sleep(min(0.05 + waited / 10, 1))
        else:
            link.send({"kind": "join", "rank": node.rank, "host": node.host()})
            return link


def gather(node: Node, links: dict[int, Channel], receive: _Receiver) -> list[Host]:
    """Wait for the other nodes to join, unless the job stops. Fill `links`; return the hosts."""
    count = int(node.task["WORLD_SIZE"])
    port = int(node.task["MASTER_PORT"])
    context = _context(node)
    hosts = {0: node.host()}
    strangers: list[Channel] = []

    def greet(link: Channel, message: Message) -> None:
        if message["kind"] == "closed":
            strangers.remove(link)
        elif (rank := message["rank"]) in hosts:
            link.close()
        else:
            strangers.remove(link)
            hosts[rank], links[rank], link.receive = Host(*message["host"]), link, receive

    def take(plain: socket.socket) -> None:
        secured = context.wrap_socket(plain, server_side=True, do_handshake_on_connect=False)
        strangers.append(_Link(node, secured, greet))
        if len(strangers) > count + _STRANGERS_MAX:
            strangers[0].close()

    with _listen(node.task["MASTER_ADDR"], port) as listener:
        accept_all(node.loop, listener, take)
        end = time.monotonic() + _JOIN_SECS
        node.loop.run_until(
            lambda: len(hosts) == count or node.is_stopping or time.monotonic() > end, every=1
        )
        node.loop.forget(listener.fileno())
    while strangers:
        strangers[0].close()
    if len(hosts) < count and not node.is_stopping:
        raise Refusal(
            f"only {len(hosts)} of {count} nodes have joined within {_JOIN_SECS} s; check that they"
            f" can reach port {port} of {node.task['MASTER_ADDR']}"
        )
    return named([hosts[rank] for rank in sorted(hosts)])


def _listen(address: str, port: int) -> socket.socket:
    family = socket.AF_INET6 if ":" in address else socket.AF_INET
    try:
        try:
            return socket.create_server((address, port), family=family)
        except OSError:  # Behind NAT, no interface has the node's address.
            return socket.create_server(("", port), family=family)
    except OSError as error:
        raise Refusal(
            f"port {port} can't be opened for the other nodes: {error.strerror}"
        ) from None


def named(hosts: list[Host]) -> list[Host]:
    """Return the hosts, named by address if their host names are not unique or do not resolve."""
    are_distinct = len({host.hostname for host in hosts}) == len(hosts)
    if are_distinct and all(_resolves(host.hostname) for host in hosts[1:]):
        return hosts
    return [host._replace(name=host.address) for host in hosts]


def _resolves(name: str) -> bool:
    try:
        return not ipaddress.ip_address(socket.getaddrinfo(name, None)[0][4][0]).is_loopback
    except (OSError, ValueError):
        return False
