"""Defects to plant on a worker that `zlayerd setup` has made, and the trial of `zlayerd doctor`."""

import json
from dataclasses import dataclass
from typing import Any

from tests.machines.machine import Machine


@dataclass(frozen=True)
class Defect:
    #: The check that has to fail.
    check: str
    plant: str
    #: A text of its detail.
    named: str
    #: What the detail asks for, where no command can be printed.
    by_hand: str = ""


#: The guest reaches no mirror, so it gets one with its own crun, for `apt-get install`.
_REMOVE_CRUN = r"""
mkdir -p /srv/mirror/crun/DEBIAN; cd /srv/mirror
dpkg -s crun | grep -v ^Status: > crun/DEBIAN/control
cp --parents /usr/bin/crun crun
dpkg-deb -Znone --build crun
cp crun/DEBIAN/control Packages
printf 'Filename: ./crun.deb\nSize: %s\nSHA256: %.64s\n' $(wc -c < crun.deb) \
  "$(sha256sum crun.deb)" >> Packages
echo 'deb [trusted=yes] file:/srv/mirror ./' > /etc/apt/sources.list
apt-get -qq update
dpkg --remove --force-depends crun
"""
_WITHOUT_GUARD_UNIT = """
systemctl stop zlayerd-worker zlayerd-worker-guard
systemctl disable zlayerd-worker-guard
rm /etc/systemd/system/zlayerd-worker-guard.service
systemctl daemon-reload
systemctl start zlayerd-worker
"""
_FILL = "fallocate -l $(($(df --output=avail -m /var | tail -n1) - 100))M /var/filler"
_KEY = "/var/lib/zlayerd-worker/worker/identity/key.pem"
_CONFIG = "/etc/zlayer/worker.yaml"

#: It needs the cgroup controllers of a kernel.
NO_GUARD_UNIT = Defect("hard-limits", _WITHOUT_GUARD_UNIT, "not enforced")
DEFECTS = {
    "disabled": Defect("unit", "systemctl disable zlayerd-worker", "not enabled"),
    "stopped": Defect("unit", "systemctl stop zlayerd-worker", "inactive"),
    "upgraded": Defect(
        "restart", "touch /opt/zlayer/lib/*/site-packages/zlayer_native-*/RECORD", "package"
    ),
    "open-key": Defect("data-folder", f"chmod 644 {_KEY}", "key.pem"),
    "no-account": Defect("replica-account", "userdel zlayer-apps", "zlayer-apps"),
    "closed-installation": Defect("installation", "chmod 700 /opt/zlayer", "/opt/zlayer"),
    "no-crun": Defect("sandboxes", _REMOVE_CRUN, "crun"),
    "full-disk": Defect("disk", _FILL, "is full", "rm /var/filler"),
    "no-route": Defect(
        "servers", "ip route add prohibit 10.0.0.1", "10.0.0.1:3670", "ip route del 10.0.0.1"
    ),
    "misspelt-key": Defect(
        "configuration", f"echo 'lgo: 1' >> {_CONFIG}", "lgo", f"sed -i /^lgo:/d {_CONFIG}"
    ),
}


def failed_checks(guest: Machine) -> dict[str, Any]:
    done = guest.run("zlayerd doctor -o json")
    assert done.stdout, done.stderr
    checks = json.loads(done.stdout)["checks"]
    failed = {check["name"]: check for check in checks if check["status"] == "failed"}
    assert done.returncode == (3 if failed else 0), done.stderr
    return failed


def check_named_and_mended(guest: Machine, *defects: Defect) -> None:
    """Plants defects of different checks together, and follows the advice in the printed order."""
    for defect in defects:
        guest.sh(defect.plant)
    failed = failed_checks(guest)
    for defect in defects:
        assert defect.named in failed.get(defect.check, {}).get("detail", ""), failed
        assert bool(failed[defect.check]["fix"]) != bool(defect.by_hand), failed
    advice = [one.by_hand for one in defects] + [check["fix"] for check in failed.values()]
    for command in dict.fromkeys(filter(None, advice)):
        guest.sh(command)
    assert failed_checks(guest) == {}
