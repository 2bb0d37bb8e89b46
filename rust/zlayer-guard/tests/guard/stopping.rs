//! Every end of a replica goes through its stop policy.

use std::fs;

use rustix::process::Signal;
use serde_json::{Value, json};

use crate::harness::{
    Client, Guarded, file, is_alive, kill, pid_in, script, signal, stat, until, with,
};

/// A program that takes a moment to save its work at the stop signal, and notes each signal.
const SAVES: &str = "trap 'echo told >>notes; sleep 0.3 && echo saved >>notes; exit' USR1; \
                     echo $$ >pid; while :; do sleep 0.02; done";

/// Starts that program behind a start script, ends the replica in some way, and checks that the work was saved.
fn saves_when(end: impl Fn(&Guarded, &mut Client, &Value)) {
    for guarded in [Guarded::start(), Guarded::without_cgroup()] {
        let mut client = guarded.connect();
        let probe = json!({"kind": "exec", "argv": ["test", "!", "-e", "ill"]});
        let spec = json!({
            "argv": ["/bin/sh", "-c", "sh -c \"$0\"; exit", SAVES], "workdir": guarded.dir.path(),
            "stop": {"signal": libc::SIGUSR1, "timeout_ms": 3_600_000},
            "health": {"probe": probe, "every_ms": 50, "timeout_ms": 60_000, "failures": 1},
        });
        client.start(with(script("web.1", 1, ""), spec));
        let program = pid_in(&file(&guarded, "pid"));
        let state = client.until("web.1", |state| state["health"] == "healthy");
        end(&guarded, &mut client, &state);
        until("the program has ended", || !is_alive(program));
        let notes = fs::read_to_string(file(&guarded, "notes")).unwrap_or_default();
        assert_eq!(notes, "told\nsaved\n");
    }
}

fn pid_of(state: &Value) -> i32 {
    state["pid"].as_i64().expect("a pid") as i32
}

#[test]
fn a_stop_reaches_the_program_behind_a_start_script() {
    saves_when(|guarded, client, _| {
        let state = client.stop("web.1", 1);
        assert_eq!(state["exit"]["killed"], false);
        assert!(!is_alive(pid_in(&file(guarded, "pid"))), "ended means that nothing is left");
    });
}

#[test]
fn the_main_process_dying_signals_the_program_behind_a_start_script() {
    saves_when(|_, _, state| kill(pid_of(state)));
}

#[test]
fn a_failed_probe_signals_the_program_behind_a_start_script() {
    saves_when(|guarded, client, _| {
        fs::write(file(guarded, "ill"), "").expect("it can be written");
        let state = client.until("web.1", |state| state["phase"] == "ended");
        assert_eq!(state["exit"]["reason"], "probe");
    });
}

#[test]
fn the_watcher_dying_signals_the_program_behind_a_start_script() {
    saves_when(|guarded, _, _| kill(guarded.watcher));
}

#[test]
fn suspended_processes_are_continued() {
    saves_when(|guarded, client, state| {
        for pid in [pid_of(state), pid_in(&file(guarded, "pid"))] {
            signal(pid, Signal::STOP);
            until("it is suspended", || stat(pid).is_some_and(|(state, _)| state == 'T'));
        }
        client.stop("web.1", 1);
    });
}

#[test]
fn a_process_that_outlives_the_main_one_is_killed_at_the_timeout() {
    for guarded in [Guarded::start(), Guarded::without_cgroup()] {
        let mut client = guarded.connect();
        let text = "sh -c 'trap \"\" TERM; echo $$ >pid; exec sleep 1000'; exit";
        client.start(with(script("deaf.1", 1, text), json!({"workdir": guarded.dir.path()})));
        let deaf = pid_in(&file(&guarded, "pid"));
        assert_eq!(client.stop("deaf.1", 1)["exit"]["killed"], true);
        assert!(!is_alive(deaf));
    }
}
