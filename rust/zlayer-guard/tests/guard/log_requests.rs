//! Logs over the socket.

use serde_json::json;

use crate::harness::{Guarded, PROGRAM, script, until, with};

#[test]
fn both_streams_come_in_order_with_their_times() {
    let guarded = Guarded::start();
    let mut client = guarded.connect();
    // Two pipes have no order between them: a line is written once the one before is in the log, a millisecond or more later.
    let text = "step() { while [ ! -e $1 ]; do sleep 0.01; done; sleep 0.01; }; \
                echo out; step first; echo err >&2; step second; echo out";
    client.start(with(script("two.1", 1, text), json!({"workdir": guarded.dir.path()})));
    for (logged, step) in [("out\n", "first"), ("out\nerr\n", "second")] {
        until(step, || client.log_text("two.1") == logged);
        std::fs::write(guarded.dir.path().join(step), "").expect("it can be written");
    }
    client.until("two.1", |state| state["phase"] == "ended");
    let id = client.send(json!({"do": "logs", "replica": "two.1"}));
    let (head, data) = client.answer(id);
    let head = head.expect("it is there");
    let records: Vec<(u64, String)> = head["records"]
        .as_array()
        .expect("a list")
        .iter()
        .map(|record| {
            (record[0].as_u64().expect("a time"), record[1].as_str().expect("a stream").to_owned())
        })
        .collect();
    let streams: Vec<&str> = records.iter().map(|(_, stream)| stream.as_str()).collect();
    assert_eq!(streams, ["guard", "stdout", "stderr", "stdout", "guard"]);
    assert!(records.is_sorted_by_key(|(time, _)| *time));
    assert!(String::from_utf8(data).expect("text").contains("out\nerr\nout\n"));
    let since = records[2].0;
    let id = client.send(json!({"do": "logs", "replica": "two.1", "since_unix_ms": since}));
    let (_, data) = client.answer(id);
    assert!(data.starts_with(b"err\nout\n"));
}

#[test]
fn a_log_follower_gets_new_output_and_the_end_of_the_log() {
    let guarded = Guarded::start();
    let mut client = guarded.connect();
    let go = guarded.dir.path().join("go");
    // It stays until its line was read: the guard's own line about the end could be in the same answer.
    let text =
        "while [ ! -e GO ]; do sleep 0.01; done; echo now; while [ -e GO ]; do sleep 0.01; done";
    client.start(script("slow.1", 1, &text.replace("GO", &go.display().to_string())));
    let mut cursor = client.until("slow.1", |state| state["phase"] == "running")["log_end"].clone();
    let id = client
        .send(json!({"do": "logs", "replica": "slow.1", "cursor": cursor, "wait_ms": 60_000}));
    let mut other = guarded.connect();
    other.ask(json!({"do": "list"}));
    std::fs::write(&go, "").expect("it can be written");
    let (head, data) = client.answer(id);
    assert_eq!(data, b"now\n");
    std::fs::remove_file(&go).expect("it is there");
    cursor = head.expect("it is there")["next"].clone();
    loop {
        let id = client
            .send(json!({"do": "logs", "replica": "slow.1", "cursor": cursor, "wait_ms": 60_000}));
        let head = client.answer(id).0.expect("it is there");
        cursor = head["next"].clone();
        if head["ended"] == true {
            break;
        }
    }
}

#[test]
fn a_log_request_times_out_without_new_output() {
    let guarded = Guarded::start();
    let mut client = guarded.connect();
    let end = client.start(script("quiet.1", 1, "exec sleep 1000"))["log_end"].clone();
    let id = client.send(json!({"do": "logs", "replica": "quiet.1", "cursor": end, "wait_ms": 50}));
    let head = client.answer(id).0.expect("it is there");
    assert_eq!(
        (&head["records"], &head["next"], &head["ended"]),
        (&json!([]), &end, &json!(false))
    );
}

#[test]
fn logs_of_an_ended_replica_are_kept_for_their_retention_time() {
    let guarded = Guarded::start();
    let mut client = guarded.connect();
    let keep = |ms: u64| json!({"logs": {"keep_stopped_ms": ms}});
    client.start(with(script("kept.1", 1, "echo one"), keep(3_600_000)));
    client.start(with(script("short.1", 1, "echo two"), keep(50)));
    for name in ["kept.1", "short.1"] {
        client.until(name, |state| state["phase"] == "ended");
        client.ask(json!({"do": "forget", "replica": name, "fence": 1}));
    }
    until("the short one is gone", || !guarded.dir.path().join("logs/short.1").exists());
    assert_eq!(client.refused(json!({"do": "logs", "replica": "short.1"})), "not_found");
    assert_eq!(client.log_text("kept.1"), "one\n");
    // An older assignment's log is there beside the newer one's.
    client.start(with(script("kept.1", 2, "echo three"), keep(3_600_000)));
    client.until("kept.1", |state| state["phase"] == "ended");
    assert_eq!(client.log_text("kept.1"), "three\n");
    let id = client.send(json!({"do": "logs", "replica": "kept.1", "fence": 1}));
    let data = client.answer(id).1;
    assert!(String::from_utf8(data).expect("text").contains("one\n"));
}

#[test]
fn output_dropped_at_the_end_of_a_log_is_reported() {
    let guarded = Guarded::start();
    let mut client = guarded.connect();
    // A file where the folder of logs should be: not even root can write there.
    std::fs::write(guarded.dir.path().join("logs"), "").expect("it can be written");
    client.start(script("web.1", 1, "echo lost"));
    client.until("web.1", |state| state["phase"] == "ended");
    client.ask(json!({"do": "forget", "replica": "web.1", "fence": 1}));
    let request = json!({"do": "logs", "replica": "web.1", "fence": 1});
    assert_eq!(client.refused(request), "output_dropped");
}

#[test]
fn logs_outlive_the_guard() {
    let mut guarded = Guarded::start();
    let mut client = guarded.connect();
    client.start(script("web.1", 1, "echo before; exec sleep 1000"));
    client.until_output("web.1", "before\n");
    crate::harness::kill(guarded.pid);
    until("the watching process ends", || !crate::harness::is_alive(guarded.watcher));
    guarded.start_again(&[]);
    assert_eq!(guarded.connect().log_text("web.1"), "before\n");
}

#[test]
fn all_logs_together_stay_under_the_cap() {
    let guarded = Guarded::with(&["--logs-cap", "1000000"]);
    let mut client = guarded.connect();
    let logs = json!({"logs": {"max_bytes": 200_000, "files": 100}});
    for name in ["a.1", "b.1"] {
        client.start(with(script(name, 1, "head -c 3000000 /dev/zero"), logs.clone()));
        client.until(name, |state| state["phase"] == "ended");
    }
    until("they fit", || {
        let size = |name: &str| -> u64 {
            let dir = guarded.dir.path().join(format!("logs/{name}/{:020}", 1));
            let Ok(entries) = std::fs::read_dir(dir) else { return 0 };
            entries.filter_map(|entry| Some(entry.ok()?.metadata().ok()?.len())).sum()
        };
        size("a.1") + size("b.1") <= 1_000_000
    });
}

#[test]
fn the_cat_subcommand_prints_a_log_file() {
    let guarded = Guarded::start();
    let mut client = guarded.connect();
    client.start(script("web.1", 1, "echo to read"));
    client.until("web.1", |state| state["phase"] == "ended");
    let file = guarded.dir.path().join(format!("logs/web.1/{0:020}/{1:020}.log", 1, 0));
    let output =
        std::process::Command::new(PROGRAM).arg("cat").arg(file).output().expect("it starts");
    assert!(String::from_utf8(output.stdout).expect("text").contains("to read\n"));
}
