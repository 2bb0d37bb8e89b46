//! Programs that do not want to end, and programs that do too much.

use std::io::Write;
use std::process::Command;
use std::time::Duration;

use serde_json::json;

use crate::harness::{
    Guarded, file, free_port, is_alive, kill, numbered_lines, pid_in, running, script, until, with,
};

fn both(test: impl Fn(&Guarded)) {
    for guarded in [Guarded::start(), Guarded::without_cgroup()] {
        test(&guarded);
    }
}

#[test]
fn a_replica_that_ignores_the_stop_signal_is_killed_in_time() {
    both(|guarded| {
        let mut client = guarded.connect();
        client.start(script(
            "deaf.1",
            1,
            "trap '' TERM INT HUP; echo up; while :; do sleep 0.01; done",
        ));
        client.until_output("deaf.1", "up\n");
        let state = client.stop("deaf.1", 1);
        assert_eq!(state["exit"]["killed"], true);
        assert_eq!(state["exit"]["exit_signal"], 9);
    });
}

/// A grandchild in a session of its own, whose parent is gone: nothing but the tree leads to it.
const FORKS_AWAY: &str =
    "setsid sh -c 'sh -c \"trap : TERM HUP; echo \\$\\$ > FILE; exec sleep 1000\" & exit 0' & ";

#[test]
fn a_grandchild_that_left_its_session_ends_with_the_stop() {
    both(|guarded| {
        let mut client = guarded.connect();
        let away = file(guarded, "away");
        let text = FORKS_AWAY.replace("FILE", &away.display().to_string()) + "exec sleep 1000";
        client.start(script("fork.1", 1, &text));
        let pid = pid_in(&away);
        assert!(is_alive(pid));
        client.stop("fork.1", 1);
        assert!(!is_alive(pid), "ended means that nothing is left");
    });
}

#[test]
fn a_grandchild_ends_with_its_main_process_before_a_restart() {
    both(|guarded| {
        let mut client = guarded.connect();
        let away = file(guarded, "away");
        let text = FORKS_AWAY.replace("FILE", &away.display().to_string());
        let text = format!("{text} while [ ! -s {} ]; do sleep 0.01; done; exit 1", away.display());
        client.start(script("fork.1", 1, &text));
        let pid = pid_in(&away);
        client.until("fork.1", |state| state["phase"] == "ended");
        assert!(!is_alive(pid));
    });
}

#[test]
fn a_port_held_by_a_grandchild_is_free_at_the_end() {
    both(|guarded| {
        let mut client = guarded.connect();
        let port = free_port();
        let holder = format!(
            "import socket,os,time,sys\ns=socket.socket();s.bind(('127.0.0.1',{port}));s.listen()\n\
             if os.fork(): time.sleep(1000)\nos.setsid()\nif os.fork(): os._exit(0)\nprint('held',flush=True)\ntime.sleep(1000)"
        );
        let spec = with(
            script("port.1", 1, ""),
            json!({"argv": ["python3", "-c", holder], "ports": {"http": port}}),
        );
        client.start(spec.clone());
        client.until_output("port.1", "held\n");
        client.stop("port.1", 1);
        let state = client.start(with(spec, json!({"fence": 2})));
        assert_eq!(state["phase"], "running", "{state}");
    });
}

#[test]
fn a_stop_kills_processes_that_keep_forking() {
    both(|guarded| {
        let mut client = guarded.connect();
        let mark = format!("zlayer-crowd-{}", guarded.pid);
        // Each process starts its own heir in a session of its own and ends: there is always a younger one.
        let heir = "import os,sys,time\nfor _ in range(8):\n  if os.fork()==0:\n    while True:\n      os.setsid() if os.getsid(0)!=os.getpid() else None\n      if os.fork(): os._exit(0)\n      time.sleep(0.005)\ntime.sleep(1000)";
        client
            .start(with(script("crowd.1", 1, ""), json!({"argv": ["python3", "-c", heir, mark]})));
        until("it forks", || running(&mark).len() >= 8);
        client.stop("crowd.1", 1);
        assert_eq!(running(&mark), [] as [i32; 0]);
    });
}

#[test]
fn an_output_flood_blocks_no_other_replica_and_its_log_stays_small() {
    let guarded = Guarded::start();
    let mut client = guarded.connect();
    let logs = json!({"max_bytes": 200_000, "files": 3});
    for number in 0..3 {
        client.start(with(
            script(&format!("flood.{number}"), 1, "exec yes flood"),
            json!({"logs": logs}),
        ));
    }
    for number in 0..20 {
        let name = format!("quiet.{number}");
        client.start(script(&name, 1, "echo here; exit 5"));
        let state = client.until(&name, |state| state["phase"] == "ended");
        assert_eq!(state["exit"]["code"], 5);
        assert_eq!(client.log_text(&name), "here\n");
    }
    client.until("flood.0", |state| state["log_end"].as_u64() > Some(2_000_000));
    let size = |name: &str| -> u64 {
        let dir = guarded.dir.path().join("logs").join(name).join(format!("{:020}", 1));
        let entries = std::fs::read_dir(dir).expect("it is there");
        entries.filter_map(|entry| Some(entry.ok()?.metadata().ok()?.len())).sum()
    };
    let id = client.send(json!({"do": "logs", "replica": "flood.0", "cursor": 0}));
    let (head, data) = client.answer(id);
    let skipped = head.expect("it is there")["skipped"].as_u64();
    assert!(skipped > Some(0), "what was rotated away is told of");
    assert!(!data.is_empty());
    client.stop("flood.0", 1);
    // Not while it rotates: the newest file is made before the oldest one is removed.
    assert!(size("flood.0") <= 600_000);
}

/// Set to the mount point of a file system of 1 MiB, in which temporary folders are made.
const SMALL_DISK: &str = "ZLAYER_TEST_SMALL_DISK";

#[test]
fn a_replica_that_fills_the_disk_stops_no_other_replica() {
    let name = "hostile::a_replica_that_fills_the_disk_stops_no_other_replica";
    if std::env::var_os(SMALL_DISK).is_some() {
        return fill_the_disk();
    }
    let disk = tempfile::tempdir().expect("a directory");
    let mount = "mount -t tmpfs -o size=1m tmpfs \"$0\" && TMPDIR=$0 exec \"$@\"";
    let output = Command::new("unshare")
        .args(["--user", "--map-root-user", "--mount", "sh", "-c", mount])
        .arg(disk.path())
        .arg(std::env::current_exe().expect("it has a path"))
        .args(["--exact", name, "--nocapture"])
        .env(SMALL_DISK, disk.path())
        .output()
        .expect("util-linux is there");
    let told = String::from_utf8_lossy(&output.stderr);
    assert!(output.status.success(), "{told}\n{}", String::from_utf8_lossy(&output.stdout));
}

fn fill_the_disk() {
    let guarded = Guarded::without_cgroup();
    let mut client = guarded.connect();
    let zeros = file(&guarded, "zeros");
    let text = "cat /dev/zero >FILE; head -c 300000 /dev/zero; : >FILE.sent; \
                while [ -e FILE ]; do head -c 5000 /dev/zero; sleep 0.01; done; \
                while sleep 0.01; do echo kept; done";
    client.start(script("full.1", 1, &text.replace("FILE", &zeros.display().to_string())));
    let last = std::fs::File::create(file(&guarded, "last")).expect("there is room for a name");
    until("the disk is full", || (&last).write_all(&[0; 4096]).is_err());
    client.start(script("quiet.1", 2, "exec sleep 1000"));
    assert_eq!(client.state("quiet.1")["phase"], "running");
    // More than a pipe holds, so the guard has read most of it.
    until("it has written to the full disk", || file(&guarded, "zeros.sent").exists());
    let end = || guarded.connect().state("full.1")["log_end"].clone();
    until("nothing of what it writes fits into its log", || {
        let before = end();
        std::thread::sleep(Duration::from_millis(100));
        end() == before
    });
    let stuck = end();
    std::fs::remove_file(&zeros).expect("it is there");
    // Until then, a read at the log's end is refused with `output_dropped`.
    until("its log grows again", || end() != stuck);
    let is_kept = || guarded.connect().log_text("full.1").ends_with("kept\n");
    until("its output is kept again", is_kept);
    let own = client.log("full.1").1;
    assert!(own.contains("bytes of output were dropped: No space left"), "{own}");
    client.stop("full.1", 1);
    client.stop("quiet.1", 2);
}

#[test]
fn every_line_before_a_kill_is_in_the_log() {
    let guarded = Guarded::start();
    let mut client = guarded.connect();
    client.start(script(
        "lines.1",
        1,
        "i=0; while [ $i -lt 10000 ]; do echo line $i; i=$((i+1)); done; kill -9 $$",
    ));
    let state = client.until("lines.1", |state| state["phase"] == "ended");
    assert_eq!(state["exit"]["signal"], 9);
    let expected = numbered_lines(10_000);
    assert_eq!(client.log_text("lines.1"), expected);
}

#[test]
fn binary_output_and_a_closed_stdout_are_handled() {
    let guarded = Guarded::start();
    let mut client = guarded.connect();
    client.start(script(
        "binary.1",
        1,
        "printf '\\000\\377\\n\\200'; exec >&-; echo still >&2; exit 4",
    ));
    let state = client.until("binary.1", |state| state["phase"] == "ended");
    assert_eq!(state["exit"]["code"], 4);
    assert_eq!(client.log("binary.1").0, b"\x00\xff\n\x80still\n");
}

#[test]
fn orphaned_children_are_reaped() {
    both(|guarded| {
        let mut client = guarded.connect();
        // The main process starts children that start others and end: the orphans come to the guard.
        client.start(script(
            "parent.1",
            1,
            "for i in 1 2 3 4 5 6 7 8 9 10; do (sleep 0.01 &) ; done; echo done; exec sleep 1000",
        ));
        client.until_output("parent.1", "done\n");
        let guard = guarded.pid;
        until("no zombie is left below the guard", || {
            let below = |pid: &i32| {
                crate::harness::stat(*pid)
                    .is_some_and(|(state, parent)| state == 'Z' && parent == guard)
            };
            let all = std::fs::read_dir("/proc").expect("it is there");
            !all.filter_map(|entry| entry.ok()?.file_name().to_str()?.parse().ok())
                .any(|pid: i32| below(&pid))
        });
        client.stop("parent.1", 1);
    });
}

#[test]
fn killing_the_main_process_is_noticed_and_ends_its_tree() {
    both(|guarded| {
        let mut client = guarded.connect();
        let away = file(guarded, "away");
        let text = FORKS_AWAY.replace("FILE", &away.display().to_string()) + "exec sleep 1000";
        let state = client.start(script("shot.1", 1, &text));
        let pid = pid_in(&away);
        kill(state["pid"].as_i64().expect("a pid") as i32);
        let state = client.until("shot.1", |state| state["phase"] == "ended");
        assert_eq!(
            (&state["exit"]["reason"], &state["exit"]["signal"]),
            (&json!("signal"), &json!(9))
        );
        assert!(!is_alive(pid));
    });
}
