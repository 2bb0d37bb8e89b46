"""Follows docs/tutorials/web-team.md with the page's own commands, under load and with faults."""

import contextlib
import signal
from collections.abc import Iterator
from pathlib import Path
from typing import Any

import pytest

from tests.cluster.containers.registry import Registry
from tests.cluster.life.machines import Machine
from tests.cluster.network.images import push_postgres
from tests.cluster.support.namespaces import Network, address, why_not
from tests.folders import paths_below
from tests.harness import eventually
from tests.patience import LONG_PATIENCE
from tests.programs.shop import DOWNLOADS, FILES, Shop, commands
from tests.programs.shop_images import push_shop
from tests.requirements import require
from zlayer_native.client.generated.paths import NODES

_SET_UP = "test-application-setup"
_PROGRAMS = ("busybox", "crun", "docker-compose", "docker-registry", "podman", "traefik")


@pytest.fixture
def shop(root: Path) -> Iterator[Shop]:
    require(ip="iproute2", hostname="hostname", curl="curl", openssl="openssl")
    require(nft="nftables", nsenter="util-linux", wg="wireguard-tools")
    require(by=_SET_UP, postgres="postgresql", setpriv="util-linux", **{n: n for n in _PROGRAMS})
    wheels = DOWNLOADS / "wheels"
    assert any(wheels.glob("psycopg_binary-*")), f"no packages; `make {_SET_UP}` downloads them"
    if reason := why_not():
        pytest.skip(f"not run, there are no network namespaces here: {reason}")
    (root / "registry").mkdir()
    with Network(4) as network, contextlib.ExitStack() as cleanup:
        with network.inside(4):
            registry = Registry(root / "registry", 5000, address=address(4))
            cleanup.enter_context(registry.running())
            push_postgres(registry)
            push_shop(registry, FILES / "shop", wheels, root / "python")
        made = Shop(network, root, registry.host)
        for machine in made.machines.values():
            cleanup.callback(machine.print_log)
            cleanup.callback(made.power_off, machine)
        yield made


@pytest.mark.cluster
@pytest.mark.slow
@pytest.mark.timeout(2400)
def test_the_tutorial_works_under_load_and_faults(shop: Shop) -> None:
    _deploy(shop)
    assert shop.open_ports(443, 5432, 8000) == {443}
    untouched = shop.processes("postgres", "traefik")
    steps = (_release, _roll_back, _crash, _change_the_password, _kill_the_leader)
    for step in (*steps, _fail_a_migration, _drain):
        with shop.visited(during=step.__name__):
            step(shop)
    assert shop.processes("postgres", "traefik") == untouched
    _check_orders(shop)
    for step in (_reboot, _remove_and_apply):
        step(shop)
        _check_orders(shop)
    _remove_all(shop)


def _deploy(shop: Shop) -> None:
    for machine in shop.machines.values():
        if machine is not shop.main:
            shop.main.copy("cluster.keys", machine)
        machine.run(commands("Start the cluster", 0 if machine is shop.main else 1)[0])
        shop.boot(machine)
    shop.follow("Start Traefik")
    shop.follow("Import the Compose file")


def _apply(shop: Shop, tag: int) -> str:
    """Names an image in the file, and returns the command that applies it."""
    edit, apply, _ = commands("Release")
    shop.main.run(edit.replace("shop:2", f"shop:{tag}"))
    return apply


def _images(shop: Shop) -> set[str]:
    """The tags of the images that the replicas of the API and the worker run."""
    lines = (f"zlayerd exec {one} -- sh -c 'echo $VERSION'" for one in ("api.0", "api.1", "worker"))
    return {shop.main.run(line).stdout.strip() for line in lines}


def _newest(machine: Machine) -> dict[str, Any]:
    """The newest release, and whether all has settled; empty while there is no answer."""
    found = machine.get("/api/v1/applications/shop")
    return {**found["release"], "is_settled": found["is_settled"]} if found else {}


def _nodes(shop: Shop, service: str) -> set[int]:
    return {one["node_id"] for one in shop.main.get(f"/api/v1/services/{service}")["replicas"]}


def _release(shop: Shop) -> None:
    shop.follow("Release")
    assert _images(shop) == {"2"}


def _crash(shop: Shop) -> None:
    """The API of this image is sound, and has to return all the same."""
    assert shop.main.attempt(_apply(shop, 3)).returncode != 0
    release = _newest(shop.main)
    assert (release["state"], release["failed"]) == ("failed", "worker")
    assert _images(shop) == {"1"}


def _roll_back(shop: Shop) -> None:
    shop.follow("Roll back")
    assert _images(shop) == {"1"}


def _change_the_password(shop: Shop) -> None:
    shop.follow("Change the database's password")
    logins = "SELECT DISTINCT usename FROM pg_stat_activity WHERE client_addr <> $$127.0.0.1$$"
    assert shop.sql(logins) == "shop_b"


def _kill_the_leader(shop: Shop) -> None:
    """It dies when the first replica of the API has been replaced, and the second has not."""

    def versions() -> set[int]:
        service = shop.main.get("/api/v1/services/api") or {"replicas": []}
        return {one["version"] for one in service["replicas"]}

    def is_done(name: str) -> bool:
        service = shop.main.get(f"/api/v1/services/{name}")
        return bool(service) and all(
            (one["state"], one["version"]) == ("healthy", service["version"])
            for one in service["replicas"]
        )

    leader = shop.machines[shop.leader(shop.main)]
    witness = next(one for one in shop.machines.values() if one is not leader)
    shop.main.run(_apply(shop, 2).removesuffix(" --wait"))
    eventually(lambda: len(versions()) == 2, within=LONG_PATIENCE, what="the release is half done")
    leader.stop(signal.SIGKILL)
    eventually(
        lambda: (witness.get(f"{NODES}/{leader.number}") or {}).get("state") == "Unreachable",
        within=LONG_PATIENCE,
        what="a new leader gives up on the old one",
    )
    shop.wait_for_requests()
    leader.start()
    eventually(
        lambda: _newest(witness).get("is_settled"),
        within=3 * LONG_PATIENCE,
        what="the release ends",
    )
    assert _newest(witness)["state"] == "succeeded"
    shop.main.run("zlayerd status --wait 2m")
    # The release has passed over the replicas of the dead machine, which are replaced only now.
    eventually(
        lambda: all(map(is_done, ("api", "worker"))), within=LONG_PATIENCE, what="all are new"
    )
    assert _images(shop) == {"2"}


def _fail_a_migration(shop: Shop) -> None:
    done = shop.main.attempt(_apply(shop, 4))
    assert done.returncode != 0
    assert "no_such_table" in done.stdout + done.stderr
    assert _images(shop) == {"2"}


def _drain(shop: Shop) -> None:
    """Of a machine that has neither Traefik nor the database."""
    node = min({2, 3} - _nodes(shop, "db"), key=lambda one: one not in _nodes(shop, "api"))
    shop.main.run(f"zlayerd node drain {node}")
    assert node not in _nodes(shop, "api")
    shop.main.run(f"zlayerd node undrain {node}")


def _check_orders(shop: Shop) -> None:
    """The site answers, and its database has the page's order and those of all visitors."""
    get = commands("Import the Compose file")[-1].removesuffix(" -d item=tea")
    eventually(
        lambda: "cake" in shop.main.attempt(get).stdout, within=LONG_PATIENCE, what="it answers"
    )
    shop.follow("Keep the data")
    dump = shop.main.path("shop.sql").read_text()
    assert (dump.count("\ttea\t"), dump.count("\tcake\t")) == (1, shop.ordered)


def _reboot(shop: Shop) -> None:
    (node,) = _nodes(shop, "db")
    shop.power_off(shop.machines[node])
    shop.boot(shop.machines[node])


def _remove_and_apply(shop: Shop) -> None:
    shop.follow("Remove it")
    shop.main.run(_apply(shop, 2))


def _remove_all(shop: Shop) -> None:
    (node,) = _nodes(shop, "db")

    def has_data() -> bool:
        return any(one.match("docker/PG_VERSION") for one in paths_below(shop.machines[node].data))

    shop.follow("Remove it")
    assert has_data()
    shop.follow("Remove it", 1)
    eventually(lambda: not has_data(), within=LONG_PATIENCE, what="the data is deleted")
    shop.main.run("zlayerd service rm ingress --yes --wait")

    def left() -> list[str]:
        return [item for boot in shop.boots.values() for item in boot.leftovers()]

    eventually(lambda: not left(), within=LONG_PATIENCE, what=lambda: f"left: {left()}")
