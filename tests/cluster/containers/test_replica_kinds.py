"""Keys and verbs mean the same for plain replicas, images and sandboxes, with and without root."""

import os
import shutil
import signal
import termios
from collections.abc import Iterator
from pathlib import Path
from typing import Any

import pytest

from tests.cluster.containers.rig import AS_USER, MARKS, Rig, processes
from tests.cluster.inside.caller import tree, write_tree
from tests.folders import files_below
from tests.harness import eventually
from tests.patience import PATIENCE
from zlayer_native.errors import Refused
from zlayer_native.replicas.guard_program import VARIABLE, find_guard

pytestmark = MARKS

KINDS = ("plain-root", "image-root", "sandbox-root", "image-user")
KINDS += (pytest.param("sandbox-user", marks=pytest.mark.slow),)
LOOP = "while :; do sleep 0.05; done"
Keys = dict[str, Any]


@pytest.fixture(scope="module", params=KINDS)
def kind(request: pytest.FixtureRequest) -> str:
    return request.param


@pytest.fixture(scope="module")
def keys(rig: Rig, kind: str) -> Keys:
    what, _, worker = kind.partition("-")
    of_kind = {"image": {"image": rig.pinned(rig.image)}, "sandbox": {"sandbox": True}}
    return of_kind.get(what, {}) | rig.on(worker)


@pytest.fixture(scope="module")
def web(rig: Rig, kind: str, keys: Keys) -> Iterator[str]:
    rig.api.secrets.put("word", "swordfish")
    rig.service(
        kind,
        'echo out; echo err >/dev/stderr; echo . >>"$VOLUME_DATA/runs"; echo $$ >pid; ' + LOOP,
        env_from_secret={"WORD": "word"},
        files={"key": {"secret": "word"}},
        volumes={"data": {}},
        umask="027",
        health={"exec": ["test", "-s", "pid"], "every": "500ms", "timeout": "60s"},
        restart={"delay": "10ms"},
        **keys,
    )
    yield kind
    rig.end(kind)


def test_a_replica_gets_its_secrets_and_variables_and_its_output_is_logged(
    rig: Rig, web: str
) -> None:
    said = rig.sh(web, 'echo $WORD $(cat "$REPLICA_FILES/key") $ZLAYER_SLOT $(umask)')
    assert said == "swordfish swordfish 0 0027\n"
    lines = {(one.stream, one.text) for one in rig.api.services.logs(web)}
    assert {("stdout", "out"), ("stderr", "err")} <= lines
    for file, content in files_below(rig.folder(web.partition("-")[2])):
        assert b"swordfish" not in content, file


def test_exec_passes_input_output_and_exit_codes(rig: Rig, web: str) -> None:
    given = os.urandom(1 << 20)
    done = rig.api.exec(web, ["sh", "-c", "cat; sleep 600 & exit 42"], input=given)
    assert (done.exit_code, done.stdout) == (42, given)
    assert rig.api.exec(web, ["sh", "-c", "kill -USR1 $$"]).exit_code == 128 + signal.SIGUSR1
    missing = rig.api.exec(web, ["no-such-program"])
    assert missing.exit_code == 127
    assert b"no-such-program" in missing.stderr
    masks = rig.api.exec(web, ["grep", "-E", "Sig(Blk|Ign)", "/proc/self/status"]).stdout
    assert [int(one, 16) & 0x7FFFFFFF for one in masks.split()[1::2]] == [0, 0]


def test_exec_on_a_terminal_passes_keys_and_window_sizes(rig: Rig, web: str) -> None:
    script = "trap 'stty size' WINCH; trap 'echo bye; exit 7' INT; stty size; read a </dev/tty"
    if not web.startswith("plain"):
        # `crun exec` starts the program first, and then sets the size, which sends SIGWINCH.
        script = f'until [ "$(stty size 2>&1)" = "40 120" ]; do :; done; {script}'
    with rig.terminal("exec", "-t", web, "--", "sh", "-c", f"{script}; echo =$a; {LOOP}") as screen:
        screen.read("40 120")
        screen.type("hellp\x7fo\r")
        screen.read("=hello")
        termios.tcsetwinsize(screen.master, (50, 132))
        screen.read("50 132")
        screen.type("\x03")
        screen.read("bye")
        assert screen.end() == 7


def test_cp_copies_in_both_directions(rig: Rig, web: str, tmp_path: Path) -> None:
    files = {"a": "1", "größe/b c": "2", "link": "-> a"}
    rig.sh(web, "mkdir there; echo old >there/a; printf 3 >there/kept")
    rig.api.cp(str(write_tree(tmp_path / "there", files)), f"{web}:")
    rig.sh(web, "test -O there/a")
    rig.api.cp(f"{web}:there", str(tmp_path / "back"))
    assert tree(tmp_path / "back") == files | {"kept": "3"}
    rig.sh(web, "ln -s /etc there/out; mkfifo there/pipe")
    with pytest.raises(Refused, match=r"^left out there/out: [^\n]*$"):
        rig.api.cp(f"{web}:there", str(tmp_path / "part"), exclude=["größe", "k*"])
    assert tree(tmp_path / "part") == {"a": "1", "link": "-> a"}
    with pytest.raises(Refused, match="nothing: no such file or folder"):
        rig.api.cp(f"{web}:nothing", str(tmp_path))


def test_a_replica_survives_a_worker_restart_and_a_guard_upgrade_and_keeps_its_volume(
    rig: Rig, web: str, tmp_path: Path
) -> None:
    worker, newer = web.partition("-")[2], shutil.copy(find_guard(), tmp_path)
    rig.start(worker, prefix=["env", f"{VARIABLE}={newer}", *AS_USER * (worker == "user")])
    log = rig.cluster.started_workers[worker].log
    eventually(lambda: newer in log.read_text(), within=PATIENCE, what="the upgrade")
    (runs,) = rig.folder(worker).glob(f"work/volumes/{web}.0/data/runs")
    assert rig.sh(web, 'cat "$VOLUME_DATA/runs"') == ".\n"
    rig.api.exec(web, ["sh", "-c", "kill $(cat pid)"])
    eventually(lambda: runs.read_text() == ".\n.\n", within=PATIENCE, what="a restart")


def test_the_stop_policy_reaches_each_process_in_turn(rig: Rig, kind: str, keys: Keys) -> None:
    child = f"trap 'echo child >>said; exit' USR1; touch up; {LOOP}"
    script = (
        f"cd $REPLICA_DIR; trap 'echo main >>said; exit' USR1; setsid sh -c \"{child}\" & {LOOP}"
    )
    name = f"stop-{kind}"
    rig.service(name, script, stop={"signal": "SIGUSR1", "timeout": "10m"}, **keys)
    folder = rig.folder(kind.partition("-")[2]) / "work" / f"{name}.0"
    eventually((folder / "up").exists, within=PATIENCE, what="the child")
    rig.end(name)
    assert (folder / "said").read_text() == "main\nchild\n"


def test_hanging_probes_and_processes_that_ignore_sigterm_are_killed(
    rig: Rig, kind: str, keys: Keys
) -> None:
    mark, name = os.urandom(8).hex(), f"hangs-{kind}"
    health = {
        "exec": ["env", f"PROBE={mark}", "sleep", "600"],
        "timeout": "500ms",
        "every": "500ms",
    }
    more = {"health": health, "env": {"MARK": mark}, "stop": {"timeout": "100ms"}}
    rig.declare("services", name, "trap '' TERM; sleep 600", **more, **keys)
    probe, *_ = eventually(lambda: processes(f"PROBE={mark}"), within=PATIENCE, what="a probe")
    probe.wait(PATIENCE)
    assert rig.wait_for(name, "no answer")["replicas"][0]["restarts"] == 0
    rig.end(name)
    assert not processes(mark)


def test_tasks_have_outputs_and_an_empty_tmpdir(
    rig: Rig, kind: str, keys: Keys, tmp_path: Path
) -> None:
    script = 'ls -A "$TMPDIR" >>out; touch "$TMPDIR/x" && echo $TASK_INDEX >>out'
    rig.job(f"array-{kind}", script, count=2, parallel=1, outputs=["out"], **keys)
    rig.shown("job", "get", f"array-{kind}", "--to", tmp_path)
    assert tree(tmp_path) == {"0/out": "0\n", "1/out": "1\n"}
    said = rig.output(f"next-{kind}", 'cat "$TASK_NEEDS"/*/1/out', needs=[f"array-{kind}"], **keys)
    assert said == "1"


def test_a_task_resumes_from_its_checkpoint(rig: Rig, kind: str, keys: Keys) -> None:
    script = "mkdir -p run/ckpt && touch new run/new && echo x >>run/ckpt/log && cat run/ckpt/log"
    script += ' && [ "$(wc -l <run/ckpt/log)" = 2 ]'
    more = {"checkpoint": ["run/ckpt/"], "retries": 1, "backoff": {"delay": "1ms"}}
    assert rig.job(f"resumed-{kind}", script, **more, **keys)["run"]["state"] == "succeeded"


def test_files_left_by_a_task_are_listed_and_can_be_copied(
    rig: Rig, kind: str, keys: Keys, tmp_path: Path
) -> None:
    script = "mkdir out; echo trained >out/model; ln -s /etc/passwd out/link"
    assert rig.job(f"left-{kind}", script, **keys)["run"]["left"]["names"] == ["out/model"]
    with pytest.raises(Refused, match="left out out/link"):
        rig.api.cp(f"left-{kind}.0:out", tmp_path)
    assert tree(tmp_path) == {"out/model": "trained\n"}


def test_death_by_signal_and_a_missing_program_are_reported_as_such(
    rig: Rig, kind: str, keys: Keys
) -> None:
    assert "'signal': 10" in str(rig.job(f"signal-{kind}", "kill -USR1 $$", **keys))
    assert "'not_started': 'nope: " in str(rig.job(f"nope-{kind}", "", exec=["nope"], **keys))


def test_an_artifact_is_built_in_the_same_kind_of_environment_that_runs_it(
    rig: Rig, kind: str, keys: Keys, tmp_path: Path
) -> None:
    look = f"id -u; test -e {rig.server.admin_token} && echo host; test -L /bin/ls && echo image; :"
    job = {"name": f"built-{kind}", "kind": "job", "exec": ["sh", "-c", "sh look | cmp - built"]}
    job |= {"artifact": str(write_tree(tmp_path, {"look": look})), **keys}
    rig.api.jobs.apply(job | {"build": ["sh", "-c", "sh look >built"]})
    assert rig.ended(job["name"])["run"]["state"] == "succeeded"
