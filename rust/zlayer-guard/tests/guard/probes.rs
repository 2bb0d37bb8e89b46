//! Health, as seen by real probes.

use std::io::{Read, Write};
use std::net::TcpListener;

use serde_json::{Value, json};

use crate::harness::{Guarded, free_port, script, with};

fn probed(name: &str, probe: Value) -> Value {
    let health = json!({"probe": probe, "every_ms": 20, "timeout_ms": 60_000, "failures": 2});
    with(script(name, 1, "exec sleep 1000"), json!({"health": health}))
}

/// A server that gives each connection the next of these answers; an empty one is silence.
fn server(answers: &'static [&'static str]) -> u16 {
    let listener = TcpListener::bind("127.0.0.1:0").expect("a port");
    let port = listener.local_addr().expect("an address").port();
    std::thread::spawn(move || {
        let mut silent = Vec::new();
        for (index, stream) in listener.incoming().enumerate() {
            let Ok(mut stream) = stream else { return };
            let answer = answers[index.min(answers.len() - 1)];
            if answer.is_empty() {
                silent.push(stream);
                continue;
            }
            let _ = stream.read(&mut [0; 1024]);
            let _ = stream.write_all(answer.as_bytes());
        }
    });
    port
}

#[test]
fn http_tcp_and_exec_probes_detect_healthy_replicas() {
    let guarded = Guarded::start();
    let mut client = guarded.connect();
    let port = server(&["HTTP/1.1 200 OK\r\n\r\n"]);
    let flag = guarded.dir.path().join("flag");
    client.start(probed("http.1", json!({"kind": "http", "port": port, "path": "/ready"})));
    client.start(probed("tcp.1", json!({"kind": "tcp", "port": port})));
    client.start(probed("exec.1", json!({"kind": "exec", "argv": ["test", "-e", flag]})));
    client.until("http.1", |state| state["health"] == "healthy");
    client.until("tcp.1", |state| state["health"] == "healthy");
    let state = client.until("exec.1", |state| !state["health_detail"].is_null());
    assert_eq!(state["health"], "starting");
    assert_eq!(state["health_detail"], "the probe exited with 1");
    std::fs::write(&flag, "").expect("it can be written");
    client.until("exec.1", |state| state["health"] == "healthy");
    std::fs::remove_file(&flag).expect("it is there");
    let state = client.until("exec.1", |state| state["phase"] == "ended");
    assert_eq!(state["exit"]["reason"], "probe");
    assert_eq!(state["exit"]["detail"], "2 failures in a row, the last: the probe exited with 1");
}

#[test]
fn an_http_error_ends_the_run_and_the_restart_policy_applies() {
    let guarded = Guarded::start();
    let mut client = guarded.connect();
    let port = server(&["HTTP/1.1 200 OK\r\n\r\n", "HTTP/1.1 503 Busy\r\n\r\n"]);
    let probe = json!({"kind": "http", "port": port, "path": "/"});
    let restart = json!({"on": "failure", "delay_ms": 3_600_000, "max_delay_ms": 3_600_000});
    client.start(with(probed("web.1", probe), json!({"restart": restart})));
    let state = client.until("web.1", |state| state["phase"] == "backoff");
    assert_eq!(state["exit"]["reason"], "probe");
    assert!(state["exit"]["detail"].as_str().expect("a text").contains("503 Busy"));
}

#[test]
fn an_unanswered_probe_times_out_without_blocking_the_guard() {
    let guarded = Guarded::start();
    let mut client = guarded.connect();
    let port = server(&[""]);
    let health = json!({
        "probe": {"kind": "http", "port": port, "path": "/"}, "every_ms": 20, "timeout_ms": 30, "start_within_ms": 3000,
    });
    client.start(with(script("hang.1", 1, "exec sleep 1000"), json!({"health": health})));
    let exec = json!({
        "probe": {"kind": "exec", "argv": ["sleep", "1000"]}, "every_ms": 20, "timeout_ms": 30, "start_within_ms": 3000,
    });
    client.start(with(script("hang.2", 1, "exec sleep 1000"), json!({"health": exec})));
    for name in ["hang.1", "hang.2"] {
        let state = client.until(name, |state| state["phase"] == "ended");
        let detail = state["exit"]["detail"].as_str().expect("a text").to_owned();
        assert!(detail.contains("not healthy within 3000 ms of its start"), "{detail}");
        assert!(detail.contains("no answer within 30 ms"), "{detail}");
    }
}

#[test]
fn a_port_is_probed_at_its_listening_address_unless_one_is_given() {
    let guarded = Guarded::start();
    let mut client = guarded.connect();
    let listener = TcpListener::bind(("127.0.0.5", free_port())).expect("a port");
    let port = listener.local_addr().expect("an address").port();
    client.start(probed("found.1", json!({"kind": "tcp", "port": port})));
    client.start(probed("told.1", json!({"kind": "tcp", "port": port, "address": "127.0.0.6"})));
    client.until("found.1", |state| state["health"] == "healthy");
    let state = client.until("told.1", |state| !state["health_detail"].is_null());
    assert!(state["health_detail"].as_str().expect("a text").contains("refused"), "{state}");
}

#[test]
fn loopback_ports_are_reported_and_a_required_one_is_unhealthy() {
    let guarded = Guarded::start();
    let mut client = guarded.connect();
    let (web, admin) = (free_port(), free_port());
    let listening = |port: u16, required: Value| json!({"ports": {"http": port}, "listening": {"required": required}});
    let probe = json!({"kind": "tcp", "port": web});
    client.start(with(probed("web.1", probe), listening(web, json!("http"))));
    client.start(with(script("admin.1", 1, "exec sleep 1000"), listening(admin, Value::Null)));
    let _own = [web, admin].map(|port| TcpListener::bind(("127.0.0.1", port)).expect("a port"));
    let state = client.until("web.1", |state| state["health"] != "starting");
    assert_eq!(state["health"], "unhealthy", "{state}");
    assert_eq!(state["on_loopback"], json!({"http": web}));
    let state = client.until("admin.1", |state| !state["on_loopback"].is_null());
    assert_eq!(state["health"], "healthy", "{state}");
}
