"""`exec`, and `run` with a caller's input: through pipes and on a terminal."""

import os
import pwd
import random
import signal
import sys
import termios
from collections.abc import Iterator
from pathlib import Path

import pytest
from websockets.sync.client import connect

import zlayer_native as zl
from tests.cluster.inside.caller import AS_ROOT, Caller, open_folder, wait_gone
from tests.harness import ZLAYERD, cluster, eventually
from tests.patience import PATIENCE
from zlayer_native import blocking
from zlayer_native.errors import ApiError, ExecTimeout, Refused

pytestmark = [pytest.mark.cluster, pytest.mark.timeout(300)]

BYTES = random.Random(1).randbytes(3 << 20)
#: Prints the id of a child, and waits for it.
WITH_CHILD = ("sh", "-c", "sleep 600 & echo $!; wait")
ON_CLOSED = {"select": "door=closed"}
ON_OPEN = {"select": "!door"}


@pytest.fixture(scope="module")
def caller() -> Iterator[Caller]:
    with open_folder() as root, cluster(root) as running, Caller(running) as found:
        running.start_worker("open", running.token())
        refuse = ["--set", 'services.refuse=["exec", "cp", "port-forward"]']
        running.start_worker("closed", running.token(), refuse)
        running.wait_placeable("open", "closed", within=PATIENCE)
        found.api.label(running.nodes()["closed"]["id"], {"door": "closed"})
        script = 'echo "$PWD $REPLICA_DIR" >own; exec sleep 600'
        found.service("web", script, replicas=2, env={"COLOUR": "green"}, **ON_OPEN)
        yield found


def test_bytes_pass_unchanged_and_the_exit_code_is_the_commands(caller: Caller) -> None:
    words = ("exec", "-i", "web", "--", "sh", "-c", "cat; echo wrong >&2; exit 42")
    assert caller.cli(*words, given=BYTES) == (42, BYTES, "wrong")


@pytest.mark.parametrize(
    ("command", "code", "err"),
    [
        (["true"], 0, b""),  # It reads none of its input.
        (["sh", "-c", "kill -USR1 $$"], 128 + signal.SIGUSR1, b""),
        (["no-such-program"], 127, b"no-such-program"),
        (["sh", "-c", "sleep 600 & exit 3"], 3, b""),  # The child keeps the pipes open.
    ],
)
def test_exit_codes_follow_shell_conventions(
    caller: Caller, command: list[str], code: int, err: bytes
) -> None:
    done = caller.api.exec("web", command, input=BYTES)
    assert (done.exit_code, done.stdout) == (code, b"")
    assert err in done.stderr


def test_a_commands_arguments_are_never_taken_for_options_of_exec(caller: Caller) -> None:
    for command in (("sed", "-i", "s/a/b/", "own"), ("echo", "--", "a"), ("echo", "a", "-t")):
        code, out, err = caller.cli("exec", "web", *command)
        assert (code, out) == (2, b"")
        assert "put -- before the command" in err
    assert caller.shown("exec", "web", "-i", "echo", "a") == "a\n"
    assert caller.shown("exec", "web", "--", "echo", "--", "-i") == "-- -i\n"


def test_the_exit_code_arrives_wherever_the_input_is_cut(caller: Caller) -> None:
    for size in range(0, len(BYTES), 100_003):
        done = caller.api.exec("web", ["head", "-c", str(size)], input=BYTES)
        assert (done.exit_code, done.stdout) == (0, BYTES[:size])


def test_a_command_has_the_folder_and_the_variables_of_the_replica_that_is_named(
    caller: Caller,
) -> None:
    seen = {}
    for target in ("web", "web.0", "web.1"):
        told = caller.sh(target, 'echo $COLOUR; echo "$PWD $REPLICA_DIR"; cat own')
        colour, seen[target], own = told.splitlines()
        assert (colour, seen[target]) == ("green", own)
    assert seen["web"] == seen["web.0"] != seen["web.1"]


def test_a_task_is_named_by_its_index_and_not_by_its_lane(caller: Caller, tmp_path: Path) -> None:
    script = '[ $TASK_INDEX -lt 2 ] || { echo "$TMPDIR" >tmp; touch "$UP"; exec sleep 600; }'
    up = tmp_path / "up"
    caller.declare("jobs", "sweep", script, count=4, parallel=1, env={"UP": str(up)}, **ON_OPEN)

    def runs() -> bool:
        lanes = caller.server.get("/api/v1/jobs/sweep")["lanes"]
        # A lane has its task before its worker has started that.
        return up.exists() and [(one["task"], one["state"]) for one in lanes] == [(2, "healthy")]

    eventually(runs, within=PATIENCE, what="task 2 runs")
    same = '[ "$(cat tmp)" = "$TMPDIR" ]; echo $TASK_INDEX'
    assert caller.sh("sweep.2", same) == caller.sh("sweep", same) == "2\n"
    for other in ("sweep.0", "sweep.3"):
        with pytest.raises(Refused, match=f"{other} is not running"):
            caller.api.exec(other, ["true"])
    caller.remove("jobs", "sweep")


@AS_ROOT
def test_a_command_and_its_terminal_belong_to_the_replicas_account(caller: Caller) -> None:
    caller.service("modest", user="nobody", **ON_OPEN)
    uid = pwd.getpwnam("nobody").pw_uid
    assert caller.sh("modest", "id -u >/dev/stdout") == f"{uid}\n"
    owner = caller.shown("exec", "-t", "modest", "--", "sh", "-c", "stat -c %u $(tty)")
    assert owner == f"{uid}\r\n"


def test_a_command_ends_with_its_caller(caller: Caller) -> None:
    with caller.started("exec", "web", "--", *WITH_CHILD) as verb:
        child = int(verb.stdout.readline())
        verb.kill()
        wait_gone(child)


def test_exec_reports_that_it_stopped_a_commands_leftover_processes(caller: Caller) -> None:
    code, out, err = caller.cli("exec", "web", "--", "sh", "-c", "nohup sleep 600 >&- & echo $!")
    assert (code, "stopped 1 process that the command left running" in err) == (0, True), err
    wait_gone(int(out))


def test_run_accepts_a_host_folder_as_a_volume(caller: Caller, tmp_path: Path) -> None:
    (tmp_path / "data").write_text("here")
    assert caller.shown("run", "-v", tmp_path, "--", "cat", "${VOLUME_1}/data") == "here"
    code, _, err = caller.cli("run", "--volume", f"{tmp_path}:/mnt:ro", "--", "true")
    assert (code, "need --image or --sandbox" in err) == (2, True), err


def test_a_command_ends_when_nobody_reads_its_output(caller: Caller) -> None:
    with caller.started("exec", "web", "--", "sh", "-c", "echo $$; exec yes") as verb:
        command = int(verb.stdout.readline())
        verb.stdout.close()
        assert (verb.stderr.read(), verb.wait(PATIENCE)) == (b"", 128 + signal.SIGPIPE)
        wait_gone(command)


def test_a_command_ends_with_its_replica(caller: Caller) -> None:
    caller.service("brief", **ON_OPEN)
    with caller.started("exec", "brief", "--", *WITH_CHILD) as verb:
        child = int(verb.stdout.readline())
        caller.remove("services", "brief")
        assert verb.wait(PATIENCE) in (128 + signal.SIGTERM, 128 + signal.SIGKILL)
        wait_gone(child)


def test_exec_needs_the_operate_scope_and_records_an_event_with_the_callers_name(
    caller: Caller,
) -> None:
    server = caller.server

    def connected(name: str, scope: str) -> blocking.Connection:
        made = server.client.post("/api/v1/cluster/api-tokens", json={"name": name, "scope": scope})
        return blocking.connect(server.url, token=made.json()["secret"])

    before = server.revision()
    with connected("bob", "read") as bob, connected("ada", "operate") as ada:
        for refused in (
            lambda: bob.exec("web.1", ["touch", "by-bob"]),
            lambda: bob.cp(Path(__file__), "web.1:by-bob"),
            lambda: bob.port_forward("web.1", "http"),
        ):
            with pytest.raises(ApiError, match="operate"):
                refused()
        assert ada.exec("web.1", ["ls"]).stdout == b"own\n"
    (event,) = (one for one in server.events(before) if one["kind"] == "replica_entered")
    assert (event["detail"], event["node_name"]) == ("exec web.1", "open")
    assert "ada" in event["actor"]


def test_a_replica_that_does_not_exist_is_not_recorded_as_entered(caller: Caller) -> None:
    server, before = caller.server, caller.server.revision()
    query = f"node={server.nodes()['open']['id']}&replica=web.7.1"
    url = f"ws://{server.client.base_url.netloc.decode()}/api/v1/streams/exec?{query}"
    headers = {"authorization": server.client.headers["authorization"]}
    with connect(url, additional_headers=headers, proxy=None, open_timeout=PATIENCE) as socket:
        answer = next(one for one in socket if isinstance(one, bytes) and b"refused" in one)
    assert b"web.7 is not running" in answer
    assert not [one for one in server.events(before) if one["kind"] == "replica_entered"]


def test_a_worker_refuses_what_its_configuration_turns_off(caller: Caller, tmp_path: Path) -> None:
    caller.service("vault", **ON_CLOSED)
    for kind, refused in {
        "exec": lambda: caller.api.exec("vault", ["true"]),
        "cp": lambda: caller.api.cp("vault:.", tmp_path),
        "port-forward": lambda: caller.api.port_forward("vault", "http"),
    }.items():
        with pytest.raises(Refused, match=f"vault.0: its worker has {kind} in services.refuse"):
            refused()
    assert caller.api.top("vault")[0].memory_bytes


def test_a_target_that_does_not_run_is_named(caller: Caller) -> None:
    caller.declare("services", "unplaced", "sleep 600", select="door=none")
    for target in ("unplaced", "web.2"):
        with pytest.raises(Refused, match=f"{target} is not running.*zlayerd service ps"):
            caller.api.exec(target, ["true"])
    for target in ("nothing", "nothing.0", "../web", ""):
        with pytest.raises(zl.ServiceNotFound, match="there is no service or job"):
            caller.api.exec(target, ["true"])
    assert caller.cli("exec", "nothing", "--", "true")[0] == 4


def test_a_terminal_has_its_size_and_its_keys(caller: Caller) -> None:
    script = """
    trap 'stty size' WINCH; trap 'echo interrupted; exit 7' INT
    stty size; read line; echo "$TERM got $line"
    while :; do sleep 0.05; done
    """
    with caller.terminal("exec", "-t", "web", "--", "sh", "-c", script) as screen:
        screen.read("40 120")
        screen.type("hellp\x7fo\r")
        screen.read("xterm-256color got hello")
        termios.tcsetwinsize(screen.master, (50, 132))
        screen.read("50 132")
        screen.type("\x03")
        screen.read("interrupted")
        assert screen.end() == 7


def test_the_terminal_is_restored_after_sigterm(caller: Caller) -> None:
    master, slave = os.openpty()
    usual = termios.tcgetattr(master)
    os.close(slave)
    os.close(master)
    script = "echo $$ runs; exec sleep 600"
    with caller.terminal("exec", "-t", "web", "--", "sh", "-c", script) as screen:
        command = int(screen.read("runs").split()[0])
        assert termios.tcgetattr(screen.master) != usual
        screen.process.terminate()
        assert screen.end() == 128 + signal.SIGTERM
        assert termios.tcgetattr(screen.master) == usual
        wait_gone(command)


def test_the_escape_ends_a_session_and_the_screen_is_restored(caller: Caller) -> None:
    script = r"printf '\033[?1049;1000h\033[?25l\033[?1000l'; echo runs; sed -u 's/^/got /'"
    with caller.terminal("exec", "-t", "web", "--", "sh", "-c", script) as screen:
        screen.read("runs")
        screen.type("~~.~.\r~a\r")
        assert "got ~.~.\n" in screen.read("got ~a")
        screen.type("~.")
        assert screen.end() == 1
        assert "\x1b[?1049l\x1b[?25h\x1b[m" in screen.text
        assert "ended with ~." in screen.text


def test_a_run_that_fails_for_lack_of_input_suggests_the_interactive_option(caller: Caller) -> None:
    for program, is_named in (("input()", True), ("1 / 0", False)):
        code, _, err = caller.cli("run", "--", sys.executable, "-c", program)
        assert (code, "`zlayerd run -it` passes on" in err) == (1, is_named)


def test_an_interactive_run_is_cancelled_when_its_caller_dies(caller: Caller) -> None:
    with caller.started("run", "-i", "--name", "orphan", "--", *WITH_CHILD) as verb:
        child = int(verb.stdout.readline())
        verb.kill()
        wait_gone(child)
    job = caller.ended("orphan")
    assert (job["run"]["state"], job["failures"], len(job["lanes"])) == ("cancelled", [], 1)


def test_run_passes_its_input_on(caller: Caller) -> None:
    words = ("run", "-i", "--", "sh", "-c", "cat; exit 5")
    assert caller.cli(*words, given=BYTES)[:2] == (5, BYTES)


def test_run_gives_a_shell_job_control(caller: Caller) -> None:
    words = ["run", "-t", "--env", "PS1=ready>", "--", "bash", "--norc"]
    with caller.terminal(*words) as screen:
        screen.read("ready>")
        screen.type("sh -c 'stty size; exec sleep 600'\r")
        screen.read("40 120")
        screen.type("\x1a")
        screen.read("Stopped")
        screen.type("kill -KILL %1; disown -a; exit 9\r")
        assert screen.end() == 9


def test_run_takes_a_services_variables_a_node_and_hard_limits(caller: Caller) -> None:
    closed = caller.server.nodes()["closed"]["id"]
    words = ("--name", "like", "--like", "web", "--node", "closed")
    told = caller.shown("run", *words, "--", "sh", "-c", "echo $COLOUR $ZLAYER_NODE_ID")
    assert told == f"green {closed}\n"
    limits = ("--memory", "64MiB", "--hard-limits")
    caller.shown("run", "--detach", "--name", "limited", "--node", "closed", *limits, "--", "true")
    spec = caller.server.get("/api/v1/jobs/limited")["spec"]
    assert (spec["resources"]["limit"], spec["place"]["node"]) == ("hard", closed)


def test_run_lists_leftover_files_with_and_without_a_terminal(caller: Caller) -> None:
    words = ("--", "touch", "model.pt")
    for options in ((), ("-it",)):
        with caller.terminal("run", *options, *words) as screen:
            assert screen.end() == 0
            assert "left model.pt (0B) on node" in screen.text
    code, _, err = caller.cli("run", *words)
    assert (code, "left model.pt (0B) on node" in err) == (0, True)


def test_a_command_is_stopped_after_its_timeout(caller: Caller) -> None:
    seconds, written = 0.25, b""
    while not written:
        with pytest.raises(ExecTimeout, match="web: sh did not end within") as late:
            caller.api.exec("web", ["sh", "-c", "echo $$; exec sleep 600"], timeout=seconds)
        seconds, written = 2 * seconds, late.value.stdout
    wait_gone(int(written))


def test_run_exits_as_on_sigpipe_when_its_output_is_closed(caller: Caller) -> None:
    with caller.started("run", "--name", "piped", "--", "yes") as verb:
        assert verb.stdout.readline() == b"y\n"
        verb.stdout.close()
        assert (verb.stderr.read(), verb.wait(PATIENCE)) == (b"", 128 + signal.SIGPIPE)
    assert caller.ended("piped")["run"]["state"] == "cancelled"


@pytest.mark.parametrize("words", [("exec", "web"), ("run",)])
def test_a_short_command_loads_no_models(caller: Caller, words: tuple[str, ...]) -> None:
    program = [ZLAYERD[0], "-X", "importtime", *ZLAYERD[1:]]
    code, _, err = caller.cli(*words, "--", "true", program=program)
    loaded = {"socket", "pydantic", "typer.main"} & set(err.split())
    assert (code, loaded) == (0, {"socket"})
