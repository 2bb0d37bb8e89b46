"""The manual's way to change a database's password: no connection fails, whatever the outcome."""

import os
import re
import shutil
import subprocess
import sys
from pathlib import Path

import pytest

from tests.cluster.services.transfers import connect
from tests.cluster.support.operating import Operator
from tests.harness import eventually
from tests.patience import LONG_PATIENCE
from tests.programs.programs import Postgres
from tests.requirements import require
from zlayer_native.errors import RolloutFailed

pytestmark = [
    pytest.mark.cluster,
    pytest.mark.timeout(900),
    pytest.mark.skipif(os.geteuid() != 0, reason="only root can run a replica as postgres"),
]

PAGE = (Path(__file__).parents[2] / "docs/guides/database-password.md").read_text()
PREPARE, CHANGE = re.findall(r"```sh\n(.*?)```", PAGE, re.DOTALL)
DATABASE = """
initdb --no-sync --auth=trust -D $VOLUME_DATA
printf 'local all postgres trust\\nlocal all all scram-sha-256\\n' >$VOLUME_DATA/pg_hba.conf
printf "create role shop login password '$FIRST'\\ncreate database shop owner shop\\n" |
    postgres --single -D $VOLUME_DATA postgres
exec postgres -D $VOLUME_DATA -h '' -k $PGHOST -F
"""
#: Each request opens a connection, and leaves a table behind that the next login has to drop.
APPLICATION = """
psql -Xqc 'select' >/dev/null || exit
while sleep 0.5; do
    psql -XAtqc "select pg_advisory_xact_lock(1); set client_min_messages = error;
        drop table if exists visits; create table visits (); select session_user"
done >>$LOG 2>>$LOG.failed
"""


def test_no_connection_fails_and_the_old_password_stops_working(
    root: Path, public_programs: None
) -> None:
    require(by="test-programs-setup", **Postgres.commands, openssl="openssl")
    (sockets := root / "sockets").mkdir()
    shutil.chown(sockets, Postgres.user)
    programs = f"{Path(shutil.which('postgres')).resolve().parent}:{os.environ['PATH']}"
    env, log = {"PATH": programs, "PGHOST": str(sockets)}, root / "log"
    with Operator(workers=1) as operator, connect(operator) as api:
        operator.folder.chmod(0o711)

        def shell(script: str) -> subprocess.CompletedProcess[str]:
            path = {"PATH": f"{Path(sys.executable).parent}:{programs}"}
            given = os.environ | operator.env | env | path
            options = {"cwd": root, "env": given, "capture_output": True, "text": True}
            return subprocess.run(["sh", "-c", script], timeout=4 * LONG_PATIENCE, **options)

        def wait_for_request(role: str) -> None:
            log.write_text("")
            eventually(lambda: role in log.read_text().split(), within=LONG_PATIENCE, what=role)

        api.secrets.put("first-password", "first")
        operator.deploy(
            "db",
            user=Postgres.user,
            exec=["sh", "-ec", DATABASE],
            env=env,
            env_from_secret={"FIRST": "first-password"},
            volumes={"data": {}},
            health={"exec": ["psql", "-Xc", "select"], "every": "2s", "timeout": "30s"},
            stop={"signal": "SIGINT"},
        )
        api.secrets.put_many({"db-user": "shop", "db-password": "first"})
        operator.deploy(
            "api",
            exec=["sh", "-c", APPLICATION],
            env=env | {"LOG": str(log), "PGDATABASE": "shop"},
            env_from_secret={"PGUSER": "db-user", "PGPASSWORD": "db-password"},
        )
        wait_for_request("shop")
        assert (done := shell(PREPARE)).returncode == 0, done.stderr
        assert (done := shell(CHANGE)).returncode == 0, done.stderr
        assert "restarting api" in done.stdout
        wait_for_request("shop_b")
        assert "authentication failed" in shell("PGPASSWORD=first psql -U shop -c select").stderr

        swapped = CHANGE.replace("old=shop new=shop_b", "old=shop_b new=shop_a")
        assert (done := shell(swapped)).returncode == 0, done.stderr
        wait_for_request("shop_a")
        assert operator.service("api").version == 1

        # A version that can't start with the new values: the old login has to stay.
        api.services.wait(
            api.services.apply(
                {
                    "name": "picky",
                    "exec": ["sh", "-c", "test $PGUSER = shop_a && exec sleep 600"],
                    "env_from_secret": {"PGUSER": "db-user"},
                    "health": {"exec": ["sh", "-c", "test $PGUSER = shop_a"], "every": "1s"},
                    "restart": {"on": "never"},
                    "update": {"healthy_for": "0s"},
                }
            ),
            LONG_PATIENCE,
        )
        failed = shell(CHANGE.replace("old=shop ", "old=shop_a "))
        assert (failed.returncode, "picky does not start" in failed.stderr) == (3, True), failed
        roles = "select rolname from pg_authid where rolpassword is not null order by 1"
        assert shell(f"psql -U postgres -XAtc '{roles}'").stdout.split() == ["shop_a", "shop_b"]
        with pytest.raises(RolloutFailed, match="picky"):
            api.secrets.put("db-user", "shop_b", wait=True, timeout=LONG_PATIENCE)
        assert log.with_suffix(".failed").read_text() == ""
