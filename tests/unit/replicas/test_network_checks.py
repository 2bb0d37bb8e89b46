"""What a machine lacks for private networks is a warning, with the command that mends it."""

import shutil
import socket
from dataclasses import replace
from pathlib import Path
from unittest.mock import Mock

import pytest

from tests.ports import free_port
from tests.unit.replicas.check_subjects import RESTART, WORKER, programs
from zlayer_native.replicas.checks import networks
from zlayer_native.replicas.network import resolver, support

COMPLETE = dict.fromkeys(("apt-get", "ip", "nft", "wg", "modprobe"), "")


@pytest.fixture
def warnings_with(tmp_path: Path, monkeypatch: pytest.MonkeyPatch):
    """Checks a root daemon whose programs are these scripts; None takes a program away."""
    monkeypatch.setattr(support, "support_of", lambda _: "ready")
    monkeypatch.setattr(support, "overlapping_route", lambda _: "")
    monkeypatch.setattr(support, "find_program", shutil.which)
    monkeypatch.setattr(resolver, "try_out", lambda: None)
    monkeypatch.setattr(networks, "_MODULE", tmp_path / "module")
    monkeypatch.setattr(networks, "_TUN", tmp_path / "tun")

    def check(scripts: dict[str, str | None], **fields: object) -> dict[str, str]:
        present = {name: text for name, text in (COMPLETE | scripts).items() if text is not None}
        programs(tmp_path, monkeypatch, **present)
        found = networks.check_networks(replace(WORKER, **{"network_port": free_port()} | fields))
        assert all(result["status"] != "failed" for result in found)
        warnings = [result for result in found if result["status"] == "warning"]
        return {result["name"]: result["fix"] or result["detail"] for result in warnings}

    return check


def test_complete_machine_has_no_warning(warnings_with):
    assert warnings_with({}) == {}


def test_daemon_without_root_is_told_only_that(warnings_with, monkeypatch):
    monkeypatch.setattr(support, "support_of", lambda _: "not_root")
    (warning,) = warnings_with({"wg": None}).values()
    assert "runs as root" in warning


def test_missing_packages_are_named(warnings_with):
    assert warnings_with({"nft": None, "wg": None, "modprobe": "exit 1"}) == {
        "networks": f"apt-get install -y nftables && {RESTART}",
        "tunnel": f"apt-get install -y wireguard-tools wireguard-go && {RESTART}",
    }


def test_firewall_that_lets_no_connection_through_is_named(warnings_with):
    counters = 'counter packets 3 bytes 180 comment "outbound tried"'
    warning = warnings_with({"nft": f"echo '{counters}'"})["networks"]
    assert "firewall has denied all outbound TCP connections" in warning


def test_resolver_that_cannot_start_is_named(warnings_with, monkeypatch):
    monkeypatch.setattr(resolver, "try_out", Mock(side_effect=OSError("chroot failed")))
    assert "no DNS at 127.0.0.11: chroot failed" in warnings_with({})["resolver"]


def test_single_node_needs_no_wireguard(warnings_with):
    assert warnings_with({"wg": None}, role="server") == {}
    assert "tunnel" in warnings_with({"wg": None}, role="server", has_peers=True)


def test_wireguard_go_needs_its_device(warnings_with):
    in_user_space = {"modprobe": None, "wireguard-go": ""}
    assert "tun for wireguard-go" in warnings_with(in_user_space)["tunnel"]
    assert warnings_with(in_user_space | {"tun": ""}) == {}


def test_overlapping_route_is_named(warnings_with, monkeypatch):
    monkeypatch.setattr(support, "overlapping_route", {"10.7.0.0/16": "10.7.1.0/24 on eth0"}.get)
    assert "10.7.1.0/24 on eth0" in warnings_with({}, network_range="10.7.0.0/16")["networks"]


def test_port_may_be_held_only_by_the_own_tunnel(warnings_with):
    with socket.socket(type=socket.SOCK_DGRAM) as holder:
        holder.bind(("127.0.0.1", 0))
        port = holder.getsockname()[1]
        assert "in use" in warnings_with({}, network_port=port)["tunnel"]
        assert warnings_with({"ip": f"echo {port}"}, network_port=port) == {}


def test_firewalld_needs_the_links_and_the_port(warnings_with):
    found = warnings_with({"firewall-cmd": 'test "$1" = --state'})
    assert "--zone=trusted --add-interface=zlayer-+" in found["networks"]
    assert "--add-port=" in found["tunnel"]
    assert warnings_with({"firewall-cmd": "echo yes"}) == {}
    assert warnings_with({"firewall-cmd": "exit 252"}) == {}


@pytest.mark.parametrize(
    ("rule", "is_open"),
    [
        ("3672/udp             ALLOW IN    Anywhere", True),
        ("3672                 ALLOW IN    10.0.0.0/24", True),
        ("53,3669:3680/udp     ALLOW IN    Anywhere", True),
        ("10.0.0.1 3672/udp    ALLOW IN    Anywhere", True),
        ("10.0.0.0/24          ALLOW IN    Anywhere", True),
        ("Anywhere on eth1     ALLOW IN    Anywhere", True),
        ("3672/tcp             ALLOW IN    Anywhere", False),
        ("10.0.0.1 22          ALLOW IN    Anywhere", False),
        ("3672/udp             DENY IN     Anywhere", False),
        ("Anywhere             ALLOW FWD   Anywhere", False),
    ],
)
def test_ufw_needs_a_rule_for_the_port(warnings_with, monkeypatch, rule: str, is_open: bool):
    monkeypatch.setattr(networks, "_is_taken", lambda _: False)
    found = warnings_with({"ufw": f"echo 'Default: deny (incoming)\n{rule}'"}, network_port=3672)
    assert found == ({} if is_open else {"tunnel": "ufw allow 3672/udp"})
