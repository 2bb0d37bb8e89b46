//! What must not run without the worker's lease does not.

use rustix::process::Signal;
use serde_json::json;

use crate::harness::{Client, Guarded, boot_ms, is_alive, parent, script, signal, until, with};

fn fenced(replica: &str) -> serde_json::Value {
    with(
        script(replica, 1, "trap '' TERM; sleep 1000"),
        json!({"fence_after_ms": 0, "restart": {"on": "always"}}),
    )
}

/// Start `lone.1` under a lease of so many milliseconds; return the lease's end and the replica's pid.
fn start_under_lease(client: &mut Client, lease_ms: u64) -> (u64, i32) {
    // On a busy machine a short lease can end before the start is handled.
    let (mut end, mut one) = (0, 0);
    until("it is started under a short lease", || {
        end = boot_ms() + lease_ms;
        client.ask(json!({"do": "lease", "until_boot_ms": end}));
        let id = client.send(json!({"do": "start", "spec": fenced("lone.1")}));
        match client.answer(id).0 {
            Ok(state) => one = state["pid"].as_i64().expect("a pid") as i32,
            Err(refusal) => assert_eq!(refusal["code"], "no_lease"),
        }
        one != 0
    });
    (end, one)
}

#[test]
fn a_fenced_replica_is_not_started_without_a_lease() {
    let guarded = Guarded::start();
    let mut client = guarded.connect();
    assert_eq!(client.refused(json!({"do": "start", "spec": fenced("lone.1")})), "no_lease");
    client.ask(json!({"do": "lease", "until_boot_ms": boot_ms() - 1}));
    assert_eq!(client.refused(json!({"do": "start", "spec": fenced("lone.1")})), "no_lease");
    client.ask(json!({"do": "lease", "until_boot_ms": boot_ms() + 3_600_000}));
    assert_eq!(client.start(fenced("lone.1"))["phase"], "running");
}

#[test]
fn a_fenced_replica_is_killed_at_its_deadline_without_a_daemon() {
    let guarded = Guarded::start();
    let mut client = guarded.connect();
    let (until_boot_ms, one) = start_under_lease(&mut client, 3_000);
    client.start(with(fenced("later.1"), json!({"fence_after_ms": 3_600_000})));
    client.start(script("free.1", 1, "exec sleep 1000"));
    // A daemon that is gone can not renew.
    drop(client);
    until("the replica is gone", || !is_alive(one));
    assert!(boot_ms() >= until_boot_ms, "not before the lease ended");
    let mut client = guarded.connect();
    let state = client.until("lone.1", |state| state["phase"] == "ended");
    assert_eq!(state["exit"]["reason"], "fence");
    assert_eq!(state["restarts"], 0);
    assert_eq!(client.state("free.1")["phase"], "running");
    assert_eq!(client.state("later.1")["phase"], "running");
}

#[test]
fn a_late_renewal_from_an_old_daemon_does_not_change_the_lease() {
    let guarded = Guarded::start();
    let (mut old, mut new) = (guarded.connect(), guarded.connect());
    let far = boot_ms() + 3_600_000;
    assert_eq!(new.ask(json!({"do": "lease", "until_boot_ms": far})), far);
    assert_eq!(old.ask(json!({"do": "lease", "until_boot_ms": far - 1_800_000})), far);
}

/// The daemon is another process, which is stopped in the middle of its renewals, fifty at a time.
#[test]
fn a_paused_daemon_does_not_keep_a_fenced_replica_alive() {
    let guarded = Guarded::start();
    let socket = guarded.dir.path().join("guard.sock");
    let program = format!(
        "import json,socket,struct,time\n\
         s=socket.socket(socket.AF_UNIX); s.connect({socket:?})\n\
         def send(**m):\n  b=json.dumps(m).encode(); s.sendall(struct.pack('>II',len(b)+4,len(b))+b)\n\
         send(id=1,do='hello',min_version=1,max_version=1); s.recv(4096)\n\
         while True:\n  until=int(time.clock_gettime(time.CLOCK_BOOTTIME)*1000)+3000\n  send(id=2,do='lease',until_boot_ms=until); s.recv(4096); print(until,flush=True); time.sleep(0.05)\n",
        socket = socket.to_str().expect("a path")
    );
    let mut daemon = std::process::Command::new("python3")
        .args(["-c", &program])
        .stdout(std::process::Stdio::piped())
        .spawn()
        .expect("python3 is there");
    let mut client = guarded.connect();
    let mut lines =
        std::io::BufRead::lines(std::io::BufReader::new(daemon.stdout.take().expect("a pipe")));
    lines.next();
    let pids: Vec<i32> = (0..50)
        .map(|n| client.start(fenced(&format!("lone.{n}")))["pid"].as_i64().expect("a pid") as i32)
        .collect();
    let pid = daemon.id() as i32;
    let start = boot_ms();
    // As long as it renews they live, also past the end of the lease that they began with.
    until("they outlived their first lease", || boot_ms() > start + 3_500);
    assert!(pids.iter().all(|&pid| is_alive(pid)));
    signal(pid, Signal::STOP);
    until("all fifty are gone", || !pids.iter().any(|&pid| is_alive(pid)));
    for n in 0..50 {
        let state = client.until(&format!("lone.{n}"), |state| state["phase"] == "ended");
        assert_eq!(state["exit"]["reason"], "fence", "{state}");
    }
    signal(pid, Signal::CONT);
    lines.next();
    assert_eq!(
        client.state("lone.1")["phase"],
        "ended",
        "what was fenced does not come back by itself"
    );
    signal(pid, Signal::KILL);
    daemon.wait().expect("it ends");
}

/// The guard itself was stopped past the deadline: it acts first of all when it goes on.
#[test]
fn a_suspended_guard_fences_as_soon_as_it_resumes() {
    let guarded = Guarded::start();
    let mut client = guarded.connect();
    let (end, one) = start_under_lease(&mut client, 700);
    signal(guarded.pid, Signal::STOP);
    until("the lease has ended", || boot_ms() > end + 200);
    // A renewal that comes while it is stopped is too late: the lease had ended.
    client.send(json!({"do": "lease", "until_boot_ms": boot_ms() + 3_600_000}));
    signal(guarded.pid, Signal::CONT);
    until("the replica is gone", || !is_alive(one));
}

#[test]
fn a_removed_lane_leaves_no_deadline_that_keeps_the_guard_busy() {
    let guarded = Guarded::start();
    let mut client = guarded.connect();
    let other = client.start(script("free.1", 1, "exec sleep 1000"));
    let guard = parent(other["pid"].as_i64().expect("a pid") as i32).expect("a parent");
    let until_boot_ms = boot_ms() + 3_000;
    client.ask(json!({"do": "lease", "until_boot_ms": until_boot_ms}));
    let policy = json!({"tasks": {"run": 1, "return_after_ms": 0}});
    for name in ["forgotten.1", "replaced.1"] {
        client.start(with(script(name, 1, "exec sleep 1000"), policy.clone()));
        let ranges = json!([{"seq": 0, "first": 0, "count": 3, "attempt": 1}]);
        let handed = json!({"ranges": ranges, "next_seq": 3});
        client.ask(json!({"do": "tasks", "replica": name, "fence": 1, "handed": handed}));
        client.stop(name, 1);
        client.until(name, |state| state["phase"] == "ended");
    }
    // At the end of the lease, both would give back the tasks that have not started.
    client.ask(json!({"do": "forget", "replica": "forgotten.1", "fence": 1}));
    client.start(script("replaced.1", 2, "exec sleep 1000"));
    until("the lease has ended", || boot_ms() > until_boot_ms);
    let counters = || std::fs::read_to_string(format!("/proc/{guard}/io")).expect("it runs");
    until("the guard reads nothing", || {
        let before = counters();
        std::thread::sleep(std::time::Duration::from_millis(300));
        counters() == before
    });
}
