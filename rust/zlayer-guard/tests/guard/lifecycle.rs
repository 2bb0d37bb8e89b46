//! Start, restart and stop.

use std::fs;
use std::net::TcpListener;

use serde_json::json;

use crate::harness::{Guarded, file, free_port, pid_in, script, with};

#[test]
fn a_replica_gets_its_arguments_environment_and_working_directory() {
    let guarded = Guarded::start();
    let mut client = guarded.connect();
    let out = file(&guarded, "out");
    let free = free_port();
    let text = format!(
        "umask > {0}; pwd >> {0}; env | sort >> {0}; ulimit -n >> {0}; echo; echo \"$0 $1\"",
        out.display()
    );
    let spec = with(
        script("web.1", 3, &text),
        json!({
            "argv": ["/bin/sh", "-c", text, "a b", "$HOME;"],
            "env": {"GREETING": "hello\nyou", "PATH": "/bin:/usr/bin"}, "ports": {"http-alt": free},
            "umask": 0o027, "workdir": "/usr",
        }),
    );
    client.start(spec);
    let state = client.until("web.1", |state| state["phase"] == "ended");
    assert_eq!(state["exit"]["reason"], "code");
    assert_eq!(state["exit"]["code"], 0);
    let text = fs::read_to_string(&out).expect("it wrote");
    let lines: Vec<&str> = text.lines().collect();
    assert_eq!(lines[..2], ["0027", "/usr"]);
    for line in [
        "GREETING=hello",
        &format!("PORT_HTTP_ALT={free}"),
        "ZLAYER_REPLICA=web.1",
        "ZLAYER_FENCE=3",
    ] {
        assert!(lines.contains(&line), "{line} is missing in {text}");
    }
    assert!(!text.contains("CARGO"), "the guard's own environment leaks: {text}");
    assert_eq!(client.log_text("web.1"), "\na b $HOME;\n", "no shell touched the arguments");
}

#[test]
fn a_replica_runs_as_its_user() {
    if !rustix::process::geteuid().is_root() {
        return; // Only root can become somebody else.
    }
    let guarded = Guarded::start();
    let mut client = guarded.connect();
    let user = json!({"uid": 65534, "gid": 65533, "groups": [1234]});
    client.start(with(
        script("user.1", 1, "id -u; id -g; id -G >/dev/stdout"),
        json!({"user": user}),
    ));
    client.until("user.1", |state| state["phase"] == "ended");
    assert_eq!(client.log_text("user.1"), "65534\n65533\n65533 1234\n");
}

#[test]
fn a_program_starts_with_default_signal_handling() {
    let guarded = Guarded::start();
    let mut client = guarded.connect();
    // A shell clears the mask by itself.
    let read = json!({"argv": ["/bin/grep", "-E", "SigBlk|SigIgn", "/proc/self/status"]});
    client.start(with(script("mask.1", 1, ""), read));
    client.until("mask.1", |state| state["phase"] == "ended");
    let text = client.log_text("mask.1");
    let (blocked, ignored) = text.split_once('\n').expect("two lines");
    assert_eq!(blocked, "SigBlk:\t0000000000000000");
    // The C library has two of its own.
    let ignored = ignored.trim().rsplit('\t').next().expect("a mask");
    let ignored = u64::from_str_radix(ignored, 16).expect("a hexadecimal number");
    assert_eq!(ignored & 0x7fff_ffff, 0, "{text}");
}

#[test]
fn a_stop_lets_the_replica_exit_gracefully() {
    let guarded = Guarded::start();
    let mut client = guarded.connect();
    let spec =
        script("web.1", 1, "trap 'echo bye; exit 7' TERM; echo up; while :; do sleep 0.01; done");
    client.start(with(spec, json!({"stop": {"timeout_ms": 60000}})));
    client.until_output("web.1", "up\n");
    let state = client.stop("web.1", 1);
    assert_eq!(state["exit"]["reason"], "stopped");
    assert_eq!(state["exit"]["killed"], false);
    assert_eq!(state["exit"]["exit_code"], 7);
    assert_eq!(client.log_text("web.1"), "up\nbye\n");
}

#[test]
fn a_failure_is_restarted_after_a_growing_delay() {
    let guarded = Guarded::start();
    let mut client = guarded.connect();
    let restart = json!({"on": "failure", "delay_ms": 5, "factor": 2.0, "max_delay_ms": 20, "give_up_after": 4});
    client.start(with(script("crash.1", 1, "echo run; exit 3"), json!({"restart": restart})));
    let state = client.until("crash.1", |state| state["phase"] == "ended");
    assert_eq!((&state["restarts"], &state["exit"]["code"]), (&json!(4), &json!(3)));
    let (output, own) = client.log("crash.1");
    assert_eq!(output, b"run\n".repeat(5));
    assert_eq!(own.matches("started as process").count(), 5);
    assert!(state["log_run"].as_u64() > Some(0), "the last run's log begins after those before");
}

#[test]
fn the_policy_on_failure_does_not_restart_a_clean_exit() {
    let guarded = Guarded::start();
    let mut client = guarded.connect();
    client.start(with(script("job.1", 1, "exit 0"), json!({"restart": {"on": "failure"}})));
    let state = client.until("job.1", |state| state["phase"] == "ended");
    assert_eq!(state["restarts"], 0);
}

#[test]
fn a_working_directory_that_can_not_be_used_is_named() {
    let guarded = Guarded::start();
    let mut client = guarded.connect();
    for (index, (workdir, why)) in
        [("/no/such/place", "No such file"), ("/bin/sh", "Not a directory")].iter().enumerate()
    {
        let spec = with(script(&format!("no.{index}"), 1, "true"), json!({"workdir": workdir}));
        client.start(spec);
        let state = client.until(&format!("no.{index}"), |state| state["phase"] == "ended");
        assert_eq!(state["exit"]["reason"], "spawn");
        let detail = state["exit"]["detail"].as_str().expect("a text");
        assert!(detail.starts_with(&format!("working directory {workdir}: {why}")), "{detail}");
    }
}

#[test]
fn a_missing_program_is_named_in_the_error() {
    let guarded = Guarded::start();
    let mut client = guarded.connect();
    let spec = with(script("no.1", 1, ""), json!({"argv": ["/no/such/program"]}));
    client.start(spec);
    let state = client.until("no.1", |state| state["phase"] == "ended");
    assert_eq!(state["exit"]["reason"], "spawn");
    assert!(
        state["exit"]["detail"]
            .as_str()
            .expect("a text")
            .contains("/no/such/program: No such file")
    );
}

#[test]
fn a_taken_port_is_named_and_nothing_is_started() {
    let guarded = Guarded::start();
    let mut client = guarded.connect();
    let listener = TcpListener::bind("127.0.0.1:0").expect("a port");
    let port = listener.local_addr().expect("an address").port();
    let out = file(&guarded, "out");
    let spec = script("web.1", 1, &format!("echo x > {}", out.display()));
    let state =
        client.start(with(spec, json!({"ports": {"http": port}, "restart": {"on": "always"}})));
    assert_eq!(state["phase"], "ended");
    assert_eq!(state["exit"]["reason"], "port_taken");
    assert_eq!((&state["exit"]["port"], &state["exit"]["name"]), (&json!(port), &json!("http")));
    assert!(!out.exists());
}

#[test]
fn an_external_signal_is_reported_as_the_exit_reason() {
    let guarded = Guarded::start();
    let mut client = guarded.connect();
    client.start(script("web.1", 1, "kill -USR1 $$"));
    let state = client.until("web.1", |state| state["phase"] == "ended");
    assert_eq!(
        (&state["exit"]["reason"], &state["exit"]["signal"]),
        (&json!("signal"), &json!(10))
    );
}

#[test]
fn a_stop_during_backoff_ends_the_replica_immediately() {
    let guarded = Guarded::start();
    let mut client = guarded.connect();
    let restart = json!({"delay_ms": 3_600_000, "max_delay_ms": 3_600_000});
    client.start(with(script("crash.1", 1, "exit 1"), json!({"restart": restart})));
    client.until("crash.1", |state| state["phase"] == "backoff");
    let state = client.stop("crash.1", 1);
    assert_eq!(state["exit"]["reason"], "code");
}

#[test]
fn a_shutdown_stops_all_and_ends_the_guard_and_its_watcher() {
    for guarded in [Guarded::start(), Guarded::without_cgroup()] {
        let mut client = guarded.connect();
        let own = file(&guarded, "pid");
        client.start(script("web.1", 1, &format!("echo $$ > {}; exec sleep 1000", own.display())));
        let pid = pid_in(&own);
        client.ask(json!({"do": "shutdown"}));
        crate::harness::until("the guard is gone", || !crate::harness::is_alive(guarded.watcher));
        assert!(!crate::harness::is_alive(pid));
        assert!(!crate::harness::is_alive(guarded.pid));
        let cgroup = fs::read_to_string(file(&guarded, "cgroup")).unwrap_or_default();
        assert!(cgroup.is_empty() || !std::path::Path::new(&cgroup).exists(), "{cgroup} is left");
    }
}

#[test]
fn limits_without_a_cgroup_controller_are_reported_as_missing() {
    let guarded = Guarded::start();
    let mut client = guarded.connect();
    let controllers =
        client.hello["isolation"]["controllers"].as_array().cloned().unwrap_or_default();
    let limits = json!({"memory_bytes": 64 << 20, "cpu_millis": 500, "pids": 64});
    let spec = with(script("web.1", 1, "exec sleep 1000"), json!({"limits": limits}));
    let state = client.start(spec.clone());
    let missing = state["limits_missing"].as_array().expect("a list");
    assert_eq!(missing.iter().filter(|name| *name != "swap").count() + controllers.len(), 3);
    let state = Guarded::without_cgroup().connect().start(spec);
    assert_eq!(state["limits_missing"], json!(["memory_bytes", "cpu_millis", "pids"]));
}

#[test]
fn replicas_start_after_systemd_removed_the_empty_subtree() {
    let guarded = Guarded::start();
    let mut client = guarded.connect();
    if let Some(path) = client.hello["isolation"]["path"].as_str() {
        fs::remove_dir(path).expect("it is empty");
    }
    let state = client.start(script("web.1", 1, "exec sleep 1000"));
    assert_eq!(state["phase"], "running", "{state}");
}
