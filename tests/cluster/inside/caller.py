"""A person at a server: with the command line, a terminal and `connect`."""

import contextlib
import json
import os
import subprocess
import tempfile
from collections.abc import Iterator, Sequence
from pathlib import Path
from typing import Any

import psutil
import pytest

from tests.cluster.support.servers import OneServer, Servers
from tests.folders import tree, write_tree  # noqa: F401 - for the tests that use a caller
from tests.harness import ZLAYERD, Server, eventually
from tests.patience import PATIENCE
from tests.unit.cli.terminal import Terminal, terminal
from zlayer_native import blocking

AS_ROOT = pytest.mark.skipif(os.geteuid() != 0, reason="needs root")


class Caller(contextlib.AbstractContextManager["Caller"]):
    """Declares services and jobs at one server, and reaches into them."""

    def __init__(self, server: Server) -> None:
        self.server = server
        self.env = {"ZLAYER_ADDR": server.url, "ZLAYER_TOKEN_FILE": str(server.admin_token)}
        self.api = blocking.connect(server.url, token_file=server.admin_token)

    def __exit__(self, *_: object) -> None:
        self.api.close()

    @contextlib.contextmanager
    def started(
        self, *words: str | Path, program: Sequence[str] = ZLAYERD, **how: Any
    ) -> Iterator[subprocess.Popen[bytes]]:
        """A verb with three pipes, which ends with the block."""
        pipes = dict.fromkeys(("stdin", "stdout", "stderr"), subprocess.PIPE)
        with subprocess.Popen(
            [*program, *words], env=os.environ | self.env, **pipes, **how
        ) as verb:
            try:
                yield verb
            finally:
                verb.kill()

    def cli(self, *words: str | Path, given: bytes = b"", **how: Any) -> tuple[int, bytes, str]:
        """The exit code, the output and the errors of a verb."""
        with self.started(*words, **how) as verb:
            out, err = verb.communicate(given, PATIENCE)
        return verb.returncode, out, " ".join(err.decode(errors="replace").split())

    def shown(self, *words: str | Path, **how: Any) -> str:
        """The output of a verb that succeeds."""
        code, out, err = self.cli(*words, **how)
        assert code == 0, err
        return out.decode()

    def terminal(self, *words: str) -> contextlib.AbstractContextManager[Terminal]:
        return terminal([*ZLAYERD, *words], self.env)

    def sh(self, target: str, script: str) -> str:
        """The output of a script that succeeds in a replica."""
        done = self.api.exec(target, ["sh", "-ec", script])
        assert done.exit_code == 0, done
        return done.stdout.decode()

    def declare(self, kind: str, name: str, script: str, **keys: Any) -> None:
        spec = {"exec": ["sh", "-c", script], **keys}
        answer = self.server.client.put(f"/api/v1/{kind}/{name}", json=spec)
        assert answer.is_success, answer.text

    def service(self, name: str, script: str = "exec sleep 600", **keys: Any) -> None:
        """Declares a service, and waits until all its replicas are healthy."""
        self.declare("services", name, script, **keys)

        def states() -> list[str]:
            return [one["state"] for one in self.server.get(f"/api/v1/services/{name}")["replicas"]]

        wanted = ["healthy"] * keys.get("replicas", 1)
        eventually(lambda: states() == wanted, within=PATIENCE, what=lambda: f"{name}: {states()}")

    def job(self, name: str, script: str, **keys: Any) -> dict[str, Any]:
        """Declares a job, and returns it when its run has ended."""
        self.declare("jobs", name, script, **keys)
        return self.ended(name)

    def ended(self, name: str) -> dict[str, Any]:
        def look() -> Any:
            return self.server.get(f"/api/v1/jobs/{name}", outputs=True)

        eventually(lambda: look()["run"]["ended_ms"], within=PATIENCE, what=lambda: str(look()))
        return look()

    def remove(self, kind: str, name: str) -> None:
        self.server.client.delete(f"/api/v1/{kind}/{name}").raise_for_status()


class ServersWithLimits(Servers):
    """Servers with these keys in the block `artifacts`."""

    def __init__(self, root: Path, count: int, artifacts: dict[str, Any], **cluster: Any) -> None:
        super().__init__(root, count, **cluster)
        self._artifacts = artifacts

    def config(self, server: OneServer) -> Path:
        path = super().config(server)
        path.write_text(json.dumps(json.loads(path.read_text()) | {"artifacts": self._artifacts}))
        return path


@contextlib.contextmanager
def open_folder() -> Iterator[Path]:
    """A temporary folder that other accounts can pass through, unlike those of pytest."""
    with tempfile.TemporaryDirectory(prefix="inside-") as made:
        (folder := Path(made)).chmod(0o711)
        yield folder


def wait_gone(pid: int) -> None:
    def is_gone() -> bool:
        with contextlib.suppress(psutil.NoSuchProcess):
            return psutil.Process(pid).status() == psutil.STATUS_ZOMBIE
        return True

    eventually(is_gone, within=PATIENCE, what=f"process {pid} has ended")
