"""Follows docs/guides/nightly-backup.md: the server and the database's machine are both lost."""

import os
import re
import shutil
from pathlib import Path

import pytest

from tests.cluster.life.manual import Section
from tests.examples.blocks import Command
from tests.examples.shell import Differs, Shell
from tests.harness import end_guards
from tests.programs.fleet import Fleet, Service
from tests.programs.programs import Postgres
from tests.requirements import require

pytestmark = [pytest.mark.cluster, pytest.mark.slow, pytest.mark.timeout(900)]

_PAGE = "guides/nightly-backup.md"


class Operator:
    """Root on the server, where the page's paths are folders of the test."""

    def __init__(self, fleet: Fleet, shell: Shell) -> None:
        self._cluster, self._shell = fleet.cluster, shell
        self.backup = shell.folder / "backup"
        (settings := shell.folder / "etc").mkdir()
        (settings / "server.yaml").touch()
        self.words = {
            "/backup": str(self.backup),
            "/var/lib/zlayerd": str(fleet.cluster.data),
            "/etc/zlayer": str(settings),
        }

    def _here(self, text: str) -> str:
        return re.sub("|".join(self.words), lambda found: self.words[found[0]], text)

    def type(self, text: str) -> str:
        return self._shell.run(Command("#", text, ""))

    def back_up(self) -> None:
        (script,) = re.findall(r"```sh\n(.*?)```", Section(_PAGE).text, re.DOTALL)
        (self._shell.folder / "zlayer-backup").write_text(self._here(script))
        self.type("sh zlayer-backup")

    def follow(self, heading: str) -> None:
        for line in Section(_PAGE, heading).commands():
            if line.endswith("--set-up"):  # This server is not under systemd.
                self._cluster.server.kill()
                self._cluster.forget_client()
                shutil.rmtree(self._cluster.data)
                options = f"--data-dir {self._cluster.data} --even-if-reachable"
                self.type(self._here(line).replace("--set-up", options))
                self._cluster.start_server()
            else:
                self.type(self._here(line))

    def sql(self, text: str) -> str:
        return self.type(f"zlayerd exec postgres -- psql -XAtq -v ON_ERROR_STOP=1 -c '{text}'")


def test_the_nightly_backup_brings_back_the_cluster_and_the_rows(fleet: Fleet, root: Path) -> None:
    if os.geteuid() != 0:
        pytest.skip("only root can run a replica as postgres")
    require(by="test-programs-setup", **Postgres.commands)
    database = Service(fleet, "postgres")
    database.apply(wait=True)
    (root / "operator").mkdir()
    with Shell(root / "operator", fleet.cluster) as shell:
        operator = Operator(fleet, shell)
        (shell.folder / "web.yaml").write_text(
            "name: web\nartifact: web.sh\nexec: [sh, web.sh]\nupdate: {healthy_for: 200ms}\n"
        )
        (shell.folder / "web.sh").write_text("exec sleep 3600\n")
        operator.type("zlayerd service apply -f web.yaml --wait")
        operator.sql("create role shop; create table orders as select 1 as id")
        (expired := operator.backup / "2001-01-01T023000").mkdir(parents=True)
        os.utime(expired, (0, 0))
        operator.back_up()
        assert not expired.exists()
        operator.sql("insert into orders values (2)")

        lost = database.state()["replicas"][0]["node_name"]
        fleet.workers[lost].kill()
        end_guards(root / lost)
        with pytest.raises(Differs):
            operator.back_up()  # It has no dump, so the restore must pass over it.
        assert len(list(operator.backup.glob("*.partial"))) == 1

        operator.words["worker-1"] = lost
        operator.follow("Restore the cluster")
        assert list((fleet.cluster.data / "artifacts").iterdir())
        operator.follow("Restore the database")
        assert operator.sql("select id from orders") == "1\n"
        assert operator.sql("set role shop; select current_user") == "shop\n"
