//! The guard goes on as another program, and nobody is hurt.

use std::fs;
use std::os::unix::fs::PermissionsExt;
use std::process::Command;

use serde_json::json;

use crate::harness::{
    Guarded, PROGRAM, boot_ms, file, is_alive, kill, numbered_lines, pid_in, script, until, with,
};

#[test]
fn an_upgrade_keeps_replicas_connections_and_the_lease() {
    for guarded in [Guarded::start(), Guarded::without_cgroup()] {
        let mut client = guarded.connect();
        let mut watcher = guarded.connect();
        watcher.ask(json!({"do": "watch"}));
        let far = boot_ms() + 3_600_000;
        client.ask(json!({"do": "lease", "until_boot_ms": far}));
        let go = file(&guarded, "go");
        let text = format!(
            "echo before; while [ ! -e {} ]; do sleep 0.01; done; echo after; exit 6",
            go.display()
        );
        let started = client.start(with(script("web.1", 4, &text), json!({"fence_after_ms": 0})));
        client.start(script("done.1", 4, "exit 2"));
        client.until("done.1", |state| state["phase"] == "ended");
        let copy = file(&guarded, "newer");
        // By another process: a child that another test forks here would inherit the open file, and it could not be run.
        assert!(Command::new("cp").arg(PROGRAM).arg(&copy).status().expect("cp runs").success());
        client.ask(json!({"do": "upgrade", "path": copy}));
        assert_eq!(fs::read_link(format!("/proc/{}/exe", guarded.pid)).expect("it runs"), copy);

        let state = client.state("web.1");
        assert_eq!((&state["pid"], &state["phase"]), (&started["pid"], &json!("running")));
        assert_eq!(client.state("done.1")["exit"]["code"], 2);
        let hello = guarded.connect().hello;
        assert_eq!((&hello["upgrades"], &hello["lease_until_boot_ms"]), (&json!(1), &json!(far)));
        assert_eq!(hello["instance"], client.hello["instance"]);
        fs::write(go, "").expect("it can be written");
        let state = client.until("web.1", |state| state["phase"] == "ended");
        assert_eq!(state["exit"]["code"], 6, "the end of a child is seen by the new program");
        assert_eq!(client.log_text("web.1"), "before\nafter\n");
        loop {
            let event = watcher
                .events
                .pop_front()
                .unwrap_or_else(|| watcher.frame().expect("it is there").0);
            if event["replica"]["replica"] == "web.1" && event["replica"]["phase"] == "ended" {
                break;
            }
        }
    }
}

#[test]
fn an_upgraded_guard_leaves_no_processes_when_it_dies() {
    for guarded in [Guarded::start(), Guarded::without_cgroup()] {
        let mut client = guarded.connect();
        let away = file(&guarded, "away");
        let text = format!(
            "setsid sh -c 'echo $$ > {}; exec sleep 1000' & exec sleep 1000",
            away.display()
        );
        let main = client.start(script("web.1", 1, &text))["pid"].as_i64().expect("a pid") as i32;
        let grandchild = pid_in(&away);
        client.ask(json!({"do": "upgrade", "path": PROGRAM}));
        assert!(is_alive(main) && is_alive(grandchild));
        kill(guarded.pid);
        until("all are gone", || !is_alive(main) && !is_alive(grandchild));
    }
}

#[test]
fn upgrades_under_load_lose_nothing() {
    let guarded = Guarded::start();
    let mut client = guarded.connect();
    let mut names = Vec::new();
    for number in 0..20 {
        let name = format!("lines.{number}");
        let text = "i=0; while [ $i -lt 20000 ]; do echo line $i; i=$((i+1)); done; exit 5";
        client.start(script(&name, 1, text));
        names.push(name);
    }
    let restart = json!({"on": "always", "delay_ms": 1, "max_delay_ms": 3});
    client.start(with(script("crash.1", 1, "exit 1"), json!({"restart": restart})));
    let port = std::net::TcpListener::bind("127.0.0.1:0").expect("a port");
    let health = json!({
        "probe": {"kind": "tcp", "port": port.local_addr().expect("an address").port()}, "every_ms": 10,
        "timeout_ms": 60_000,
    });
    // Connections that nobody accepts fill the listener's queue, and the next probes would get no answer.
    std::thread::spawn(move || port.incoming().for_each(drop));
    client.start(with(script("web.1", 1, "exec sleep 1000"), json!({"health": health})));
    for _ in 0..10 {
        client.ask(json!({"do": "upgrade", "path": PROGRAM}));
    }
    assert_eq!(guarded.connect().hello["upgrades"], 10);
    let expected = numbered_lines(20_000);
    for name in &names {
        let state = client.until(name, |state| state["phase"] == "ended");
        assert_eq!(state["exit"]["code"], 5, "{name}: {state}");
        let text = client.log_text(name);
        assert!(text == expected, "{name}: {} of {} bytes", text.len(), expected.len());
    }
    let restarts = client.state("crash.1")["restarts"].as_u64();
    client.until("crash.1", |state| state["restarts"].as_u64() > restarts);
    let state = client.until("web.1", |state| state["health"] == "healthy");
    assert_eq!(state["restarts"], 0);
}

#[test]
fn a_failed_upgrade_changes_nothing() {
    let guarded = Guarded::start();
    let mut client = guarded.connect();
    let started = client.start(script("web.1", 1, "exec sleep 1000"));
    let other = file(&guarded, "other");
    fs::write(&other, "#!/bin/sh\nexit 1\n").expect("it can be written");
    fs::set_permissions(&other, fs::Permissions::from_mode(0o755)).expect("it can be set");
    for path in [json!(other), json!("/no/such/program"), json!("/etc/passwd")] {
        assert_eq!(client.refused(json!({"do": "upgrade", "path": path})), "upgrade_failed");
    }
    assert_eq!(client.refused(json!({"do": "upgrade", "path": "relative"})), "bad_request");
    // It says yes and is gone when it is needed: that too is answered, by the guard as it was.
    fs::write(&other, "#!/bin/sh\nrm -- \"$0\"\nexit 0\n").expect("it can be written");
    assert_eq!(client.refused(json!({"do": "upgrade", "path": other})), "upgrade_failed");
    assert_eq!(client.state("web.1")["pid"], started["pid"]);
    assert_eq!(guarded.connect().hello["upgrades"], 0);
    let restarted = client.stop("web.1", 1);
    assert_eq!(restarted["phase"], "ended");
}
