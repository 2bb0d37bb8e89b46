"""Runs the stages of a plan, each also after a failure, and ends with a table of their results.

    python tools/stages.py [--list] [STAGE...] < PLAN

A plan has one stage a line, as `NAME: COMMAND`. As in a shell, a command that ends with `&` runs
beside the following ones, and the line `wait` waits for those. With names or patterns, only these
stages run. No stage is ever run twice.

Output is shown as it comes, and kept in `target/stages/NAME.log`. A stage's tests are counted and
timed if it writes JUnit reports into the folder that `$TEST_REPORTS` names.
"""

from __future__ import annotations

import argparse
import contextlib
import os
import re
import shutil
import signal
import subprocess
import sys
import time
from collections.abc import Callable, Iterator, Sequence
from dataclasses import dataclass
from fnmatch import fnmatchcase
from pathlib import Path
from xml.etree import ElementTree

_FOLDER = Path("target", "stages")
_STAGE = re.compile(r"(?P<name>[\w-]+):\s+(?P<command>[^\s&].*?)(?P<beside>\s+&)?")
#: Lines in which pytest, cargo, make and tools/each.sh name what has failed.
_FAILURE = re.compile(r"(FAILED|ERROR)\b.*|.* --- FAILED|error(\[\w+\])?: .*|make.*: \*\*\* .*")
_FAILURES_SHOWN, _SLOWEST_SHOWN = 40, 20
_POLL_SECS = 0.1
#: Seconds that an interrupted stage gets to end its processes.
_END_SECS = 10.0


@dataclass(frozen=True)
class Stage:
    """A shell command with a name."""

    name: str
    command: str
    #: Whether the next stage starts without waiting for this one.
    is_beside: bool = False
    #: Whether it starts only when all earlier stages have ended.
    waits: bool = False


@dataclass(frozen=True)
class _Test:
    name: str
    seconds: float
    outcome: str


class _Run:
    """A stage that has been started."""

    def __init__(self, stage: Stage) -> None:
        self.stage = stage
        self.log = _FOLDER / f"{stage.name}.log"
        self.code: int | None = None
        self.seconds = self.cpu_seconds = 0.0
        self._reports = _FOLDER / stage.name
        self._began = time.monotonic()
        self._shown = 0
        shutil.rmtree(self._reports, ignore_errors=True)
        self._reports.mkdir(parents=True)
        _say(f"== {stage.name}: {stage.command}")
        # A file, because a pipe would stay open for as long as any process that a test has left.
        with self.log.open("wb") as log:
            self._process = subprocess.Popen(
                ["bash", "-o", "pipefail", "-c", stage.command],
                stdin=subprocess.DEVNULL,
                stdout=log,
                stderr=subprocess.STDOUT,
                env=os.environ | {"TEST_REPORTS": str(self._reports.absolute())},
                process_group=0,
            )

    @property
    def result(self) -> str:
        return "passed" if self.code == 0 else "FAILED"

    def poll(self) -> bool:
        """Show new output; return whether the stage still runs."""
        if self.code is not None:
            return False
        pid, status, usage = os.wait4(self._process.pid, os.WNOHANG)
        self.seconds = time.monotonic() - self._began
        if pid:
            self.code = self._process.returncode = os.waitstatus_to_exitcode(status)
            self.cpu_seconds = usage.ru_utime + usage.ru_stime
        self._show_output()
        if pid:
            _say(f"== {self.stage.name}: {self.result} after {_clock(self.seconds)}")
        return not pid

    def signal(self, number: int) -> None:
        """Send a signal to the stage's process group."""
        with contextlib.suppress(ProcessLookupError):
            os.killpg(self._process.pid, number)

    def _show_output(self) -> None:
        new = self._read(self._shown)
        if self.code is None:
            new = new[: new.rfind(b"\n") + 1]
        self._shown += len(new)
        prefix = f"[{self.stage.name}] " if self.stage.is_beside else ""
        for line in new.decode(errors="replace").splitlines():
            _say(prefix + line)

    def _read(self, start: int = 0) -> bytes:
        with contextlib.suppress(FileNotFoundError), self.log.open("rb") as log:
            log.seek(start)
            return log.read()
        return b""

    def failures(self) -> list[str]:
        """Return the lines of the output that name a failure, or else its last lines."""
        lines = self._read().decode(errors="replace").splitlines()
        return list(dict.fromkeys(filter(_FAILURE.fullmatch, lines))) or lines[-5:]

    def tests(self) -> Iterator[_Test]:
        """Yield the tests of the stage's reports."""
        for report in sorted(self._reports.glob("*.xml")):
            with contextlib.suppress(ElementTree.ParseError):  # Its writer was killed.
                for case in ElementTree.parse(report).iter("testcase"):  # noqa: S314 - our own
                    tags = {child.tag for child in case}
                    outcome = "skipped" if "skipped" in tags else "passed"
                    yield _Test(
                        f"{case.get('classname')}::{case.get('name')}",
                        float(case.get("time", 0)),
                        "failed" if tags & {"failure", "error"} else outcome,
                    )


def parse(plan: str) -> list[Stage]:
    """Read a plan; raises `ValueError` for a line that is not understood."""
    stages: list[Stage] = []
    waits = False
    for line in map(str.strip, plan.splitlines()):
        if line == "wait":
            waits = True
        elif line and not line.startswith("#"):
            if (found := _STAGE.fullmatch(line)) is None:
                raise ValueError(f"expected `NAME: COMMAND` or `wait` in the plan, got {line!r}")
            if any(stage.name == found["name"] for stage in stages):
                raise ValueError(f"the plan has two stages named {found['name']}")
            stages.append(Stage(found["name"], found["command"], bool(found["beside"]), waits))
            waits = False
    if not stages:
        raise ValueError("the plan has no stage")
    return stages


def select(stages: Sequence[Stage], patterns: Sequence[str]) -> list[Stage]:
    """Return all stages, or those that match a pattern, which then run one after another."""
    if not patterns:
        return list(stages)
    for pattern in patterns:
        if not any(fnmatchcase(stage.name, pattern) for stage in stages):
            known = ", ".join(stage.name for stage in stages)
            raise ValueError(f"there is no stage {pattern!r}; the stages are {known}")
    return [
        Stage(stage.name, stage.command)
        for stage in stages
        if any(fnmatchcase(stage.name, pattern) for pattern in patterns)
    ]


def run(stages: Sequence[Stage], on_end: Callable[[str, bool], None] | None = None) -> int:
    """Run the stages and print the summary; return 0 only if each of them ran and passed.

    `on_end` gets the name of each stage that has run to its end in the foreground, and whether it
    has passed.
    """
    began = time.monotonic()
    runs: list[_Run] = []
    signals: list[int] = []
    signal.signal(signal.SIGCHLD, signal.SIG_DFL)  # If it is ignored, no exit code can be read.
    for number in (signal.SIGINT, signal.SIGTERM, signal.SIGHUP):
        if signal.getsignal(number) is not signal.SIG_IGN:
            signal.signal(number, lambda number, _: signals.append(number))

    def wait_for(awaited: Sequence[_Run]) -> None:
        while not signals:
            running = [one for one in runs if one.poll()]
            if not any(one in running for one in awaited):
                return
            time.sleep(_POLL_SECS)

    try:
        for stage in stages:
            if stage.waits:
                wait_for(runs)
            if signals:
                break
            runs.append(_Run(stage))
            if not stage.is_beside:
                wait_for(runs[-1:])
                if on_end and not signals:
                    on_end(stage.name, runs[-1].code == 0)
        wait_for(runs)
    finally:
        _end([one for one in runs if one.code is None])
    passed = not signals and [one.code for one in runs] == [0] * len(stages)
    _summarise(stages, runs)
    verdict = "INTERRUPTED" if signals else "passed" if passed else "FAILED"
    _say(f"== {verdict} after {_clock(time.monotonic() - began)}")
    return 0 if passed else 1


def _end(runs: Sequence[_Run]) -> None:
    """End stages that still run: as Ctrl-C does, so that tests clean up, and then by force."""
    for one in runs:
        one.signal(signal.SIGINT)
    until = time.monotonic() + _END_SECS
    try:
        while [one for one in runs if one.poll()] and time.monotonic() < until:
            time.sleep(_POLL_SECS)
    finally:
        for one in runs:
            one.signal(signal.SIGKILL)


def _summarise(stages: Sequence[Stage], runs: Sequence[_Run]) -> None:
    tests = sorted((test for one in runs for test in one.tests()), key=lambda test: -test.seconds)
    if tests:
        _say("\n== the slowest tests, with their set-up")
    for test in tests[:_SLOWEST_SHOWN]:
        _say(f"{test.seconds:7.1f} s  {test.name}")
    for one in runs:
        if one.code != 0:
            _say(f"\n== what failed in {one.stage.name}; all output is in {one.log}")
            failures = one.failures()
            for line in failures[:_FAILURES_SHOWN]:
                _say(line[:300])
            if len(failures) > _FAILURES_SHOWN:
                _say(f"and {len(failures) - _FAILURES_SHOWN} more")
    width = max(len(name) for name in ("stage", *(stage.name for stage in stages)))
    rows = [("stage", "time", "processor", "result")]
    rows += [(r.stage.name, _clock(r.seconds), _clock(r.cpu_seconds), r.result) for r in runs]
    rows += [(stage.name, "", "", "not run") for stage in stages[len(runs) :]]
    _say("")
    for name, seconds, cpu_seconds, result in rows:
        _say(f"{name:{width}}  {seconds:>7}  {cpu_seconds:>9}  {result}")
    if tests:
        outcomes = [test.outcome for test in tests]
        counts = (f"{outcomes.count(one)} {one}" for one in ("passed", "failed", "skipped"))
        _say(f"\npytest: {', '.join(counts)}")


def _clock(seconds: float) -> str:
    return "{}:{:02}".format(*divmod(round(seconds), 60))


def _say(line: str) -> None:
    # As bytes: what a test prints may not fit the locale's encoding.
    sys.stdout.buffer.write(line.encode(errors="replace") + b"\n")
    sys.stdout.buffer.flush()


def main(plan: str, arguments: Sequence[str]) -> int:
    """Run or list the stages of a plan that the arguments name; return the exit code."""
    parser = argparse.ArgumentParser(description="Run all stages, or the named ones.")
    parser.add_argument("stages", nargs="*", metavar="STAGE", help="a name, or a pattern with *")
    parser.add_argument("--list", action="store_true", help="print the stages, and run none")
    asked = parser.parse_args(arguments)
    try:
        stages = select(parse(plan), asked.stages)
    except ValueError as error:
        parser.error(str(error))
    if not asked.list:
        return run(stages)
    for stage in stages:
        _say(f"{stage.name}: {stage.command}")
    return 0


if __name__ == "__main__":
    sys.exit(main(sys.stdin.read(), sys.argv[1:]))
