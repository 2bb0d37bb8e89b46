//! Daemons come and go; replicas stay.

use serde_json::json;

use crate::harness::{Client, Guarded, is_alive, script, until, with};

#[test]
fn a_new_daemon_finds_all_replicas_as_they_are() {
    let guarded = Guarded::start();
    let mut first = guarded.connect();
    let started = first.start(script("web.1", 7, "exec sleep 1000"));
    first.start(script("job.1", 8, "exit 3"));
    first.until("job.1", |state| state["phase"] == "ended");
    drop(first);

    let mut second = guarded.connect();
    let state = second.state("web.1");
    assert_eq!((&state["pid"], &state["fence"]), (&started["pid"], &json!(7)));
    assert_eq!(second.state("job.1")["exit"]["code"], 3);
    let again = second.start(script("web.1", 7, "exec sleep 1000"));
    assert_eq!(again["pid"], started["pid"], "what is wanted and runs is adopted");
}

#[test]
fn restarts_continue_without_a_daemon_and_are_reported_later() {
    let guarded = Guarded::start();
    let mut first = guarded.connect();
    let restart = json!({"delay_ms": 1, "max_delay_ms": 1, "give_up_after": 3});
    first.start(with(script("crash.1", 1, "exit 9"), json!({"restart": restart})));
    drop(first);
    let mut second = guarded.connect();
    let state = second.until("crash.1", |state| state["phase"] == "ended");
    assert_eq!((&state["restarts"], &state["exit"]["code"]), (&json!(3), &json!(9)));
}

#[test]
fn a_watcher_gets_all_replicas_and_then_each_change() {
    let guarded = Guarded::start();
    let mut daemon = guarded.connect();
    daemon.start(script("web.1", 1, "echo up; exec sleep 1000"));
    daemon.until_output("web.1", "up\n"); // The end of its start is a change too.
    let mut watcher = guarded.connect();
    watcher.ask(json!({"do": "watch"}));
    let mut next = move || match watcher.events.pop_front() {
        Some(event) => event,
        None => watcher.frame().expect("the guard is there").0,
    };
    assert_eq!(next()["replica"]["replica"], "web.1");
    daemon.start(script("web.2", 1, "exec sleep 1000"));
    let event = next();
    assert_eq!(
        (&event["event"], &event["replica"]["replica"]),
        (&json!("replica"), &json!("web.2"))
    );
    daemon.stop("web.2", 1);
    while next()["replica"]["phase"] != "ended" {}
    daemon.ask(json!({"do": "forget", "replica": "web.2", "fence": 1}));
    assert_eq!(next(), json!({"event": "forgotten", "name": "web.2"}));
}

#[test]
fn a_daemon_that_does_not_read_neither_blocks_nor_bloats_the_guard() {
    let guarded = Guarded::start();
    let mut deaf = guarded.connect();
    deaf.ask(json!({"do": "watch"}));
    let mut daemon = guarded.connect();
    daemon.start(script("text.1", 1, "i=0; while [ $i -lt 3000 ]; do echo $i some text that fills a log; i=$((i+1)); done; exec sleep 1000"));
    daemon.until("text.1", |state| state["log_end"].as_u64() > Some(50_000));
    // A paused daemon: it asks for far more than any socket holds, and reads nothing.
    let before = resident_kib(guarded.pid);
    deaf.send_times(400, &json!({"do": "logs", "replica": "text.1", "max_bytes": 65536}));
    let restart = json!({"on": "always", "delay_ms": 1, "max_delay_ms": 1});
    daemon.start(with(script("busy.1", 1, "exit 1"), json!({"restart": restart})));
    daemon.until("busy.1", |state| state["restarts"].as_u64() > Some(50));
    let grown = resident_kib(guarded.pid).saturating_sub(before);
    assert!(grown < 4096, "the guard grew by {grown} KiB");
    // It wakes up, and gets all answers, and the state as it is now.
    let mut answers = 0;
    while answers < 400 {
        answers += usize::from(deaf.frame().expect("the guard is there").0.get("event").is_none());
    }
}

fn resident_kib(pid: i32) -> u64 {
    let status = std::fs::read_to_string(format!("/proc/{pid}/status")).expect("it runs");
    let line = status.lines().find_map(|line| line.strip_prefix("VmRSS:")).expect("it is there");
    line.trim().trim_end_matches(" kB").parse().expect("a number")
}

#[test]
fn connections_beyond_the_limit_are_closed_and_the_others_stay() {
    let guarded = Guarded::start();
    // The guard may accept a new connection before it notices that an earlier one was closed.
    let admitted = || {
        let mut client = None;
        until("there is room", || {
            client = Client::try_connect(guarded.dir.path());
            client.is_some()
        });
        client.expect("it was admitted")
    };
    let mut crowd: Vec<Client> = (0..320).map(|_| admitted()).collect();
    let mut one_more = Client::raw(guarded.dir.path());
    assert!(one_more.frame().is_none());
    crowd.pop();
    crowd.push(admitted());
    for client in &mut crowd {
        client.ask(json!({"do": "list"}));
    }
}

#[test]
fn a_guard_outlives_the_process_that_started_it() {
    // `start` has ended: what runs now belongs to the watching process.
    let guarded = Guarded::start();
    assert!(is_alive(guarded.pid) && is_alive(guarded.watcher));
    assert_ne!(crate::harness::parent(guarded.watcher), Some(std::process::id() as i32));
}

#[test]
fn an_idle_guard_exits() {
    // The guard is idle from its start, so the test has this long to connect.
    let guarded = Guarded::with(&["--idle-ms", "3000"]);
    let mut client = guarded.connect();
    client.start(script("idle.1", 1, "exec sleep 1000"));
    drop(client);
    // Longer than it would stay without the replica.
    std::thread::sleep(std::time::Duration::from_secs(4));
    assert!(is_alive(guarded.pid));
    let mut client = guarded.connect();
    client.stop("idle.1", 1);
    client.ask(json!({"do": "forget", "replica": "idle.1", "fence": 1}));
    drop(client);
    until("its end", || !is_alive(guarded.pid) && !is_alive(guarded.watcher));
}
