"""The likeliest mistakes of a beginner: each is reported by its cause, with one next command.

Most take seconds of waiting, so all are made at once on one cluster. They are made in a project,
and the suggested command is then run as printed, with a token that may only read.
"""

import contextlib
import os
import re
import shlex
import socket
import subprocess
from collections.abc import Iterator
from concurrent.futures import Future, ThreadPoolExecutor
from typing import NamedTuple

import pytest

from tests import forked
from tests.harness import Cluster, cluster
from tests.patience import LONG_PATIENCE
from tests.ports import free_port

pytestmark = [pytest.mark.cluster, pytest.mark.timeout(600)]

Done = subprocess.CompletedProcess[str]


class Mistake(NamedTuple):
    """A mistake, and what its report must say.

    Attributes:
        made: the keys of a file to apply, or a command after `$ `.
        code: the exit code.
        cause: a pattern for the line that leads the report.
        fix: text in the line with the fix.
        output: text in the program's last lines.
        command: the start of the one suggested command; empty if the report needs none.
        options: further options of `apply`.
    """

    made: str
    code: int
    cause: str
    fix: str = ""
    output: str = ""
    command: str = ""
    options: str = ""


FILES = {
    "crash.py": "print('starting')\nraise ValueError('no such table')\n",
    "imports.py": "import flaskk\n",
    "variable.py": "import os\nos.environ['DATABASE_URL']\n",
    "once.py": "print('hello')\n",
    "start.sh": "#!/bin/sh\nsleep 600\n",
    "sweep.py": "import os\n1 / (int(os.environ['TASK_INDEX']) % 2)\n",
}
SLEEP = "exec: [sleep, '600']\n"
SHIPPED = "artifact: ../app\n"
JOB = "kind: job\n"
SERVER = "exec: [python3, -m, http.server, '{}']\nports: {{http: {}}}\n"
#: Ends the wait for a replica that never becomes healthy.
IMPATIENT = "update: {healthy_within: 15s}\n"
#: Ends the wait for a node that never comes.
BRIEFLY = "--timeout 10s"

MISTAKES = {
    # A service that does not start.
    "no-program": Mistake(
        "exec: [gunicornn, 'app:app']", 3, "failed: .*could not start: gunicornn: No such file",
        fix="add its package to `requirements`", command="explain service.requirements",
    ),
    "no-artifact": Mistake(
        "exec: [python3, crash.py]", 3, "failed: .*exit code 2$",
        fix="`artifact: .`", output="can't open file", command="explain service.artifact",
    ),
    "script-not-shipped": Mistake(
        "exec: [./start.sh]", 3, r"failed: .*could not start: \./start.sh",
        fix="`artifact: .`", command="explain service.artifact",
    ),
    "not-executable": Mistake(
        f"{SHIPPED}exec: [./start.sh]", 3, "failed: .*Permission denied",
        fix="chmod +x", command="explain service.exec",
    ),
    "no-workdir": Mistake(
        f"{SLEEP}workdir: /no/such", 3, "failed: .*working directory /no/such",
        fix="`workdir`", command="explain service.workdir",
    ),
    "no-requirements-file": Mistake(
        f"{SHIPPED}{SLEEP}requirements: requirements.txt", 3, "failed: .*no file requirements.txt",
        fix="a path in the artifact", command="explain service.requirements",
    ),
    "failing-build": Mistake(
        f"{SHIPPED}{SLEEP}build: [sh, -c, 'echo no compiler; exit 2']", 3,
        "failed: .*the build exited with code 2$",
        output="no compiler", command="service logs failing-build --previous",
    ),
    # A service that does not stay up.
    "traceback": Mistake(
        f"{SHIPPED}exec: [python3, crash.py]", 3, "failed: .*exit code 1$",
        output="ValueError: no such table", command="service logs traceback",
    ),
    "traceback-in-release": Mistake(
        f"{SHIPPED}exec: [python3, crash.py]", 3, "failed: .*exit code 1$", options="--app shop",
        output="ValueError: no such table", command="service logs traceback-in-release",
    ),
    "no-requirement": Mistake(
        f"{SHIPPED}exec: [python3, imports.py]", 3, "failed: .*exit code 1$",
        fix="provides flaskk", output="ModuleNotFound", command="explain service.requirements",
    ),
    "no-variable": Mistake(
        f"{SHIPPED}exec: [python3, variable.py]", 3, "failed: .*exit code 1$",
        fix="set DATABASE_URL with `env`", output="KeyError", command="explain service.env",
    ),
    "job-as-service": Mistake(
        f"{SHIPPED}exec: [python3, once.py]", 3, "failed: .*exit code 0$",
        fix="set `kind` to job", output="hello", command="explain service.kind",
    ),
    # A service that does not serve.
    "wrong-port": Mistake(
        SERVER.format(0, "FREE") + f"{IMPATIENT}health: {{http: /}}", 3, "failed: .*to listen on",
        fix="${PORT_<NAME>}", output="Serving HTTP", command="explain service.ports",
    ),
    "wrong-health-path": Mistake(
        SERVER.format("${PORT_HTTP}", "auto") + f"{IMPATIENT}health: {{http: /healthz}}", 3,
        "failed: .*404", fix="gives 404", output="/healthz", command="explain service.health",
    ),
    "taken-port": Mistake(
        f"{SLEEP}ports: {{http: TAKEN}}", 3, "failed: .*is in use by another process$",
        fix="`auto`", command="explain service.ports",
    ),
    # No node can run it.
    "too-much-memory": Mistake(
        f"{SLEEP}resources: {{memory: 200TiB}}", 1, "error: .*memory: wants 200 TiB",
        fix="lower `resources.memory`", command="explain service.resources.memory", options=BRIEFLY,
    ),
    "no-such-label": Mistake(
        f"{SLEEP}select: disk=ssd", 1, "error: .*label: wants disk=ssd",
        fix="correct `select`", command="explain service.select", options=BRIEFLY,
    ),
    "job-without-gpu": Mistake(
        f"{JOB}{SLEEP}resources: {{devices: {{gpu: 64}}}}", 1, "error: .*gpu: wants 64",
        fix="a node with GPUs", command="explain job.resources.devices", options=BRIEFLY,
    ),
    # A job that fails.
    "job-traceback": Mistake(
        f"{JOB}{SHIPPED}exec: [python3, sweep.py]\ncount: 4", 3, ": tasks 0,2: exit code 1$",
        output="ZeroDivisionError", command="job logs job-traceback",
    ),
    "job-no-artifact": Mistake(
        f"{JOB}exec: [python3, sweep.py]", 3, ": task 0: exit code 2$",
        fix="`artifact: .`", output="can't open file", command="explain job.artifact",
    ),
    "job-too-slow": Mistake(
        f"{JOB}{SLEEP}timeout: 1s", 3, ": task 0: timed out$",
        fix="raise `timeout`", command="explain job.timeout",
    ),
    # A file that is refused.
    "typo-in-key": Mistake(f"{SLEEP}replica: 2", 1, "replica: .*did you mean replicas"),
    "port-for-ports": Mistake(f"{SLEEP}port: 8000", 1, "port: .*did you mean ports"),
    "count-without-kind": Mistake(f"{SLEEP}count: 3", 1, "count: only a job has it .*kind: job"),
    "capital-kind": Mistake(f"{SLEEP}kind: Job", 1, "kind: got 'Job', did you mean job"),
    "unknown-kind": Mistake(f"{SLEEP}kind: Deployment", 1, "kind: .*service, per_node, job"),
    "command-as-text": Mistake("exec: python3 app.py", 1, r'exec: .*\["python3", "app.py"\]'),
    "no-artifact-folder": Mistake(f"{SLEEP}artifact: src", 1, "artifact: .*No such file"),
    "no-need": Mistake(f"{SLEEP}needs: [db]", 1, "needs: there is no service or job db"),
    # `zlayerd run`.
    "run-no-program": Mistake(
        "$ run -- pythonn x", 127, "could not start: pythonn", fix="`--requirements`"
    ),
    "run-quoted": Mistake(
        "$ run 'python3 once.py'", 127, "could not start: python3", fix="a separate word"
    ),
    "run-no-artifact": Mistake("$ run -- python3 once.py", 2, "once.py is here.*`--artifact .`"),
    "run-no-requirement": Mistake(
        "$ run --artifact . -- python3 imports.py", 1, "^ModuleNotFound", fix="`--requirements`"
    ),
    "run-too-slow": Mistake("$ run --timeout 1s -- sleep 600", 124, "timed out", fix="`--timeout`"),
    "run-sweep": Mistake(
        "$ run -n 4 --artifact . -- python3 sweep.py", 1, ": tasks 0,2: exit code 1$",
        output="ZeroDivisionError", command="job logs run-",
    ),
    # The wrong name or verb.
    "typo-in-name": Mistake("$ service ps wep", 4, "no service wep", command="service ls"),
    "job-logs-of-service": Mistake("$ job logs web", 4, "no job web", command="service logs web"),
    "service-logs-of-job": Mistake(
        "$ service logs report", 4, "no service report", command="job logs report"
    ),
}  # fmt: skip


class Site:
    """A cluster with the project `lab`, whose commands run in the folder of an app."""

    def __init__(self, running: Cluster, taken_port: int) -> None:
        self._running = running
        self._taken_port = taken_port
        # The workers share a machine, so another replica could answer on a port that they choose.
        self._free_port = free_port()
        for folder in ("app", "files"):
            (running.root / folder).mkdir()
        for name, text in FILES.items():
            (running.root / "app" / name).write_text(text)
        running.cli("project", "create", "lab")
        running.cli("project", "update", "lab", "--allow-path", "/no/such")
        self._reader = running.root / "reader.token"
        running.cli("api-token", "create", "reader", "--scope", "read", "--out", str(self._reader))

    def apply(self, name: str, keys: str, *options: str) -> Done:
        path = self._running.root / "files" / f"{name}.yaml"
        keys = keys.replace("TAKEN", str(self._taken_port)).replace("FREE", str(self._free_port))
        path.write_text(f"name: {name}\n{keys}\n")
        return self.run("apply", "-f", str(path), "--wait", *options)

    def run(self, *words: str) -> Done:
        at = 2 if words[0] in ("service", "job") else 1
        return self._running.cli_result(*words[:at], "--project", "lab", *words[at:])

    def make(self, name: str, mistake: Mistake) -> Done:
        if mistake.made.startswith("$ "):
            return self.run(*shlex.split(mistake.made)[1:])
        return self.apply(name, mistake.made, *mistake.options.split())

    def as_reader(self, command: str) -> Done:
        env = {"ZLAYER_ADDR": self._running.url, "ZLAYER_TOKEN_FILE": str(self._reader)}
        return forked.zlayerd(shlex.split(command), {**os.environ, **env}, LONG_PATIENCE)


@pytest.fixture(scope="module")
def site(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Site]:
    with (
        socket.create_server(("127.0.0.1", 0)) as taken,
        cluster(tmp_path_factory.mktemp("mistakes")) as running,
    ):
        for name in "ab":
            running.start_worker(name, running.token())
        running.wait_placeable("a", "b", within=60)
        made = Site(running, taken.getsockname()[1])
        with contextlib.chdir(running.root / "app"):
            yield made


@pytest.fixture(scope="module")
def reports(site: Site) -> Iterator[dict[str, Future[Done]]]:
    for name, keys in (("web", f"{SLEEP}replicas: 0"), ("report", f"{JOB}exec: ['true']")):
        assert site.apply(name, keys).returncode == 0
    with ThreadPoolExecutor(6) as pool:
        yield {name: pool.submit(site.make, name, item) for name, item in MISTAKES.items()}


@pytest.mark.parametrize("name", MISTAKES)
def test_a_mistake_is_reported_by_its_cause(
    site: Site, reports: dict[str, Future[Done]], name: str
) -> None:
    mistake, done = MISTAKES[name], reports[name].result()
    print(done.stderr)
    lines = done.stderr.splitlines()
    assert done.returncode == mistake.code
    starts = [index for index, line in enumerate(lines) if re.search(mistake.cause, line)]
    assert starts, "no line gives the cause"
    report = lines[starts[-1] :]
    assert [line for line in lines if line.count("; ") > 1 and " | " not in line] == []
    if mistake.output:
        assert any(mistake.output in line for line in lines if re.match(r"  \S+ \| ", line))
    # The fix is printed once: during the wait if it is known by then, otherwise in the report.
    fixes = [line for line in lines if line.startswith("fix: ")]
    expected = [line for line in fixes if mistake.fix and mistake.fix in line]
    assert len(set(fixes)) == len(fixes)
    assert bool(expected) == bool(mistake.fix)
    assert [line for line in report if line in fixes and line not in expected] == []
    commands = re.findall(r"`zlayerd ([^`]*)`", done.stderr)
    assert [item.startswith(mistake.command) for item in commands] == [True] * bool(mistake.command)
    for command in commands:
        followed = site.as_reader(command)
        assert followed.returncode == 0, followed.stderr
        if " logs " in command:
            assert mistake.output in followed.stdout


def test_wait_reports_a_crash_from_which_the_replica_recovers(site: Site, tmp_path) -> None:
    marker = tmp_path / "crashed"
    script = f"[ -e {marker} ] && exec sleep 600; touch {marker}; echo first try; exit 9"
    done = site.apply("flaky", f"exec: [sh, -c, '{script}']\nupdate: {{healthy_for: 3s}}")
    assert done.returncode == 0, done.stderr
    assert re.search(r"flaky\.0 on [ab]: exit code 9\n  flaky\.0 \| first try\n", done.stderr)
