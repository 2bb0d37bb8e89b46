//! Bad input is refused by name, and changes nothing.

use serde_json::json;

use crate::harness::{Client, Guarded, PROGRAM, script, with};

#[test]
fn the_first_request_must_be_a_hello_with_a_supported_version() {
    let guarded = Guarded::start();
    let mut client = Client::raw(guarded.dir.path());
    assert_eq!(client.refused(json!({"do": "list"})), "hello_first");
    assert_eq!(
        client.refused(json!({"do": "hello", "min_version": 2, "max_version": 9})),
        "version"
    );
    assert_eq!(client.refused(json!({"do": "list"})), "hello_first");
    let hello = client.ask(json!({"do": "hello", "min_version": 0, "max_version": 1}));
    assert_eq!(hello["version"], 1);
}

#[test]
fn an_invalid_spec_is_rejected_with_its_reason() {
    let guarded = Guarded::start();
    let mut client = guarded.connect();
    let good = script("web.1", 1, "exit 0");
    for wrong in [
        json!({"argv": []}),
        json!({"argv": ["a\0b"]}),
        json!({"replica": "../up"}),
        json!({"replica": ".hidden"}),
        json!({"replica": ""}),
        json!({"env": {"A=B": "c"}}),
        json!({"ports": {"http": 0}}),
        json!({"umask": 0o1777}),
        json!({"workdir": "here"}),
        json!({"stop": {"signal": 0}}),
        json!({"restart": {"factor": 0.5}}),
        json!({"restart": {"jitter": 2.0}}),
        json!({"logs": {"max_bytes": 10}}),
        json!({"health": {"probe": {"kind": "http", "port": 80, "path": "no"}}}),
        json!({"health": {"probe": {"kind": "exec", "argv": []}}}),
    ] {
        assert_eq!(
            client.refused(json!({"do": "start", "spec": with(good.clone(), wrong)})),
            "bad_spec"
        );
    }
    for wrong in [
        json!({"fence": -1}),
        json!({"colour": "red"}),
        json!({"argv": [1]}),
        json!({"ports": {"a": 70000}}),
    ] {
        assert_eq!(
            client.refused(json!({"do": "start", "spec": with(good.clone(), wrong)})),
            "bad_request"
        );
    }
    assert_eq!(client.ask(json!({"do": "list"})), json!([]));
}

#[test]
fn fences_order_the_starts_of_one_replica_name() {
    let guarded = Guarded::start();
    let mut client = guarded.connect();
    let spec = script("web.1", 5, "exec sleep 1000");
    let first = client.start(spec.clone());
    assert_eq!(client.start(spec.clone())["pid"], first["pid"], "the same again changes nothing");
    let at =
        |fence: u64| json!({"do": "start", "spec": with(spec.clone(), json!({"fence": fence}))});
    assert_eq!(client.refused(at(4)), "stale_fence");
    assert_eq!(client.refused(at(6)), "still_running");
    let other = with(spec.clone(), json!({"argv": ["sleep", "1001"]}));
    assert_eq!(client.refused(json!({"do": "start", "spec": other})), "spec_differs");
    for verb in ["stop", "forget"] {
        assert_eq!(
            client.refused(json!({"do": verb, "replica": "web.1", "fence": 4})),
            "not_found"
        );
        assert_eq!(
            client.refused(json!({"do": verb, "replica": "web.2", "fence": 5})),
            "not_found"
        );
    }
    assert_eq!(
        client.refused(json!({"do": "forget", "replica": "web.1", "fence": 5})),
        "still_running"
    );
    assert_eq!(client.state("web.1")["pid"], first["pid"]);
    client.stop("web.1", 5);
    assert_eq!(client.start(with(spec.clone(), json!({"fence": 6})))["phase"], "running");
    assert_eq!(client.refused(at(5)), "stale_fence");
    client.stop("web.1", 6);
    client.ask(json!({"do": "forget", "replica": "web.1", "fence": 6}));
    assert_eq!(client.ask(json!({"do": "list"})), json!([]));
}

#[test]
fn new_policies_apply_without_a_restart() {
    let guarded = Guarded::start();
    let mut client = guarded.connect();
    let spec = script("web.1", 5, "trap '' TERM; echo up; while :; do sleep 0.01; done");
    let slow = with(spec.clone(), json!({"stop": {"timeout_ms": 3_600_000}}));
    let first = client.start(slow);
    client.until_output("web.1", "up\n");
    assert_eq!(client.start(spec)["pid"], first["pid"]);
    assert_eq!(client.stop("web.1", 5)["exit"]["killed"], true);
}

#[test]
fn an_invalid_frame_closes_only_its_own_connection() {
    let guarded = Guarded::start();
    for bytes in [&[255_u8; 16][..], &[0, 0, 0, 1, 0, 0, 0, 0], &[0, 0, 0, 5, 0, 0, 0, 9, 1]] {
        let mut client = Client::raw(guarded.dir.path());
        client.send_bytes(bytes);
        assert!(client.frame().is_none());
    }
    let mut client = Client::raw(guarded.dir.path());
    for text in
        ["", "[]", "{\"id\": 1}", "{\"id\": 1, \"do\": \"dance\"}", "{\"do\": \"list\"}", "\u{1}"]
    {
        let mut frame = (text.len() as u32 + 4).to_be_bytes().to_vec();
        frame.extend((text.len() as u32).to_be_bytes());
        frame.extend(text.as_bytes());
        client.send_bytes(&frame);
        assert_eq!(client.frame().expect("an answer").0["error"]["code"], "bad_request");
    }
    guarded.connect();
}

#[test]
fn a_second_guard_in_one_directory_is_refused() {
    let guarded = Guarded::start();
    let start = |arguments: &[&str]| {
        let output =
            std::process::Command::new(PROGRAM).args(arguments).output().expect("it starts");
        assert!(!output.status.success());
        String::from_utf8_lossy(&output.stderr).into_owned()
    };
    let dir = guarded.dir.path().to_str().expect("a path");
    assert!(start(&["start", "--dir", dir]).contains("locked by another guard"));
    assert!(start(&["start", "--dir", "here"]).contains("absolute path"));
    assert!(start(&["start", "--colour", "red"]).contains("unknown option --colour"));
    assert!(start(&["dance"]).contains("zlayer-guard start --dir"));
    guarded.connect();
}
