//! Whoever is killed, nothing runs on without its guard, and nothing runs twice.

use serde_json::json;

use crate::harness::{Guarded, PROGRAM, file, is_alive, kill, pid_in, script, until, with};

/// A replica with a grandchild far away: `(main, grandchild)`.
fn family(guarded: &Guarded, fence: u64) -> (i32, i32) {
    let away = file(guarded, &format!("away{fence}"));
    let text = format!(
        "setsid sh -c 'sh -c \"trap : TERM HUP; echo \\$\\$ > {}; exec sleep 1000\" & exit 0' & exec sleep 1000",
        away.display()
    );
    let mut client = guarded.connect();
    let state = client.start(script("web.1", fence, &text));
    (state["pid"].as_i64().expect("a pid") as i32, pid_in(&away))
}

fn both(test: impl Fn(Guarded, &[&str])) {
    test(Guarded::start(), &[]);
    test(Guarded::without_cgroup(), &["--cgroup", "none"]);
}

#[test]
fn a_killed_guard_leaves_no_processes() {
    both(|guarded, _| {
        let (main, grandchild) = family(&guarded, 1);
        kill(guarded.pid);
        until("all are gone", || !is_alive(main) && !is_alive(grandchild));
        until("the watching process ends itself", || !is_alive(guarded.watcher));
        assert!(guarded.own_log().contains("what it ran is killed"));
    });
}

#[test]
fn a_refused_second_guard_does_not_kill_the_running_replicas() {
    both(|guarded, options| {
        let (main, grandchild) = family(&guarded, 1);
        // Unlike `start`, this returns only when it has cleaned up.
        let mut second = std::process::Command::new(PROGRAM);
        second.args(["watch", "--dir"]).arg(guarded.dir.path()).args(options);
        let said = second.output().expect("it starts").stdout;
        assert!(String::from_utf8_lossy(&said).contains("locked by another guard"));
        assert!(is_alive(main) && is_alive(grandchild));
    });
}

#[test]
fn killing_the_watching_process_ends_the_guard_and_its_replicas() {
    both(|guarded, _| {
        let (main, grandchild) = family(&guarded, 1);
        kill(guarded.watcher);
        until("all are gone", || {
            !is_alive(guarded.pid) && !is_alive(main) && !is_alive(grandchild)
        });
        assert!(guarded.own_log().contains("the watching process is gone"));
    });
}

#[test]
fn the_next_guard_kills_leftover_processes_before_it_listens() {
    both(|mut guarded, options| {
        let (main, grandchild) = family(&guarded, 1);
        // Both at once: stopped first, so that neither sees the other's end.
        for pid in [guarded.watcher, guarded.pid] {
            crate::harness::signal(pid, rustix::process::Signal::STOP);
        }
        kill(guarded.watcher);
        kill(guarded.pid);
        until("the child of the guard died with it", || !is_alive(main));
        until("both are gone", || !is_alive(guarded.watcher) && !is_alive(guarded.pid));
        assert!(is_alive(grandchild), "nobody is there to end it");
        guarded.start_again(options);
        assert!(!is_alive(grandchild), "and now somebody was");
        let (main, _) = family(&guarded, 2);
        assert!(is_alive(main));
    });
}

#[test]
fn a_guard_killed_at_any_point_leaves_no_processes_and_can_restart() {
    both(|mut guarded, options| {
        let mark = format!("zlayer-any-point-{}", guarded.pid);
        for round in 0..12_u64 {
            let mut client = guarded.connect();
            // Starts, ends, stops and restarts are under way when the kill comes, each time somewhere else.
            for number in 0..6 {
                let text = [
                    "exec sleep 1000",
                    "exit 1",
                    "trap '' TERM; sleep 1000",
                    "(setsid sleep 1000 &) ; sleep 1000",
                ];
                let spec = script(&format!("r.{number}"), round + 1, text[number as usize % 4]);
                let restart = json!({"on": "always", "delay_ms": 1, "max_delay_ms": 2});
                let env = json!({"MARK": mark});
                client.send(json!({"do": "start", "spec": with(spec, json!({"restart": restart, "env": env}))}));
                if number % 2 == 0 {
                    client.send(
                        json!({"do": "stop", "replica": format!("r.{number}"), "fence": round + 1}),
                    );
                }
            }
            std::thread::sleep(std::time::Duration::from_micros(round * round * 700));
            kill(if round % 3 == 2 { guarded.watcher } else { guarded.pid });
            until("guard and watcher are gone", || {
                !is_alive(guarded.pid) && !is_alive(guarded.watcher)
            });
            drop(client);
            guarded.start_again(options);
            assert_eq!(marked(&mark), [] as [i32; 0], "round {round}");
        }
    });
}

/// The processes with this value in their environment.
fn marked(mark: &str) -> Vec<i32> {
    let entries = std::fs::read_dir("/proc").expect("it is there");
    entries
        .filter_map(|entry| entry.ok()?.file_name().to_str()?.parse::<i32>().ok())
        .filter(|&pid| {
            let environ = std::fs::read(format!("/proc/{pid}/environ")).unwrap_or_default();
            String::from_utf8_lossy(&environ).contains(mark) && is_alive(pid)
        })
        .collect()
}

#[test]
fn sigterm_stops_all_replicas_gracefully() {
    let guarded = Guarded::start();
    let mut client = guarded.connect();
    let out = file(&guarded, "out");
    let text = format!(
        "trap 'echo bye > {}; exit 0' TERM; echo up; while :; do sleep 0.01; done",
        out.display()
    );
    client.start(with(script("web.1", 1, &text), json!({"stop": {"timeout_ms": 60000}})));
    client.until_output("web.1", "up\n");
    // To the watching process, as an init system would.
    crate::harness::signal(guarded.watcher, rustix::process::Signal::TERM);
    until("both are gone", || !is_alive(guarded.watcher) && !is_alive(guarded.pid));
    assert_eq!(std::fs::read_to_string(out).expect("it was written"), "bye\n");
}
