"""A machine to set up: namespaces with their own accounts, /etc, /var/lib, ports and processes."""

import contextlib
import json
import os
import shlex
import stat
import subprocess
import sys
from collections.abc import Iterator
from pathlib import Path
from typing import Any

import psutil

import zlayer_native
from tests.harness import eventually
from tests.patience import LONG_PATIENCE, PATIENCE
from tests.requirements import require

_BOOT = """
set -e
ip link set lo up
for address in 10.0.0.1 10.0.0.2; do ip address add $address/32 dev lo; done
mount -t tmpfs -o mode=755 tmpfs /run
mkdir -p /run/systemd/system /run/bin /run/home
cp -a /etc /run/etc
rm -rf /run/etc/fstab /run/etc/environment /run/etc/zlayer /run/etc/systemd/system/*
sed -i '/^zlayer/d' /run/etc/passwd /run/etc/group /run/etc/shadow /run/etc/gshadow
mount --bind /run/etc /etc
mount --bind {var_lib} /var/lib
for folder in /var/log /sys/fs/cgroup; do mount -t tmpfs -o mode=755 tmpfs $folder; done
printf '#!/bin/sh\\nexec %s -I -S %s "$@"\\n' {python} {systemctl} > /run/bin/systemctl
printf '#!/bin/sh\\ntail -n 8 /run/systemd/system/log\\n' > /run/bin/journalctl
chmod 755 /run/bin/*
{openings}
echo up
exec cat  # Until the test closes the pipe, also by its death.
"""


def _openings() -> Iterator[str]:
    """Commands that let other accounts reach a checkout in a private home, in these namespaces."""
    ways = (sys.executable, os.path.realpath(sys.executable), zlayer_native.__file__, __file__)
    folders = sorted({one for way in ways for one in Path(way).parents})
    closed = [one for one in folders if not one.stat().st_mode & stat.S_IXOTH]
    for number, folder in enumerate(closed):
        cover = f"/run/open/{number}"
        for inner in (one for one in folders if one.parent == folder):
            inside = shlex.quote(f"{cover}/{inner.name}")
            yield f"mkdir -p {inside}; mount --rbind {shlex.quote(str(inner))} {inside}"
        yield f"mount --rbind {cover} {shlex.quote(str(folder))}"


class Machine:
    """Runs root's commands in the namespaces of a process."""

    def __init__(self, init: int) -> None:
        self._init = init

    def run(self, script: str, code: int | None = 0) -> str:
        """Returns the standard output and the errors of a shell's script."""
        path = f"/run/bin:{Path(sys.executable).parent}:/usr/sbin:/usr/bin:/sbin:/bin"
        enter = ["nsenter", f"--target={self._init}", "--mount", "--net", "--pid"]
        done = subprocess.run(
            [*enter, "sh", "-ec", f"cd /run/home; {script}"],
            env={"PATH": path, "HOME": "/run/home", "PYTHONPATH": os.environ.get("PYTHONPATH", "")},
            stdin=subprocess.DEVNULL,
            stdout=subprocess.PIPE,
            stderr=subprocess.STDOUT,
            text=True,
            timeout=3 * LONG_PATIENCE,
            check=False,
        )
        assert code in (None, done.returncode), f"{script}: {done.returncode}\n{done.stdout}"
        return done.stdout

    def json(self, script: str, code: int | None = 0) -> Any:
        return json.loads(self.run(script, code))

    def path(self, name: str) -> Path:
        """One of its files, as the test reaches it."""
        return Path(f"/proc/{self._init}/root{name}")

    def pid(self, unit: str) -> str:
        return self.path(f"/run/systemd/system/{unit}.service.pid").read_text()

    def settings(self) -> str:
        """All that a set-up may change, but the data that running daemons write."""
        files = "find /etc/zlayer /etc/systemd/system /etc/passwd /etc/group ! -type d 2>/dev/null"
        return self.run(f"{files} | sort | xargs md5sum; ls /var/lib")

    def wait_for(self, script: str) -> None:
        """Waits until a script succeeds."""
        eventually(
            lambda: "holds" in self.run(f"({script}) >/dev/null 2>&1 && echo holds", None),
            within=PATIENCE,
            what=script,
        )


@contextlib.contextmanager
def machine(folder: Path) -> Iterator[Machine]:
    """Boots one. At the end the kernel kills all its processes."""
    require(ip="iproute2", useradd="passwd")
    (var_lib := folder / "var-lib").mkdir()
    var_lib.chmod(0o755)
    words = {"var_lib": var_lib, "python": sys.executable}
    words["systemctl"] = Path(__file__).with_name("systemctl.py")
    quoted = {name: shlex.quote(str(word)) for name, word in words.items()}
    script = _BOOT.format(openings="\n".join(_openings()), **quoted)
    unshare = ["unshare", "--mount", "--net", "--pid", "--kill-child", "--mount-proc"]
    with subprocess.Popen(
        [*unshare, "sh", "-c", script],
        stdin=subprocess.PIPE,
        stdout=subprocess.PIPE,
        text=True,
        umask=0o022,
    ) as outer:
        inner: list[psutil.Process] = []
        try:
            assert outer.stdout is not None
            assert outer.stdout.readline() == "up\n"
            inner = psutil.Process(outer.pid).children()
            yield Machine(inner[0].pid)
        finally:
            # The first process ends last, and `unshare` waits for it.
            (inner[0] if inner else outer).kill()
