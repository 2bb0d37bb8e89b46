"""Streams to a replica, beside polling and OpenSSH on loopback.

Three servers and one worker. Every call goes to a follower that does not hold the worker's session,
over plain HTTP; the leg to the worker has TLS. What is compared takes turns, in shuffled order.
Times are those of whole commands, their start included. Needs openssh-server and openssh-client.

Prints one JSON object. The exit code is 1 if data arrived damaged, or the worker became Suspect.
"""

import argparse
import asyncio
import contextlib
import filecmp
import functools
import getpass
import json
import os
import random
import shutil
import subprocess
import sys
import time
import tty
import zlib
from collections.abc import Callable, Iterator, Mapping, Sequence
from pathlib import Path
from statistics import median
from subprocess import DEVNULL, PIPE
from typing import Any

import psutil

ROOT = Path(__file__).resolve().parents[1]
sys.path.insert(0, str(ROOT))

from benches.peers.waiting import wait  # noqa: E402 - after the path is set
from tests.harness import guards  # noqa: E402
from tests.ports import free_port  # noqa: E402
from zlayer_native import blocking  # noqa: E402
from zlayer_native._bridge import build  # noqa: E402
from zlayer_native.client.http.connection import Remote  # noqa: E402
from zlayer_native.client.http.http_backend import HttpBackend  # noqa: E402
from zlayer_native.client.inside import targets  # noqa: E402
from zlayer_native.client.inside.commands import Command, inputs_of  # noqa: E402
from zlayer_native.node.temporary.local_cluster import LocalCluster  # noqa: E402
from zlayer_native.node.temporary.settling import wait_leader, wait_settled  # noqa: E402
from zlayer_native.system.processes.child_process import ZLAYERD, plain_environment  # noqa: E402

Report = dict[str, Any]

MIB = 1 << 20
WORKER, OTHER_WORKER = "worker-1", "worker-2"
#: The service that is entered. It prints what is written to a FIFO.
BOX = "box"
WAIT_SECS, SAMPLE_SECS = 120.0, 0.02
#: Seconds that the command of release 274068e slept after an empty answer, and that `top` waits.
POLL_SECS, USAGE_SECS = 0.5, 2.0

POLLER = f"""
import httpx, os, pathlib, time
secret = pathlib.Path(os.environ["ZLAYER_TOKEN_FILE"]).read_text().strip()
client = httpx.Client(headers={{"Authorization": "Bearer " + secret}}, trust_env=False)
url, query = os.environ["ZLAYER_ADDR"] + "/api/v1/services/{BOX}/logs", {{}}
while True:
    part = client.get(url, params=query).raise_for_status().json()
    query = {{"cursors": part["cursors"]}}
    print(*(item["text"] for item in part["items"]), sep="", end="", flush=True)
    if not part["items"]:
        time.sleep({POLL_SECS})
"""


@contextlib.contextmanager
def running(command: Sequence[Any], **options: Any) -> Iterator[subprocess.Popen[bytes]]:
    """Start a process that ends with the block."""
    with subprocess.Popen(command, **{"stdin": DEVNULL, **options}) as process:
        try:
            yield process
        finally:
            process.kill()


class Sshd:
    """An sshd with its own keys on a free loopback port, until `stack` ends.

    Attributes:
        ssh: the words before a remote command.
        scp: the words before a source and a destination.
    """

    def __init__(self, folder: Path, stack: contextlib.ExitStack) -> None:
        if not (program := shutil.which("sshd", path=f"{os.environ['PATH']}:/usr/sbin")):
            raise SystemExit("there is no sshd: install openssh-server, or choose other --only")
        if os.geteuid() == 0:  # Its unit would make this.
            Path("/run/sshd").mkdir(exist_ok=True)
        folder.mkdir()
        for name in ("host", "user"):
            keygen = ["ssh-keygen", "-q", "-t", "ed25519", "-N", "", "-f", str(folder / name)]
            subprocess.run(keygen, check=True)
        port = free_port()
        (folder / "known").write_text(f"[127.0.0.1]:{port} {(folder / 'host.pub').read_text()}")
        (folder / "sshd").write_text(
            f"ListenAddress 127.0.0.1:{port}\nHostKey {folder}/host\nPidFile none\n"
            f"AuthorizedKeysFile {folder}/user.pub\nAuthenticationMethods publickey\n"
            "StrictModes no\nSubsystem sftp internal-sftp\n"
            f"PermitUserRC no\nSetEnv HOME={folder}\n"  # No start-up file of the account is read.
        )
        (folder / "ssh").write_text(
            f"HostName 127.0.0.1\nPort {port}\nUser {getpass.getuser()}\nBatchMode yes\n"
            f"IdentityFile {folder}/user\nIdentityAgent none\nUserKnownHostsFile {folder}/known\n"
            "LogLevel error\nIgnoreUnknown ObscureKeystrokeTiming\nObscureKeystrokeTiming no\n"
        )
        log = folder / "log"
        self.pid = stack.enter_context(running([program, "-Df", folder / "sshd", "-E", log])).pid
        wait(lambda: log.exists() and "listening" in log.read_text(), "sshd has not started")
        self.ssh = ["ssh", "-F", str(folder / "ssh"), BOX]
        self.scp = ["scp", "-F", str(folder / "ssh")]


def family(pid: int) -> list[int]:
    """Return a process and those of its descendants that main threads have started."""
    with contextlib.suppress(OSError):
        children = Path(f"/proc/{pid}/task/{pid}/children").read_text().split()
        return [pid, *(one for child in children for one in family(int(child)))]
    return []


def peak_mib(pid: int) -> float:
    """Return the peak of a process's resident memory; 0 if it has ended."""
    with contextlib.suppress(OSError, IndexError):
        return int(Path(f"/proc/{pid}/status").read_text().split("VmHWM:")[1].split()[0]) / 1024
    return 0.0


def compared(figures: Mapping[str, Sequence[float]], unit: str) -> Report:
    """Return the medians of two tools, and the first over the second."""
    ours, theirs = map(median, figures.values())
    medians = {name: round(median(each), 2) for name, each in figures.items()}
    return {unit: medians, "ratio": round(ours / theirs, 3)}


class Bench:
    """The cluster, and one method for each measurement."""

    def __init__(self, args: argparse.Namespace, stack: contextlib.ExitStack) -> None:
        self.args, self.stack, self.is_whole = args, stack, True
        self.cluster = cluster = stack.enter_context(LocalCluster(servers=3, start_secs=WAIT_SECS))
        self.folder, servers = cluster.folder, [*cluster.servers.values()]
        cluster.start_workers([WORKER])
        worker = cluster.workers[WORKER]
        wait_settled(servers, [worker], WAIT_SECS)
        lines = (line for line in worker.log.read_text().splitlines() if '"connected"' in line)
        holder, leader = json.loads([*lines][-1])["server"], wait_leader(servers, WAIT_SECS)
        self.asked = next(one for one in servers if one is not leader and one.workers != holder)
        where = {"ZLAYER_ADDR": self.asked.url, "ZLAYER_TOKEN_FILE": str(self.asked.admin_token)}
        self.env = plain_environment() | where
        self.library = stack.enter_context(
            blocking.connect(self.asked.url, token_file=self.asked.admin_token)
        )
        os.mkfifo(fifo := self.folder / "lines")
        self.fifo = stack.enter_context(fifo.open("r+b", buffering=0))
        self.apply(BOX, ["cat", str(fifo)], 1)
        names = {one.name: "other server" for one in servers}
        names |= {one.name: "session's server" for one in servers if one.workers == holder}
        self.daemons = {(names | {self.asked.name: "asked server"})[s.name]: s.pid for s in servers}
        self.daemons |= {"worker": worker.pid, "guard": guards(self.folder)[0].pid}

    def apply(self, name: str, command: list[str], replicas: int, **keys: Any) -> None:
        """Run a service, and wait for its replicas."""
        service = {"name": name, "exec": command, "replicas": replicas, **keys}
        change = self.library.services.apply({**service, "update": {"healthy_for": "10ms"}})
        self.library.services.wait(change, WAIT_SECS)

    @functools.cached_property
    def sshd(self) -> Sshd:
        """The sshd, from its first use on."""
        return Sshd(self.folder / "openssh", self.stack)

    def source(self, mebibytes: int) -> Path:
        """Return a file of random bytes."""
        if not (path := self.folder / f"source-{mebibytes}").exists():
            with path.open("wb") as file:
                file.writelines(os.urandom(MIB) for _ in range(mebibytes))
        return path

    def in_turns[T](self, tools: Mapping[str, T], measure: Callable[[T], list[float]]) -> Report:
        """Measure each tool once in each round; return all figures of each."""
        figures: dict[str, list[float]] = {name: [] for name in tools}
        for _ in range(self.args.rounds):
            for name in random.sample([*tools], len(tools)):
                figures[name] += measure(tools[name])
        return figures

    def watched(self, command: Sequence[Any], daemons: Mapping[str, int], peaks: Report) -> float:
        """Run a command, and return its seconds. Raise `peaks` to the memory of each process."""
        for pid in daemons.values():
            Path(f"/proc/{pid}/clear_refs").write_text("5")  # The peak begins anew.
        began = time.monotonic()
        with running(command, env=self.env, stdout=DEVNULL) as process:
            while process.returncode is None:
                for name, pid in {**daemons, "caller": process.pid}.items():
                    for one in family(pid):
                        key = name if one == pid else f"{name}'s children"
                        peaks[key] = max(peaks.get(key, 0), peak_mib(one))
                with contextlib.suppress(subprocess.TimeoutExpired):
                    process.wait(SAMPLE_SECS)
        if process.returncode:
            raise subprocess.CalledProcessError(process.returncode, command)
        return time.monotonic() - began

    def transfer(
        self, tools: Mapping[str, Callable[[Path], list[Any]]], copy: Path | None
    ) -> Report:
        """Compare commands that read a file, and may write it to `copy`."""

        def once(name: str, source: Path, peaks: Report) -> list[float]:
            daemons = self.daemons if name == "zlayerd" else {"sshd": self.sshd.pid}
            seconds = self.watched(tools[name](source), daemons, peaks)
            if copy is not None:
                self.is_whole &= filecmp.cmp(source, copy, shallow=False)
                copy.unlink()
            return [source.stat().st_size / MIB / seconds]

        return self.rates([*tools], once)

    def rates(self, tools: list[str], once: Callable[[str, Path, Report], list[float]]) -> Report:
        """Compare rates; memory is each process's peak over its peak with a file of 1 MiB."""
        small, large = ({name: {} for name in tools} for _ in range(2))
        for name in tools:
            once(name, self.source(1), small[name])
        source = self.source(self.args.mebibytes)
        rates = self.in_turns(
            {name: name for name in tools}, lambda name: once(name, source, large[name])
        )
        growth = {
            name: {key: round(mib - small[name].get(key, 0), 1) for key, mib in large[name].items()}
            for name in tools
        }
        return {**compared(rates, "mib_per_second"), "memory_growth_mib": growth}

    def logs(self) -> Report:
        """The time from the write of a line to its arrival at a reader that was idle."""

        def delays(command: list[str]) -> list[float]:
            with running(command, env=self.env, stdout=PIPE) as reader:

                def delay() -> float:
                    time.sleep(random.uniform(0, POLL_SECS))
                    line, began = f"{os.urandom(8).hex()}\n".encode(), time.monotonic()
                    self.fifo.write(line)
                    if not any(one.endswith(line) for one in reader.stdout or ()):
                        raise SystemExit("a reader of the log has ended")
                    return (time.monotonic() - began) * 1000

                return [delay() for _ in range(1 + self.args.lines)][1:]

        tools = {
            "stream": [*ZLAYERD, "service", "logs", "-f", BOX],
            "polling": [sys.executable, "-c", POLLER],
        }
        return compared(self.in_turns(tools, delays), "p50_ms")

    def cp(self) -> Report:
        """A file into the replica and out of it, beside scp."""
        copy = self.folder / "copy"

        def direction(ends: Callable[[Path], list[Any]]) -> Report:
            tools: Report = {
                "zlayerd": lambda source: [*ZLAYERD, "cp", *ends(source)],
                "scp": lambda source: [*self.sshd.scp, *ends(source)],
            }
            return self.transfer(tools, copy)

        return {
            "in": direction(lambda source: [source, f"{BOX}:{copy}"]),
            "out": direction(lambda source: [f"{BOX}:{source}", copy]),
        }

    def move(self) -> Report:
        """`volume move` to a second worker and back, beside `tar` through ssh.

        Both sides end with the copy on disk. Ours also stops and starts the replica.
        """
        self.cluster.start_workers([OTHER_WORKER])
        workers = self.cluster.workers
        wait_settled([*self.cluster.servers.values()], [*workers.values()], WAIT_SECS)
        daemons = {**self.daemons, "other worker": workers[OTHER_WORKER].pid}
        self.apply("db", ["sleep", "9999"], 1, volumes={"data": {}})
        (far := self.folder / "far").mkdir()
        tar = f'tar -C "$0" -c . | "$@" "tar -C {far} -x && sync -f {far}"'

        def path() -> Path:
            return Path(self.cluster.get("/api/v1/volumes/db.0.data")["path"], "file")

        def once(name: str, source: Path, peaks: Report) -> list[float]:
            shutil.copyfile(source, path())
            os.sync()
            if name == "zlayerd":
                command = [*ZLAYERD, "volume", "move", "db.0.data", "--yes"]
                seconds, copy = self.watched(command, daemons, peaks), path()
            else:
                command = ["sh", "-c", tar, str(path().parent), *self.sshd.ssh]
                seconds, copy = self.watched(command, {"sshd": self.sshd.pid}, peaks), far / "file"
            self.is_whole &= filecmp.cmp(source, copy, shallow=False)
            copy.unlink()
            return [source.stat().st_size / MIB / seconds]

        return self.rates(["zlayerd", "tar and ssh"], once)

    def run(self) -> Report:
        """The output of `cat`, beside ssh."""
        tools: Report = {
            "zlayerd": lambda source: [*ZLAYERD, "run", "--", "cat", source],
            "ssh": lambda source: [*self.sshd.ssh, "cat", source],
        }
        return self.transfer(tools, None)

    def echo(self) -> Report:
        """The time from a keystroke to its echo by the far terminal, beside ssh."""

        def delays(command: list[str]) -> list[float]:
            ours, theirs = os.openpty()
            tty.setraw(theirs)  # The near terminal echoes nothing.
            ends = {"stdin": theirs, "stdout": theirs, "start_new_session": True}
            with (
                os.fdopen(ours, "r+b", buffering=0) as keys,
                running(command, env=self.env, **ends),
            ):
                os.close(theirs)
                while keys.read(1) != b"\n":
                    pass
                found = []
                for _ in range(self.args.keys):
                    time.sleep(0.005)
                    began = time.monotonic()
                    keys.write(b"x")
                    self.is_whole &= keys.read(1) == b"x"
                    found.append((time.monotonic() - began) * 1000)
                return found

        script = "echo; exec cat"
        tools = {
            "zlayerd": [*ZLAYERD, "exec", "-it", BOX, "--", "sh", "-c", script],
            "ssh": [*self.sshd.ssh, "-tt", script],
        }
        return compared(self.in_turns(tools, delays), "p50_ms")

    def whole(self) -> Report:
        """More output of `run` than its log keeps, checked by length and CRC."""
        source, size = self.source(self.args.mebibytes), int(self.args.output_megabytes * 1e6)
        script = f"while cat {source}; do :; done 2>/dev/null | head -c {size}"

        def summed(command: list[str]) -> tuple[int, int, int]:
            length = crc = 0
            with running(command, env=self.env, stdout=PIPE) as process:
                while process.stdout and (data := os.read(process.stdout.fileno(), MIB)):
                    length, crc = length + len(data), zlib.crc32(data, crc)
                return length, crc, process.wait()

        began = time.monotonic()
        arrived = summed([*ZLAYERD, "run", "--", "sh", "-c", script])
        seconds, is_whole = time.monotonic() - began, arrived == summed(["sh", "-c", script])
        self.is_whole &= is_whole
        return {"bytes": arrived[0], "is_whole": is_whole, "seconds": round(seconds, 1)}

    def busy(self) -> Report:
        """Many commands that write as fast as they are read."""
        received = [0] * self.args.streams

        async def read(backend: HttpBackend, target: targets.Target, index: int) -> None:
            with await target.open(backend, "exec") as stream:
                command = Command(stream, {"argv": ["cat", "/dev/zero"]}, inputs_of([]))
                async with contextlib.aclosing(command.output()) as output:
                    async for _, data in output:
                        received[index] += len(data)

        async def read_all(backend: HttpBackend) -> float:
            target = await targets.find(backend, BOX)
            async with asyncio.TaskGroup() as group:
                tasks = [group.create_task(read(backend, target, n)) for n in range(len(received))]
                async with asyncio.timeout(WAIT_SECS):
                    while not all(received):  # noqa: ASYNC110 - the readers only count
                        await asyncio.sleep(0.1)
                received[:] = [0] * len(received)
                await asyncio.sleep(self.args.seconds)
                for task in tasks:
                    task.cancel()
            return sum(received) / MIB / float(self.args.seconds)

        before = self.suspicions()
        with Remote(self.asked.url, self.asked.admin_token).connect() as api:
            rate = asyncio.run(read_all(HttpBackend(api)))
        return {
            "mib_per_second": round(rate, 1),
            "slowest_stream_mib": round(min(received) / MIB, 1),
            "suspicions": self.suspicions() - before,
        }

    def usage(self) -> Report:
        """CPU time, in percent of a core, while usage is asked for, over that while it is not."""
        self.apply("many", ["sleep", "9999"], self.args.replicas)
        processes = {name: psutil.Process(pid) for name, pid in self.daemons.items()}
        times = max(1, round(self.args.seconds / USAGE_SECS / self.args.rounds))

        def ask() -> None:
            used = self.library.top("many")
            self.is_whole &= sum(one.cpu is not None for one in used) == self.args.replicas

        def shares(step: Callable[[], None]) -> list[Any]:
            before = {name: sum(one.cpu_times()[:2]) for name, one in processes.items()}
            began = time.monotonic()
            for number in range(1, times + 1):
                step()
                time.sleep(max(0, began + number * USAGE_SECS - time.monotonic()))
            scale = 100 / (time.monotonic() - began) / self.args.rounds
            return [
                {k: (sum(one.cpu_times()[:2]) - before[k]) * scale for k, one in processes.items()}
            ]

        ask()  # The first answer takes two samples.
        figures = self.in_turns({"asked": ask, "idle": lambda: None}, shares)
        asked, idle = (
            {name: sum(one[name] for one in rounds) for name in processes}
            for rounds in figures.values()
        )
        return {"more_cpu_percent": {name: round(asked[name] - idle[name], 2) for name in asked}}

    def suspicions(self) -> int:
        """Count the times that a node has become Suspect or Unreachable."""
        return sum(event.kind in ("suspect", "unreachable") for event in self.library.events())


PARTS = ("logs", "echo", "cp", "run", "whole", "busy", "usage", "move")
SIZES = {
    "rounds": (3, "turns of each tool"),
    "lines": (8, "logs: lines in each turn"),
    "keys": (200, "echo: keystrokes in each turn"),
    "mebibytes": (1024, "cp, run, move: size of the file"),
    "output-megabytes": (2000, "whole: size of the output"),
    "streams": (100, "busy: streams at once"),
    "seconds": (12, "busy, usage: length of the measurement"),
    "replicas": (1000, "usage: replicas on the worker"),
}
#: The sizes of `--short`.
SHORT = {"lines": 2, "keys": 100, "mebibytes": 512, "output_megabytes": 700}


def main() -> None:
    """Measure, and print the result; each part also goes to standard error when it is done."""
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--only", nargs="+", choices=PARTS, default=PARTS, help="parts to run")
    for name, (default, text) in SIZES.items():
        parser.add_argument(f"--{name}", type=int, default=default, help=f"{text} ({default})")
    parser.add_argument("--short", action="store_true", help="smaller sizes: about two minutes")
    if parser.parse_args().short:
        parser.set_defaults(**SHORT)
    args = parser.parse_args()
    sizes = {name: value for name, value in vars(args).items() if name not in ("only", "short")}
    if min(sizes.values()) < 1 or args.keys > 4000:
        parser.error("every size must be at least 1, and --keys at most 4000")
    result: Report = {"sizes": sizes, "is_optimised": build.is_optimised()}
    with contextlib.ExitStack() as stack:
        bench = Bench(args, stack)
        for part in (one for one in PARTS if one in args.only):
            result[part] = getattr(bench, part)()
            print(part, json.dumps(result[part]), file=sys.stderr)
        result |= {"is_whole": bench.is_whole, "suspicions": bench.suspicions()}
    print(json.dumps(result))
    if not result["is_whole"] or result["suspicions"]:
        raise SystemExit(1)


if __name__ == "__main__":
    main()
