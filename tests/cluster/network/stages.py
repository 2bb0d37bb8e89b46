"""`compose.yaml` as staging and production, on the workers a, b and c."""

import os
import shutil
import subprocess
from pathlib import Path

from tests.cluster.network.images import push_nginx, push_postgres, push_redis
from tests.cluster.network.site import Site
from tests.cluster.network.traffic import wait_answer
from tests.harness import eventually
from tests.patience import LONG_PATIENCE
from tests.requirements import require
from zlayer_native import Replica

#: What the Compose file says of each service, and where its program listens.
NETWORKS = {"web": {"front"}, "api": {"front", "back"}, "db": {"back"}, "cache": {"back"}}
PORTS = {"web": {80, 81}, "api": {80, 81}, "db": {5432}, "cache": {6379}}


class Stage:
    """The application in the project `name`. `web` publishes `port`, and the next on loopback."""

    def __init__(self, site: Site, name: str, port: int) -> None:
        self.site, self.name, self.port = site, name, port
        self.file = site.root / f"{name}.yaml"
        #: What `web` answers.
        self.answer = f"{name}/one"
        variables, secrets = site.root / f"{name}.env", site.root / f"{name}-secrets"
        variables.write_text(
            f"REGISTRY={site.registry.host}\nSTAGE={name}\n"
            f"PUBLIC_PORT={port}\nADMIN_PORT={port + 1}\n"
        )
        options = ["--env-file", variables, "--out", self.file, "--secrets", secrets]
        compose = shutil.copy(Path(__file__).with_name("compose.yaml"), site.root)
        site.cli("import", "--offline", compose, *options)
        site.cli("project", "create", name)
        self.api = site.project(name)
        for secret in secrets.iterdir():
            self.api.secrets.put(secret.name, secret.read_text())
        self.api.apply(self.file, app="shop")

    def wait_well(self) -> None:
        def unwell() -> list[object]:
            verdicts = [service.verdict for service in self.api.services.list()]
            return [verdict for verdict in verdicts if verdict.health != "ok"]

        eventually(lambda: not unwell(), within=LONG_PATIENCE, what=lambda: str(unwell()))
        with self.site.outside():
            wait_answer(self.answer, self.site.address("a"), self.port)

    def replicas(self, service: str) -> tuple[Replica, ...]:
        return self.api.services.get(service).replicas

    def lives(self, *services: str) -> set[tuple[int, int]]:
        """Changes when a replica of these services is restarted or replaced."""
        return {(each.fence, each.restarts) for name in services for each in self.replicas(name)}

    def sh(self, target: str, script: str) -> str:
        return self.site.sh(target, script, self.name)

    def names(self, target: str) -> dict[str, str]:
        """The address of each name that a replica knows."""
        rows = [line.split() for line in self.sh(target, "cat /etc/hosts").splitlines()]
        return {name: row[0] for row in reversed(rows) for name in row[1:] if row[0] != "#"}

    def sql(self, query: str) -> str:
        """Both outputs of `psql`, which asks what `cache` knows as `db`, from its namespace."""
        command = ["psql", "-XAtq", "-h", self.names("cache")["db"], "-U", "shop", "-c", query]
        env = {"PATH": os.environ["PATH"], "PGPASSWORD": "open-sesame", "PGCONNECT_TIMEOUT": "5"}
        with self.site.within(self.replicas("cache")[0]):
            done = subprocess.run(command, env=env, capture_output=True, text=True, check=False)
        return (done.stdout + done.stderr).strip()


def deploy(site: Site) -> list[Stage]:
    """Returns production and staging. Each database has the name of its stage in a table."""
    names = ("docker-compose", "nginx", "redis-server")
    require(by="test-programs-setup", postgres="postgresql", **{name: name for name in names})
    with site.outside():
        for push in (push_postgres, push_redis, push_nginx):
            push(site.registry)
    stages = [Stage(site, "production", 8080), Stage(site, "staging", 9080)]
    for stage in stages:
        stage.api.apply(stage.file, app="shop", wait=True, timeout=LONG_PATIENCE)
        stage.wait_well()
        assert stage.sql(f"CREATE TABLE stage AS SELECT '{stage.name}' AS name") == ""
    return stages
