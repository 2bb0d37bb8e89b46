"""A private network across Debian 12 and 13, beside ufw, with the units of `zlayerd setup`."""

import json
from pathlib import Path
from typing import Any

import pytest

from tests.machines.lan import lan
from tests.machines.machine import Machine
from tests.machines.networks import page, remains, start_server
from tests.machines.operating import set_up_server, set_up_worker

pytestmark = [pytest.mark.slow, pytest.mark.timeout(1800)]


def checks_of_worker(machine: Machine) -> dict[str, Any]:
    checks = json.loads(machine.sh("zlayerd doctor -o json"))["checks"]
    return {check["name"]: check for check in checks if check["daemon"] == "worker"}


def test_network_survives_ufw_restarts_and_a_reboot_and_leaves_nothing(tmp_path: Path):
    with lan(tmp_path) as network:
        nodes = front, back = network.add("front", "debian-12"), network.add("back", "debian-13")
        outsider = network.add("outsider")
        outsider.sh("echo outside > /srv/index.html; systemd-run busybox httpd -f -h /srv")
        # As systemd-resolved has it. The other node has no such file.
        front.write("/run/systemd/resolve/stub-resolv.conf", "nameserver 127.0.0.53\n")
        front.sh("ln -s ../run/systemd/resolve/stub-resolv.conf /etc/resolv.conf")
        front.sh("ufw allow 3670/tcp")
        operator = set_up_server(front)
        for node in nodes:
            node.sh("ufw --force enable")
            set_up_worker(node, front, "--set services.stop_timeout=0")
            assert checks_of_worker(node)["tunnel"]["fix"] == "ufw allow 3672/udp"
            node.sh("ufw allow 3672/udp")
        operator.wait_ready("front", "back")
        start_server(operator, "web", "front", publish=["8080:80"])
        start_server(operator, "db", "back", publish=["127.0.0.1:8081:80"])
        web, db = f"http://{front.address}:8080", "http://127.0.0.1:8081"
        paths = [
            (outsider, web, "web"),
            (outsider, f"{web}/cgi-bin/get?db", "db"),
            (outsider, f"{web}/cgi-bin/get?{outsider.address}", "outside"),
            (back, f"{db}/cgi-bin/get?web", "web"),
            (back, f"{db}/cgi-bin/get?{outsider.address}", "outside"),
        ]

        def broken() -> list[str]:
            return [url for visitor, url, answer in paths if page(visitor, url) != answer]

        def wait_working() -> None:
            front.until(lambda: not broken(), lambda: (broken(), operator.cli("status").stdout))

        wait_working()
        assert page(outsider, f"http://{back.address}:8081") == ""
        front.sh(f"ufw route deny from {outsider.address}")
        assert page(outsider, web) == ""
        front.sh(f"ufw route delete deny from {outsider.address}")

        for node in nodes:
            server_pid = node.sh("pgrep --oldest --exact busybox")
            node.sh("iptables -S INPUT; iptables -S FORWARD; ufw reload")
            assert broken() == []
            node.sh("systemctl restart zlayerd-worker")
            assert broken() == []
            checks = checks_of_worker(node)
            assert checks["networks"]["status"] == checks["tunnel"]["status"] == "ok", checks
            assert broken() == []
            assert node.sh("pgrep --oldest --exact busybox") == server_pid

        back.reboot()
        wait_working()
        assert "Status: active" in back.sh("ufw status")

        # A daemon that was killed has removed nothing itself.
        back.write("/run/systemd/system/zlayerd-worker.service.d/a.conf", "[Service]\nRestart=no")
        back.sh("systemctl daemon-reload; systemctl kill -s KILL --kill-whom=main zlayerd-worker")
        for node in nodes:
            assert remains(node)
            node.sh("zlayerd setup worker --remove")
            assert remains(node) == ""
