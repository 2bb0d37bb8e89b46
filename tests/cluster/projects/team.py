"""A cluster with projects, and the people who use it."""

import contextlib
import os
from collections.abc import Iterator, Sequence
from typing import Any

import httpx

from tests import forked
from tests.patience import LONG_PATIENCE
from zlayer_native import blocking
from zlayer_native.pytest_plugin.cluster import TemporaryCluster


class Person:
    """Somebody with a token: at the command line, over HTTP and in Python."""

    def __init__(self, stack: contextlib.ExitStack, url: str, secret: str) -> None:
        self._stack, self.url, self.secret = stack, url, secret
        self.headers = {"authorization": f"Bearer {secret}"}
        client = httpx.Client(base_url=url, headers=self.headers, timeout=LONG_PATIENCE)
        self.http = stack.enter_context(client)
        self.api = stack.enter_context(blocking.connect(url, token=secret))

    def ask(self, method: str, path: str, body: object = None) -> Any:
        """The answer to a request that succeeds."""
        answer = self.http.request(method, f"/api/v1/{path}", json=body)
        assert answer.is_success, answer.text
        return answer.json()

    def cli(self, *words: str, **env: str) -> tuple[int, str]:
        """The exit code of a verb, and all that it printed."""
        env = os.environ | {"ZLAYER_ADDR": self.url, "ZLAYER_TOKEN": self.secret} | env
        done = forked.zlayerd(words, env, LONG_PATIENCE)
        return done.returncode, " ".join((done.stdout + done.stderr).split())

    def invite(self, name: str, project: str, scope: str = "operate", **more: str) -> Person:
        wanted = {"name": name, "scope": scope, "project": project, **more}
        made = self.ask("POST", "cluster/api-tokens", wanted)
        return Person(self._stack, self.url, made["secret"])

    def serve(self, name: str, script: str = "true", **keys: Any) -> None:
        """Runs a service that sleeps after its script."""
        command = ["sh", "-ec", f"{script}; exec sleep 3600"]
        declared = {"name": name, "exec": command, "update": {"healthy_for": "0s"}, **keys}
        self.api.services.wait(self.api.services.apply(declared), LONG_PATIENCE)

    def run(
        self, name: str, script: str, *, accept_volumes: Sequence[str] = (), **keys: Any
    ) -> list[str]:
        """The output of a job that succeeds."""
        declared = {"name": name, "exec": ["sh", "-ec", script], **keys}
        change = self.api.jobs.apply(declared, accept_volumes=accept_volumes)
        self.api.jobs.wait(change, LONG_PATIENCE)
        return [line.text for line in self.api.jobs.logs(name) if line.stream == "stdout"]


@contextlib.contextmanager
def team() -> Iterator[tuple[TemporaryCluster, Person]]:
    """A server and a worker, and their admin."""
    settings = {"cluster.heartbeat_grace": 60}  # A lease outlasts the pauses of a busy machine.
    with (
        TemporaryCluster(workers=1, settings=settings, timeout=180) as cluster,
        contextlib.ExitStack() as stack,
    ):
        secret = (cluster.folder / "server/admin.token").read_text().strip()
        yield cluster, Person(stack, cluster.env["ZLAYER_ADDR"], secret)
