"""What people do from a laptop, as a program for an installation that has only the client.

It works in the current folder, with the cluster that the variables name, which has a worker.
"""

import json
import socket
import subprocess
import sys
from pathlib import Path

import zlayer_native as zl
from zlayer_native import blocking

ZLAYERD = [sys.executable, "-m", "zlayer_native.cli"]
BYTES = bytes(range(256)) + b"\r\n\n\x1a"
APPLICATION = """\
name: web
select: " ! edge "
artifact: ./app
exec: [python3, -m, http.server, "${PORT_HTTP}", --bind, "${REPLICA_ADDRESS}"]
ports: {http: auto}
health: {tcp: true}
stop: {signal: SIGUSR1}
update: {healthy_for: 0s}
volumes: {data: {}}
---
name: nightly
kind: job
schedule: "30 2 29 2 *"
exec: ["true"]
"""


def zlayerd(*words: str, input: bytes = b"", code: int = 0) -> tuple[bytes, str]:
    done = subprocess.run([*ZLAYERD, *words], input=input, capture_output=True, check=False)
    assert done.returncode == code, (words, done.returncode, done.stdout, done.stderr)
    return done.stdout, done.stderr.decode()


def deploy() -> None:
    Path("app").mkdir()
    Path("app/train").write_bytes(b"#!/bin/sh\necho 'h\xc3\xa9 \xe2\x9c\x93' | tee model.pt\n")
    Path("app/train").chmod(0o755)
    Path("all.yaml").write_text(APPLICATION)
    zlayerd("apply", "-f", "all.yaml", "--wait")
    assert zlayerd("apply", "-f", "all.yaml")[0].count(b"unchanged") == 2
    bad = b'name: bad\nexec: ["true"]\nselect: "a in ("\n'
    assert "selector" in zlayerd("apply", "-f", "-", input=bad, code=1)[1]
    zlayerd("secret", "put", "key", "all.yaml")
    printed, _ = zlayerd("run", "--artifact", "app", "--fetch", "model.pt", "--", "./train")
    assert printed == Path("model.pt").read_bytes() == "hé ✓\n".encode()


def enter() -> None:
    assert zlayerd("exec", "-i", "web", "--", "cat", input=BYTES * 2000)[0] == BYTES * 2000
    assert b"/dev/pts/" in zlayerd("exec", "-t", "web", "--", "tty")[0]
    Path("sent/sub").mkdir(parents=True)
    Path("sent/sub/bytes").write_bytes(BYTES)
    zlayerd("cp", str(Path("sent").absolute()), "web:")
    zlayerd("cp", "web:sent", str(Path("back").absolute()))
    assert Path("back/sub/bytes").read_bytes() == BYTES

    command = [*ZLAYERD, "port-forward", "web", "0:http"]
    with subprocess.Popen(command, stdin=subprocess.PIPE, stdout=subprocess.PIPE) as forward:
        try:
            port = int(forward.stdout.readline().split()[0].rpartition(b":")[2])
            with socket.create_connection(("127.0.0.1", port)) as web, web.makefile("rb") as answer:
                web.sendall(b"GET /sent/sub/bytes HTTP/1.0\r\n\r\n")
                assert answer.read().endswith(BYTES)
        finally:
            forward.kill()


def administer() -> None:
    saved, notes = zlayerd("raft", "snapshot", "save", "backup.zlb", "-o", "json")
    assert json.loads(saved)["nodes"] == 1
    assert "does not contain the data of 1 volume (web.0.data)" in notes
    assert "exported to" in zlayerd("volume", "export", "web.0.data", "--live", "-f", "data.tar")[1]
    zlayerd("api-token", "create", "ada", "--scope", "read", "--out", "ada.token")
    link = zlayerd("ui", "--no-open")[0].decode()
    zlayerd("context", "add", "lab", link.partition("/ui/")[0], "--token-file", "ada.token")
    assert zlayerd("service", "ls", "--context", "lab", "-o", "name")[0] == b"web\n"
    assert "`zlayerd server` needs Linux" in zlayerd("server", "--data-dir", "data", code=2)[1]
    assert not Path("data").exists()


def program() -> None:
    with blocking.connect() as cluster:
        cluster.jobs.wait(cluster.jobs.apply(zl.Job(name="once", exec=["true"])))
        (node,), events = cluster.watch_nodes("!edge")
        cluster.cordon(node.id)
        assert isinstance(next(events), zl.NodeChanged)
        cluster.uncordon(node.id)
        assert cluster.nodes("edge") == []
        assert "selector" in refusal(zl.ConfigError, lambda: cluster.nodes("a in ("))
        cluster.values.put("key", BYTES)
        assert cluster.values.get("key").value == BYTES


def refusal(kind: type[Exception], call) -> str:
    try:
        call()
    except kind as error:
        return str(error)
    raise AssertionError(f"no {kind.__name__}")


if __name__ == "__main__":
    for step in (deploy, enter, administer, program):
        step()
    print("all work")
