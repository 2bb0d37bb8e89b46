"""Repeats a test under load and stalls, to find out whether it fails by chance.

    python tools/stress.py [OPTIONS] -- tests/cluster/jobs/test_jobs.py -k cancel
    python tools/stress.py [OPTIONS] -- --test servers forwarding::

Arguments that name a Python file or a folder go to pytest, and any others to `cargo test`. A stall
pauses the test and every process that it has started, as a busy host pauses a virtual machine.
Round N draws its stalls from the seed `--seed` + N - 1, so that one round's can be repeated.
"""

import argparse
import contextlib
import ctypes
import os
import random
import re
import signal
import subprocess
import sys
import time
from collections.abc import Callable, Iterator, Sequence
from pathlib import Path

import psutil

_FOLDER = Path("target", "stress")
_PR_SET_CHILD_SUBREAPER = 36
#: Seconds between two stalls, at least and at most.
_CALM_SECS = (0.2, 4.0)
_POLL_SECS = 0.02
#: Lines of a failed round's output that are printed; its file has all.
_LINES_SHOWN = 150
#: Keeps a core busy until its parent has ended.
_BUSY = "import os, sys\nwhile os.getppid() == int(sys.argv[1]): sum(range(1_000_000))"
#: pytest's exit codes for wrong arguments, and for a selection without tests.
_PYTEST_RAN_NOTHING = (4, 5)


class Round:
    """One run of a command, with all processes that descend from it."""

    def __init__(self, command: Sequence[str], log: Path, spared: Sequence[int] = ()) -> None:
        self._spared = set(spared)
        with log.open("wb") as output:
            self._process = subprocess.Popen(
                command,
                stdin=subprocess.DEVNULL,
                stdout=output,
                stderr=subprocess.STDOUT,
                process_group=0,
            )

    def wait(self, seconds: float) -> int | None:
        """Return the exit code, or `None` if the command still runs after so many seconds."""
        until = time.monotonic() + seconds
        while self._reap() is None and time.monotonic() < until:
            time.sleep(_POLL_SECS)
        return self._process.returncode

    def _reap(self) -> int | None:
        """Collect ended children, also adopted ones: tests wait for those to disappear."""
        with contextlib.suppress(ChildProcessError):
            while (ended := os.waitpid(-1, os.WNOHANG))[0]:
                if ended[0] == self._process.pid:
                    self._process.returncode = os.waitstatus_to_exitcode(ended[1])
        return self._process.returncode

    def _processes(self) -> list[psutil.Process]:
        """Return the processes, each after its parent."""
        found = psutil.Process().children(recursive=True)
        return [process for process in found if process.pid not in self._spared]

    @contextlib.contextmanager
    def stalled(self) -> Iterator[None]:
        """Pause all processes. One that the test itself has paused stays so afterwards."""
        paused: list[psutil.Process] = []
        seen: set[psutil.Process] = set()
        try:
            while new := [process for process in self._processes() if process not in seen]:
                seen.update(new)
                for process in new:
                    with contextlib.suppress(psutil.Error, OSError):
                        if not _is_paused(process):
                            paused.append(process)
                            process.suspend()
            yield
        finally:
            # Children first, so that no parent finds one of them stopped.
            for process in reversed(paused):
                with contextlib.suppress(psutil.Error):
                    process.resume()

    def end(self) -> None:
        """Let a test that still runs clean up, as after Ctrl-C; then kill what is left."""
        if self._reap() is None:
            os.killpg(self._process.pid, signal.SIGINT)
            self.wait(10)
        until = time.monotonic() + 10
        while (left := self._processes()) and time.monotonic() < until:
            for process in left:
                with contextlib.suppress(psutil.Error):
                    process.kill()
            time.sleep(_POLL_SECS)
            self._reap()


def _is_paused(process: psutil.Process) -> bool:
    """Whether a process is stopped, or will be as soon as it gets a processor."""
    status = Path(f"/proc/{process.pid}/status").read_text(errors="replace")
    fields = dict(line.split(":", 1) for line in status.splitlines())
    is_pending = int(fields["ShdPnd"], 16) >> (signal.SIGSTOP - 1) & 1
    return bool(is_pending) or fields["State"].split()[0] in "Tt"


@contextlib.contextmanager
def _load(count: int) -> Iterator[list[int]]:
    """Keep so many processes busy; yield their ids."""
    command = [sys.executable, "-Sc", _BUSY, str(os.getpid())]
    with contextlib.ExitStack() as exits:
        busy = [exits.enter_context(subprocess.Popen(command)) for _ in range(count)]
        for process in busy:
            exits.callback(process.kill)
        yield [process.pid for process in busy]


def _is_python(test: Sequence[str]) -> bool:
    paths = [word.partition("::")[0] for word in test]
    return any(path.endswith(".py") or Path(path).parts[:1] == ("tests",) for path in paths)


def _play(
    started: Round, seed: int, longest: float, until: float
) -> tuple[int | None, list[float]]:
    """Stall a round until it ends; return its exit code, or `None` at `until`, and the stalls."""
    chance = random.Random(seed)  # noqa: S311 - it has to be repeatable
    stalls: list[float] = []
    while (code := started.wait(chance.uniform(*_CALM_SECS))) is None and time.monotonic() < until:
        if longest:
            stalls.append(round(chance.uniform(longest / 6, longest), 2))
            with started.stalled():
                time.sleep(stalls[-1])
    return code, stalls


def _within(kind: type, least: float, most: float) -> Callable[[str], float]:
    def number(text: str) -> float:
        if not least <= (value := kind(text)) <= most:
            raise argparse.ArgumentTypeError(f"expected {least} to {most}, got {text}")
        return value

    return number


def _arguments() -> argparse.Namespace:
    parser = argparse.ArgumentParser(description=__doc__.partition("\n")[0])
    add = parser.add_argument
    add("--rounds", type=_within(int, 1, 10_000), default=10, help="runs of the test (10)")
    add("--seed", type=int, default=1, help="seed of the first round's stalls (1)")
    add("--stall", type=_within(float, 0, 60), default=3, help="longest stall, seconds (3)")
    add("--load", type=_within(int, 0, 256), help="busy processes (one for each core)")
    add("--minutes", type=_within(float, 0.01, 1440), default=30, help="time for all rounds (30)")
    add("test", nargs="+", help="arguments of pytest or of `cargo test`")
    return parser.parse_args()


def main() -> int:
    """Run the rounds; return 0 if all passed, 1 if one failed, and 2 if none could be judged."""
    asked = _arguments()
    if is_python := _is_python(asked.test):
        # `-m ''` also selects a slow test.
        command = [sys.executable, "-m", "pytest", "-q", "--benchmark-disable", "-m", ""]
    else:
        command = [os.environ.get("CARGO", "cargo"), "test", "--quiet", "--locked"]
        if subprocess.run([*command, "--no-run", *asked.test], check=False).returncode:
            return 2
    # Guards leave their parents. This makes them our children, so that a stall finds them.
    ctypes.CDLL(None).prctl(_PR_SET_CHILD_SUBREAPER, 1, 0, 0, 0)
    for number in (signal.SIGTERM, signal.SIGHUP):
        signal.signal(number, signal.default_int_handler)
    _FOLDER.mkdir(parents=True, exist_ok=True)
    until = time.monotonic() + 60 * asked.minutes
    passed, failed = 0, []
    cores = len(os.sched_getaffinity(0))
    with (
        contextlib.suppress(KeyboardInterrupt),
        _load(cores if asked.load is None else asked.load) as busy,
    ):
        for seed in range(asked.seed, asked.seed + asked.rounds):
            log = _FOLDER / f"seed-{seed}.log"
            started = Round([*command, *asked.test], log, busy)
            try:
                code, stalls = _play(started, seed, asked.stall, until)
            finally:
                started.end()
            if code is None:
                print(
                    f"seed {seed}: cut off after {asked.minutes:g} minutes; its output is in {log}"
                )
                break
            output = log.read_text(errors="replace")
            has_passed_any = re.search(r"\b[1-9]\d* passed", output)
            if (is_python and code in _PYTEST_RAN_NOTHING) or (code == 0 and not has_passed_any):
                print(f"{output}\nno test ran for: {' '.join(asked.test)}")
                return 2
            print(f"seed {seed}: {'FAILED' if code else 'passed'}, with stalls of {stalls} s")
            if code:
                failed.append(seed)
                print(*output.splitlines()[-_LINES_SHOWN:], f"all of it is in {log}", sep="\n")
            else:
                passed += 1
                log.unlink()
            sys.stdout.flush()
    print(f"rounds: {passed} passed, {len(failed)} failed")
    if failed:
        print(f"failed seeds: {failed}; SEED={failed[0]} ROUNDS=1 repeats the stalls of the first")
    return 1 if failed else 0 if passed else 2


if __name__ == "__main__":
    sys.exit(main())
