"""A temporary cluster, with short forms of what an operator does to it."""

import json
import subprocess
from collections.abc import Sequence
from pathlib import Path
from typing import Any

import httpx
import pytest

from tests.patience import LONG_PATIENCE
from zlayer_native.model.views.services import ServiceView
from zlayer_native.pytest_plugin.cluster import TemporaryCluster


class Operator(TemporaryCluster):
    def __init__(self, *, servers: int = 1, workers: int) -> None:
        # A lease outlasts the pauses of a busy machine.
        settings = {"cluster.heartbeat_grace": 60}
        super().__init__(servers=servers, workers=workers, settings=settings, timeout=LONG_PATIENCE)

    def deploy(self, name: str, accept_volumes: Sequence[str] = (), **keys: Any) -> ServiceView:
        """Applies a service that sleeps, unless the keys say otherwise."""
        usual = {"name": name, "exec": ["sleep", "600"], "update": {"healthy_for": "0s"}}
        return self.apply(usual | keys, accept_volumes=accept_volumes)

    def shown(self, *args: str) -> Any:
        return json.loads(self.zlayerd(*args, "-o", "json"))

    def refused(self, *args: str, input: str = "") -> str:
        """Returns the error output of a command that must fail."""
        with pytest.raises(subprocess.CalledProcessError) as failed:
            self.zlayerd(*args, input=input)
        return " ".join(failed.value.stderr.split())

    def call(self, method: str, path: str, token: str = "", **options: Any) -> httpx.Response:
        env = self.env
        token = token or Path(env["ZLAYER_TOKEN_FILE"]).read_text()
        headers = {"Authorization": f"Bearer {token.strip()}", **options.get("headers", {})}
        options |= {"headers": headers, "trust_env": False}
        url = f"{env['ZLAYER_ADDR']}/api/v1/{path}"
        return httpx.request(method, url, timeout=LONG_PATIENCE, **options)

    def new_project(self, name: str, *options: str) -> str:
        """Creates a project, and returns a token of it."""
        self.zlayerd("project", "create", name, *options)
        return self.zlayerd("api-token", "create", name, "--scope=operate", "--project", name)
