"""Follows docs/tutorial-application.md with the page's own commands, under load and with faults."""

from __future__ import annotations

import contextlib
import signal
import sys
from collections.abc import Iterator
from pathlib import Path

import pytest

from tests.cluster.life.manual import Section
from tests.cluster.support.namespaces import Network, address, why_not
from tests.folders import paths_below
from tests.harness import eventually
from tests.patience import LONG_PATIENCE
from tests.programs.shop import DOWNLOADS, FILES, PAGE, Shop, commands
from tests.requirements import require
from zlayer_native.client.http.paths import NODES

_SET_UP = "test-application-setup"
_MIGRATION = """
from django.db import migrations

class Migration(migrations.Migration):
    dependencies = [("shop", "0001_initial")]
    operations = [migrations.RunSQL("ALTER TABLE {} ADD note text")]
"""


@pytest.fixture
def shop(root: Path, public_programs: None) -> Iterator[Shop]:
    require(ip="iproute2", hostname="hostname", curl="curl", openssl="openssl", node="nodejs")
    require(by=_SET_UP, traefik="traefik of conda-forge", postgres="postgresql", npm="npm")
    assert (DOWNLOADS / "npm").is_dir(), f"there are no packages; `make {_SET_UP}` downloads them"
    if reason := why_not():
        pytest.skip(f"not run, there are no network namespaces here: {reason}")
    if not all(one.stat().st_mode & 1 for one in Path(sys.executable).parents):
        pytest.skip("other users can't run this installation's uv")
    with Network(4) as network, contextlib.ExitStack() as cleanup:
        made = Shop(network, root)
        for machine in made.machines.values():
            cleanup.callback(machine.print_log)
            cleanup.callback(machine.power_off)
        yield made


def test_the_page_shows_the_real_file() -> None:
    assert (FILES / "shop" / "api.yaml").read_text() in Section(PAGE, "Deploy production").text


@pytest.mark.cluster
@pytest.mark.slow
@pytest.mark.timeout(1800)
def test_the_tutorial(shop: Shop) -> None:
    _deploy(shop)
    for step in (_update, _crash, _fail_a_migration, _kill_leaders, _drain):
        with shop.visited(during=step.__name__):
            step(shop)
    _check_orders(shop)
    for step in (_update_the_database, _reboot, _remove_and_apply):
        step(shop)
        _check_orders(shop)
    _remove_all(shop)


def _deploy(shop: Shop) -> None:
    for machine in shop.machines.values():
        if machine is not shop.main:
            shop.main.copy("cluster.keys", machine)
        machine.run(commands("Start the cluster", 0 if machine is shop.main else 1)[0])
        shop.boot(machine)
    shop.follow("Start the cluster", 2)
    for heading in ("Start Traefik", "Deploy production", "Add staging"):
        shop.follow(heading)


def _apply() -> str:
    return commands("Update")[-1]


def _get(shop: Shop, host: str = "shop") -> str:
    return shop.main.attempt(commands("Add staging")[-1].replace("staging", host)).stdout


def _update(shop: Shop) -> None:
    others = shop.processes("postgres", "node", "traefik")
    shop.follow("Update")
    assert '"busy"' in _get(shop)
    assert '"open"' in _get(shop, "staging")
    assert shop.processes("postgres", "node", "traefik") == others


def _crash(shop: Shop) -> None:
    wsgi = shop.main.path("shop/api/shop/wsgi.py")
    good = wsgi.read_text()
    wsgi.write_text("import no_such_module\n")
    done = shop.main.attempt(_apply())
    wsgi.write_text(good)
    assert done.returncode != 0
    assert "rolled back" in done.stdout + done.stderr


def _fail_a_migration(shop: Shop) -> None:
    before = shop.processes("gunicorn")
    migration = shop.main.path("shop/api/shop/migrations/0002_note.py")
    migration.write_text(_MIGRATION.format("no_such_table"))
    done = shop.main.attempt(_apply())
    assert done.returncode != 0
    assert "no_such_table" in done.stdout + done.stderr
    assert shop.processes("gunicorn") == before

    migration.write_text(_MIGRATION.format("shop_order"))
    shop.main.run(_apply())
    assert shop.sql("SELECT count(note) FROM shop_order") == "0"


def _kill_leaders(shop: Shop) -> None:
    """First on the machine of Traefik and the database, then on a web node."""
    before = shop.processes("postgres", "traefik")
    if shop.leader(shop.main) != 1:
        shop.main.run("zlayerd raft transfer-leadership --to 1")
    _kill_leader(shop, 1, witness=2)
    _kill_leader(shop, shop.leader(shop.machines[2]), witness=1)
    assert shop.processes("postgres", "traefik") == before


def _kill_leader(shop: Shop, leader: int, witness: int) -> None:
    other = shop.machines[witness]
    shop.machines[leader].stop(signal.SIGKILL)
    eventually(
        lambda: (other.get(f"{NODES}/{leader}") or {}).get("state") == "Unreachable",
        within=LONG_PATIENCE,
        what="a new leader gives up on the old one",
    )
    shop.wait_for_requests()
    shop.machines[leader].start()
    other.run("zlayerd status --wait 2m")


def _drain(shop: Shop) -> None:
    def nodes(service: str) -> list[str]:
        listed = shop.main.run(f"zlayerd service endpoints {service} --project production").stdout
        return sorted(one.partition(":")[0] for one in listed.split())

    assert nodes("api") == nodes("front") == [address(2), address(3)]
    shop.follow("Maintain a machine")
    assert nodes("api") == nodes("front") == [address(2), address(2)]


def _check_orders(shop: Shop) -> None:
    """The site answers, and its database has the page's order and those of all visitors."""
    eventually(lambda: "cake" in _get(shop), within=LONG_PATIENCE, what="the site answers")
    shop.follow("Maintain a machine", 1)
    dump = shop.main.path("shop.sql").read_text()
    assert (dump.count("\ttea\t"), dump.count("\tcake\t")) == (1, shop.ordered)


def _update_the_database(shop: Shop) -> None:
    file = shop.main.path("shop/db.yaml")
    file.write_text(file.read_text().replace("exec postgres", "exec postgres -N 50"))
    shop.main.run(_apply())
    assert shop.sql("SHOW max_connections") == "50"


def _reboot(shop: Shop) -> None:
    shop.main.power_off()
    shop.boot(shop.main)


def _remove_and_apply(shop: Shop) -> None:
    shop.follow("Remove it")
    shop.main.run(_apply())


def _remove_all(shop: Shop) -> None:
    def databases() -> int:
        return sum(one.match("postgres/PG_VERSION") for one in paths_below(shop.main.data))

    shop.follow("Remove it")
    assert databases() == 2
    shop.follow("Remove it", 1)
    eventually(lambda: databases() == 1, within=LONG_PATIENCE, what="the data is deleted")
    assert '"orders": []' in _get(shop, "staging")
    # Killed, they would leave shared memory and their files on the real machine.
    shop.main.follow(line.replace("production", "staging") for line in commands("Remove it"))
    shop.main.run("zlayerd service rm ingress --yes --wait")
