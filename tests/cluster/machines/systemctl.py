"""A stand-in for `systemctl` that runs the units in /etc/systemd/system, by systemd's rules.

It is a program of its own, which only the namespaces of `machine.py` run.
"""

import contextlib
import os
import pwd
import select
import shlex
import signal
import socket
import subprocess
import sys
import time
from pathlib import Path

UNITS, STATE = Path("/etc/systemd/system"), Path("/run/systemd/system")


def settings(unit: str) -> dict[str, str]:
    lines = (UNITS / unit).read_text().splitlines()
    return dict(line.split("=", 1) for line in lines if "=" in line and not line.startswith("#"))


def link(unit: str) -> Path:
    return UNITS / f"{settings(unit)['WantedBy']}.wants" / unit


def read(unit: str, name: str) -> str:
    try:
        return (STATE / f"{unit}.{name}").read_text()
    except FileNotFoundError:
        return ""


def write(unit: str, name: str, value: object) -> None:
    (new := STATE / f"{unit}.{name}.new").write_text(str(value))
    new.replace(STATE / f"{unit}.{name}")


def spawn(unit: str, **env: str) -> subprocess.Popen[bytes]:
    found = settings(unit)
    user = pwd.getpwnam(found["User"])
    for name in found.get("StateDirectory", "").split():
        (folder := Path("/var/lib", name)).mkdir(exist_ok=True)
        folder.chmod(int(found["StateDirectoryMode"], 8))
        if folder.stat().st_uid != user.pw_uid:
            subprocess.run(["chown", "-R", f"{user.pw_name}:", folder], check=True)
    command = found["ExecStart"]
    if "LoadCredential" in found:
        token = STATE / f"{unit}.token"
        token.write_bytes(Path(found["LoadCredential"].partition(":")[2]).read_bytes())
        command = command.replace("${CREDENTIALS_DIRECTORY}/token", str(token))
    with (STATE / "log").open("ab") as log:
        return subprocess.Popen(
            shlex.split(command),
            env={"PATH": os.defpath, "PYTHONPATH": os.environ.get("PYTHONPATH", ""), **env},
            user=user.pw_uid,
            group=user.pw_gid,
            extra_groups=[],
            cwd="/",
            stdout=log,
            stderr=log,
        )


def supervise(unit: str) -> None:
    """Runs a daemon, and records what it reports until it ends."""
    with socket.socket(socket.AF_UNIX, socket.SOCK_DGRAM) as notes:
        notes.bind(f"\0{unit}")
        daemon = spawn(unit, NOTIFY_SOCKET=f"@{unit}")
        write(unit, "pid", daemon.pid)
        while daemon.poll() is None:
            if select.select([notes], [], [], 0.1)[0]:
                note = dict(one.split("=", 1) for one in notes.recv(8192).decode().splitlines())
                if "STATUS" in note:
                    write(unit, "status", note["STATUS"])
                if "READY" in note:
                    write(unit, "state", "active")
                if "EXTEND_TIMEOUT_USEC" in note:
                    write(unit, "extended", note["EXTEND_TIMEOUT_USEC"])
        write(unit, "exit", daemon.returncode)


def start(unit: str) -> int:
    for wanted in UNITS.glob(f"{unit}.wants/*"):
        start(wanted.name)
    if settings(unit)["Type"] == "forking":
        return spawn(unit).wait()
    if not read(unit, "pid"):
        write(unit, "status", "")
        write(unit, "exit", "")
        write(unit, "state", "activating")
        if os.fork() == 0:
            os.setsid()
            for number in range(3):
                os.dup2(os.open(os.devnull, os.O_RDWR), number)
            try:
                supervise(unit)
            finally:
                write(unit, "state", "inactive")
                write(unit, "pid", "")
                os._exit(0)
    while read(unit, "state") == "activating":
        time.sleep(0.05)
    return read(unit, "state") != "active"


def end(unit: str, key: str) -> None:
    if pid := read(unit, "pid"):
        with contextlib.suppress(ProcessLookupError):
            os.kill(int(pid), signal.Signals[settings(unit).get(key, "SIGTERM")])
        while read(unit, "pid"):
            time.sleep(0.05)


def main(verb: str, unit: str) -> int:
    match verb:
        case "--version":
            print("systemd 257")
        case "show":
            is_enabled = (UNITS / unit).exists() and link(unit).is_symlink()
            print(f"ActiveState={read(unit, 'state') or 'inactive'}")
            print(f"MainPID={read(unit, 'pid') or 0}\nStatusText={read(unit, 'status')}")
            print(f"UnitFileState={'enabled' if is_enabled else 'disabled'}")
            if code := read(unit, "exit"):
                print(f"ExecMainCode={os.CLD_EXITED}\nExecMainStatus={code}")
        case "enable":
            link(unit).parent.mkdir(exist_ok=True)
            link(unit).unlink(missing_ok=True)
            link(unit).symlink_to(UNITS / unit)
        case "disable":
            link(unit).unlink(missing_ok=True)
        case "stop":
            end(unit, "KillSignal")
        case "restart":
            end(unit, "RestartKillSignal")
            return start(unit)
        case "start":
            return start(unit)
        case _:
            assert verb == "daemon-reload", verb
    return 0


if __name__ == "__main__":
    sys.exit(main(sys.argv[1], sys.argv[-1].removesuffix(".service") + ".service"))
