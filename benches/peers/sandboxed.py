"""Other schedulers' daemons, in namespaces that reach nothing and end with the benchmark."""

import contextlib
import os
import subprocess
import sys
import tempfile
from collections.abc import Iterator
from pathlib import Path

from benches.peers.waiting import wait

_HOST, ADDRESS = "bench-host", "10.99.0.1"
#: Marks the process that runs inside the namespaces.
_INSIDE = "ZLAYER_BENCH_INSIDE"

_SLURM = """
ClusterName=bench
SlurmctldHost={host}
SlurmUser=root
AuthInfo=socket={folder}/munge.socket
StateSaveLocation={folder}/state
SlurmdSpoolDir={folder}/spool
SlurmctldPidFile={folder}/slurmctld.pid
SlurmdPidFile={folder}/slurmd.pid
ProctrackType=proctrack/linuxproc
TaskPlugin=task/none
SelectType=select/cons_tres
SelectTypeParameters=CR_CPU
SlurmdParameters=config_overrides
MailProg=/bin/true
NodeName={host} CPUs={slots}
PartitionName=all Nodes=ALL Default=YES
"""


@contextlib.contextmanager
def daemon(folder: Path, *command: str) -> Iterator[None]:
    """A daemon in the foreground, with its output in a file."""
    with (folder / f"{command[0]}.log").open("wb") as log:
        process = subprocess.Popen(command, stdin=subprocess.DEVNULL, stdout=log, stderr=log)
    try:
        yield
    finally:
        process.terminate()
        process.wait()


def run(*command: str, data: bytes = b"") -> str:
    done = subprocess.run(command, input=data, capture_output=True, check=False)
    if done.returncode:
        raise SystemExit(f"{' '.join(command)}: {done.stderr.decode()}")
    return done.stdout.decode().strip()


def succeeds(*command: str) -> bool:
    return subprocess.run(command, capture_output=True, check=False).returncode == 0


def enter_namespaces() -> None:
    """Start this program again in namespaces. Slurm and Swarm need an address beside loopback."""
    if _INSIDE not in os.environ:
        os.environ[_INSIDE] = "1"
        os.execvp("unshare", ["unshare", "--net", "--mount", "--uts", sys.executable, *sys.argv])
    run("ip", "link", "set", "lo", "up")
    run("ip", "link", "add", "bench0", "type", "veth", "peer", "name", "bench1")
    run("ip", "address", "add", f"{ADDRESS}/24", "dev", "bench0")
    for name in ("bench0", "bench1"):
        run("ip", "link", "set", name, "up")
    run("hostname", _HOST)
    with tempfile.NamedTemporaryFile("w") as hosts:
        print(f"127.0.0.1 localhost\n{ADDRESS} {_HOST}", file=hosts, flush=True)
        run("mount", "--bind", hosts.name, "/etc/hosts")


@contextlib.contextmanager
def slurm_cluster(folder: Path, slots: int = 1024, settings: str = "") -> Iterator[None]:
    """Run Slurm with one node."""
    key, socket = folder / "munge.key", folder / "munge.socket"
    key.touch(mode=0o600)
    key.write_bytes(os.urandom(1024))
    for name in ("state", "spool"):
        (folder / name).mkdir()
    config = folder / "slurm.conf"
    config.write_text(_SLURM.format(host=_HOST, folder=folder, slots=slots) + settings)
    os.environ["SLURM_CONF"] = str(config)
    files = [f"--{name}-file={folder}/munge.{name}" for name in ("pid", "seed", "log")]
    munged = ["munged", "--foreground", "--force", f"--key-file={key}", f"--socket={socket}"]
    with (
        daemon(folder, *munged, *files),
        daemon(folder, "slurmctld", "-D", "-i"),
        daemon(folder, "slurmd", "-D", "-N", _HOST),
    ):
        idle = ("sinfo", "--noheader", "--format=%T")
        wait(lambda: succeeds(*idle) and run(*idle) == "idle", "the node is not idle")
        yield
