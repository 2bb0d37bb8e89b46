//! Tests of the guard's decisions, with simulated time and seeded randomness.

use super::backoff::{Backoff, RestartOn, RestartPolicy};
use super::exit::{OutOfMemory, Reason, WaitStatus};
use super::health::{Due, Health, HealthSpec, Probe, Verdict};
use super::lane::Handed;
use super::lease::Lease;
use super::phase::{Action, Phase, ReplicaEvent};
use super::replica::Replica;
use super::rotation::{LogPolicy, over_cap};
use super::spec::Spec;
use super::task::{TaskEnd, TaskPolicy, TaskRange};
use super::{Chance, Now};
use proptest::prelude::*;

fn spec() -> Spec {
    serde_json::from_value(serde_json::json!({
        "replica": "web.1", "fence": 7, "argv": ["/bin/true"],
        "restart": {"jitter": 0.0, "delay_ms": 1000, "factor": 2.0, "max_delay_ms": 8000, "reset_after_ms": 60000},
        "stop": {"timeout_ms": 5000},
    }))
    .expect("the spec is good")
}

const fn at(boot: u64) -> Now {
    Now { boot, unix: 1_000_000 + boot }
}

/// A replica, with the lease and the random generator that its events need.
struct Harness {
    replica: Replica,
    lease: Lease,
    chance: Chance,
}

impl Harness {
    fn new(spec: Spec) -> Self {
        let mut lease = Lease::default();
        lease.renew(1_000_000);
        Self { replica: Replica::new(at(0), spec), lease, chance: Chance::new(1) }
    }

    fn on(&mut self, now: u64, event: ReplicaEvent) -> Vec<Action> {
        let mut out = Vec::new();
        self.replica.handle(at(now), self.lease, event, &mut self.chance, &mut out);
        out
    }

    fn run_until_exit(&mut self, from: u64, to: u64, code: i32) {
        self.on(from, ReplicaEvent::Spawned { pid: 5 });
        self.on(to, ReplicaEvent::Exited { status: WaitStatus::Code(code), oom: None });
        self.on(to, ReplicaEvent::Empty);
    }
}

#[test]
fn a_task_succeeds_only_if_it_exits_with_0_before_its_stop_signal() {
    let exit = |oom| ReplicaEvent::Exited { status: WaitStatus::Code(0), oom };
    let done = |at| (at, exit(None));
    let stop = |at| (at, ReplicaEvent::Stop { timeout_ms: 5_000 });
    // The lease ends at 1,000,000, and the time for that stop a second later.
    let [timed_out, fenced, killed] =
        [999_000, 1_000_000, 1_001_000].map(|at| (at, ReplicaEvent::Tick));
    let oom = exit(Some(OutOfMemory { kills: 1, limit: None, peak: None }));
    for (timeout_ms, events, end) in [
        (None, vec![done(5)], TaskEnd::Succeeded),
        (None, vec![done(5), stop(6)], TaskEnd::Succeeded),
        (None, vec![done(999_999), killed.clone()], TaskEnd::Succeeded),
        (None, vec![stop(5), done(6)], TaskEnd::Interrupted),
        (None, vec![fenced, done(1_000_001)], TaskEnd::Interrupted),
        (None, vec![(5, oom)], TaskEnd::OutOfMemory),
        (Some(999_000), vec![timed_out.clone(), done(999_001)], TaskEnd::TimedOut),
        (Some(999_000), vec![timed_out, stop(999_001), killed, done(1_001_001)], TaskEnd::TimedOut),
    ] {
        let tasks = Some(TaskPolicy { run: 1, timeout_ms, ..TaskPolicy::default() });
        let mut harness =
            Harness::new(Spec { tasks, fence_after_ms: Some(0), fence_grace_ms: 1_000, ..spec() });
        let ranges = vec![TaskRange { seq: 0, first: 0, count: 1, attempt: 1, restarts: 0 }];
        let handed = Handed { ranges, next_seq: 1, recall_below: 0 };
        harness.replica.lane.as_mut().expect("it is a lane").assign(&handed);
        assert_eq!(harness.on(0, ReplicaEvent::Tick), [Action::Spawn]);
        harness.on(0, ReplicaEvent::Spawned { pid: 5 });
        for (now, event) in &events {
            harness.on(*now, event.clone());
        }
        harness.on(1_002_000, ReplicaEvent::Empty);
        let outcomes = harness.replica.lane.expect("it is a lane").outcomes();
        assert_eq!(outcomes[0].end, end, "{events:?}");
    }
}

#[test]
fn delays_grow_to_the_cap_and_start_over_after_a_good_run() {
    let mut harness = Harness::new(spec());
    let mut now = 0;
    for expected in [1000, 2000, 4000, 8000, 8000] {
        harness.run_until_exit(now, now + 10, 1);
        assert_eq!(harness.replica.phase, Phase::Backoff { until: now + 10 + expected });
        now += 10 + expected;
        assert_eq!(harness.on(now, ReplicaEvent::Tick), [Action::Spawn]);
    }
    harness.run_until_exit(now, now + 60_000, 1);
    assert_eq!(harness.replica.phase, Phase::Backoff { until: now + 61_000 });
    assert_eq!(harness.replica.restarts, 5);
}

#[test]
fn no_restart_follows_a_clean_exit_or_the_restart_limit() {
    let mut harness = Harness::new(spec());
    harness.run_until_exit(0, 10, 0);
    assert!(harness.replica.is_ended());

    let mut never_again = spec();
    never_again.restart.give_up_after = Some(1);
    let mut harness = Harness::new(never_again);
    harness.run_until_exit(0, 10, 3);
    harness.on(2000, ReplicaEvent::Tick);
    harness.run_until_exit(2000, 2010, 3);
    assert!(harness.replica.is_ended());
    assert_eq!(
        harness.replica.exit.as_ref().map(|exit| exit.reason.clone()),
        Some(Reason::Code { code: 3 })
    );
}

#[test]
fn always_restarts_after_success_but_not_after_a_stop() {
    let mut always = spec();
    always.restart.on = RestartOn::Always;
    let mut harness = Harness::new(always);
    harness.run_until_exit(0, 10, 0);
    assert!(matches!(harness.replica.phase, Phase::Backoff { .. }));
    harness.on(11, ReplicaEvent::Stop { timeout_ms: 5 });
    assert!(harness.replica.is_ended());
}

#[test]
fn a_stop_signals_waits_kills_and_ends_when_nothing_is_left() {
    let mut harness = Harness::new(spec());
    harness.on(0, ReplicaEvent::Spawned { pid: 5 });
    assert_eq!(
        harness.on(10, ReplicaEvent::Stop { timeout_ms: 5000 }),
        [Action::CancelProbe, Action::Signal]
    );
    assert_eq!(harness.replica.deadline(harness.lease), Some(5010));
    assert_eq!(harness.on(5009, ReplicaEvent::Tick), []);
    assert_eq!(harness.on(5010, ReplicaEvent::Tick), [Action::CancelProbe, Action::Kill]);
    assert_eq!(
        harness.on(5010, ReplicaEvent::Empty),
        [],
        "the main process was not waited for yet"
    );
    assert!(harness.replica.is_live());
    harness.on(5011, ReplicaEvent::Exited { status: WaitStatus::Signal(9), oom: None });
    assert!(harness.replica.is_live(), "its tree is not empty yet");
    harness.on(5012, ReplicaEvent::Empty);
    assert!(harness.replica.is_ended());
    let exit = harness.replica.exit.clone().expect("it ended");
    assert_eq!((exit.reason, exit.signal), (Reason::Stopped { killed: true }, Some(9)));
}

#[test]
fn a_second_stop_can_shorten_but_not_extend_the_timeout() {
    let mut harness = Harness::new(spec());
    harness.on(0, ReplicaEvent::Spawned { pid: 5 });
    harness.on(0, ReplicaEvent::Stop { timeout_ms: 5000 });
    harness.on(1, ReplicaEvent::Stop { timeout_ms: 50_000 });
    assert_eq!(harness.replica.deadline(harness.lease), Some(5000));
    assert!(harness.on(2, ReplicaEvent::Stop { timeout_ms: 0 }).contains(&Action::Kill));
}

#[test]
fn a_tree_that_survives_sigkill_is_killed_again() {
    let mut harness = Harness::new(spec());
    harness.on(0, ReplicaEvent::Spawned { pid: 5 });
    harness.on(1, ReplicaEvent::Exited { status: WaitStatus::Code(1), oom: None });
    let mut kills = 0;
    let mut now = 1;
    while now < 15_000 {
        now = harness.replica.deadline(harness.lease).expect("it is being killed");
        kills += harness
            .on(now, ReplicaEvent::Tick)
            .iter()
            .filter(|action| **action == Action::Kill)
            .count();
    }
    assert!((8..=30).contains(&kills), "{kills} kills in ten seconds");
}

#[test]
fn an_expired_lease_ends_a_fenced_replica_running_or_in_backoff() {
    let mut fenced = spec();
    fenced.fence_after_ms = Some(500);
    let mut harness = Harness::new(fenced.clone());
    harness.on(0, ReplicaEvent::Spawned { pid: 5 });
    assert_eq!(harness.replica.deadline(harness.lease), Some(1_000_500));
    harness.lease.renew(2_000_000);
    assert_eq!(harness.on(1_000_500, ReplicaEvent::Tick), []);
    assert_eq!(harness.on(2_000_507, ReplicaEvent::Tick).last(), Some(&Action::Kill));
    harness.on(2_000_508, ReplicaEvent::Exited { status: WaitStatus::Signal(9), oom: None });
    harness.on(2_000_508, ReplicaEvent::Empty);
    assert!(harness.replica.is_ended(), "a fence is not followed by a restart");
    assert_eq!(
        harness.replica.exit.as_ref().map(|exit| exit.reason.clone()),
        Some(Reason::Fence { late_ms: 7 })
    );

    let mut waiting = Harness::new(fenced);
    waiting.run_until_exit(999_990, 999_999, 1);
    assert_eq!(waiting.on(1_000_500, ReplicaEvent::Tick), []);
    assert!(waiting.replica.is_ended(), "nothing is started after the lease");
}

#[test]
fn an_unfenced_replica_outlives_the_lease() {
    let mut harness = Harness::new(spec());
    harness.on(0, ReplicaEvent::Spawned { pid: 5 });
    assert_eq!(harness.on(u64::MAX / 2, ReplicaEvent::Tick), []);
    assert_eq!(harness.replica.deadline(harness.lease), None);
}

#[test]
fn a_lease_only_moves_forward() {
    let mut lease = Lease::default();
    assert!(lease.renew(10));
    assert!(!lease.renew(5), "the word of a daemon that was paused meanwhile");
    assert_eq!(lease.until(), 10);
}

fn health() -> HealthSpec {
    HealthSpec {
        headers: [].into(),
        allow_4xx: false,
        probe: Probe::Tcp { port: 80, address: None },
        every_ms: 1000,
        timeout_ms: 300,
        start_within_ms: 10_000,
        failures: 3,
    }
}

#[test]
fn only_consecutive_failures_of_a_healthy_replica_count() {
    let spec = health();
    let mut health = Health::new(0, &spec);
    for now in [0, 500, 1500] {
        assert_eq!(health.due(now, &spec), Some(Due::Probe));
        assert!(!health.result(now, &spec, Err("refused".into())));
    }
    assert_eq!(health.verdict, Verdict::Starting);
    assert!(!health.result(1600, &spec, Ok(())));
    assert_eq!(health.verdict, Verdict::Healthy);
    for _ in 0..5 {
        assert!(!health.result(2000, &spec, Err("refused".into())));
        assert!(!health.result(2000, &spec, Err("refused".into())));
        assert!(!health.result(2000, &spec, Ok(())));
    }
    assert!(!health.result(3000, &spec, Err("refused".into())));
    assert!(!health.result(3000, &spec, Err("refused".into())));
    assert!(health.result(3000, &spec, Err("refused".into())));
    assert_eq!(health.verdict, Verdict::Unhealthy);
}

#[test]
fn hung_probes_time_out_until_the_start_deadline_ends_the_run() {
    let mut hanging = spec();
    hanging.health = Some(health());
    let mut harness = Harness::new(hanging);
    assert_eq!(harness.on(0, ReplicaEvent::Spawned { pid: 5 }), [Action::Probe]);
    assert_eq!(harness.on(299, ReplicaEvent::Tick), []);
    assert_eq!(harness.on(300, ReplicaEvent::Tick), [Action::CancelProbe]);
    let mut now = 300;
    while matches!(harness.replica.phase, Phase::Running { .. }) {
        now = harness.replica.deadline(harness.lease).expect("it is probed").max(now);
        harness.on(now, ReplicaEvent::Tick);
        assert!(now <= 10_000, "it was to be healthy within ten seconds");
    }
    assert_eq!(now, 10_000);
    harness.on(now, ReplicaEvent::Exited { status: WaitStatus::Signal(9), oom: None });
    harness.on(now, ReplicaEvent::Empty);
    let exit = harness.replica.exit.clone().expect("it ended");
    assert!(
        matches!(exit.reason, Reason::Probe { ref detail } if detail.contains("no answer within 300 ms")),
        "{exit:?}"
    );
    assert!(matches!(harness.replica.phase, Phase::Backoff { .. }));
}

#[test]
fn every_end_signals_the_main_process_then_the_rest_and_kills_at_the_timeout() {
    let mut policy = spec();
    policy.health = Some(HealthSpec { failures: 1, every_ms: u64::MAX, ..health() });
    policy.fence_after_ms = Some(0);
    policy.fence_grace_ms = 5000;
    let passed = ReplicaEvent::Probed(Ok(()));
    let failed = ReplicaEvent::Probed(Err("500".into()));
    // What the first probe finds, and the event that ends the run, with its time.
    for (first, now, event) in [
        (&passed, 10, ReplicaEvent::Stop { timeout_ms: 5000 }),
        (&passed, 10, failed.clone()),
        (&failed, 10_000, ReplicaEvent::Tick),
        (&passed, 1_000_000, ReplicaEvent::Tick),
    ] {
        let mut harness = Harness::new(policy.clone());
        harness.on(0, ReplicaEvent::Spawned { pid: 5 });
        harness.on(1, first.clone());
        assert_eq!(harness.on(now, event), [Action::CancelProbe, Action::Signal]);
        let exited = ReplicaEvent::Exited { status: WaitStatus::Signal(15), oom: None };
        assert_eq!(harness.on(now + 1, exited), [Action::CancelProbe, Action::SignalRest]);
        assert_eq!(harness.on(now + 4999, ReplicaEvent::Tick), [Action::SignalOrphans]);
        assert_eq!(harness.on(now + 5000, ReplicaEvent::Tick), [Action::CancelProbe, Action::Kill]);
        assert!(harness.replica.is_live());
        harness.on(now + 5001, ReplicaEvent::Empty);
        assert!(!harness.replica.is_live());
    }
}

#[test]
fn the_fence_grace_period_overrides_the_stop_timeout() {
    let mut fenced = spec();
    fenced.fence_after_ms = Some(0);
    fenced.fence_grace_ms = 100;
    let mut harness = Harness::new(fenced);
    harness.on(0, ReplicaEvent::Spawned { pid: 5 });
    assert!(!harness.on(1_000_000, ReplicaEvent::Tick).contains(&Action::Kill));
    assert_eq!(harness.replica.deadline(harness.lease), Some(1_000_100));
    assert!(harness.on(1_000_100, ReplicaEvent::Tick).contains(&Action::Kill));
}

#[test]
fn a_transient_machine_fault_is_retried_without_counting_a_restart() {
    let mut once = spec();
    once.restart.on = RestartOn::Never;
    let mut harness = Harness::new(once);
    harness.on(0, ReplicaEvent::NotSpawned { reason: Reason::Machine { detail: "full".into() } });
    assert_eq!(harness.on(1000, ReplicaEvent::Tick), [Action::Spawn]);
    assert_eq!(harness.replica.restarts, 0);
}

#[test]
fn a_taken_port_is_not_tried_again() {
    let mut harness = Harness::new(spec());
    harness.on(
        0,
        ReplicaEvent::NotSpawned { reason: Reason::PortTaken { port: 80, name: "http".into() } },
    );
    assert!(harness.replica.is_ended());
    let mut harness = Harness::new(spec());
    harness.on(
        0,
        ReplicaEvent::NotSpawned { reason: Reason::Spawn { detail: "no such file".into() } },
    );
    assert!(matches!(harness.replica.phase, Phase::Backoff { .. }));
}

#[test]
fn the_largest_live_log_is_cut_first_and_keeps_its_last_file() {
    let logs = [vec![10, 10, 10], vec![12, 12]];
    assert_eq!(over_cap(&logs, 54), [0, 0]);
    assert_eq!(over_cap(&logs, 50), [1, 0]);
    assert_eq!(over_cap(&logs, 40), [1, 1]);
    assert_eq!(over_cap(&logs, 0), [2, 1]);
}

proptest! {
    #[test]
    fn a_delay_stays_within_its_jitter(seed: u64, runs in 1_u32..200, jitter in 0.0..1.0_f64) {
        let policy = RestartPolicy { jitter, ..RestartPolicy::default() };
        let mut backoff = Backoff::default();
        let mut chance = Chance::new(seed);
        for run in 0..runs {
            let delay = backoff.next(&policy, 0, &mut chance).expect("it never gives up") as f64;
            let plain = (1000.0 * 2.0_f64.powi(run as i32)).min(60_000.0);
            prop_assert!(delay >= (plain * (1.0 - jitter)).floor() && delay <= (plain * (1.0 + jitter)).ceil());
        }
    }

    /// Whatever happens in whatever order: there is at most one main process, a spawn comes only
    /// when nothing is left of the run before, nothing is started after a stop, and nothing runs
    /// past its fence.
    #[test]
    fn no_event_order_runs_a_replica_twice_or_restarts_a_stopped_one(seed: u64, steps in proptest::collection::vec((0_u8..9, 0_u64..3_000), 1..120)) {
        let mut fenced = spec();
        fenced.health = Some(health());
        fenced.fence_after_ms = Some(200);
        fenced.fence_grace_ms = 700;
        fenced.restart.on = RestartOn::Always;
        let mut harness = Harness::new(fenced);
        harness.lease = Lease::default();
        harness.lease.renew(20_000);
        harness.chance = Chance::new(seed);
        let mut wanted = vec![Action::Spawn];
        let mut now = 0;
        let mut processes = 0_u32;
        let mut main = false;
        let mut stopped = false;
        for (kind, gap) in steps {
            now += gap;
            // Fire each timer when it is due, as the guard's event loop does.
            while let Some(due) = harness.replica.deadline(harness.lease).filter(|&due| due <= now) {
                let before = harness.replica.phase.clone();
                wanted.extend(harness.on(due, ReplicaEvent::Tick));
                if harness.replica.phase == before && wanted.is_empty() { break; }
                if wanted.contains(&Action::Spawn) { break; }
                wanted.retain(|action| *action == Action::Spawn);
            }
            if wanted.contains(&Action::Spawn) {
                prop_assert_eq!(processes, 0);
                prop_assert!(!stopped);
                wanted.clear();
                wanted.extend(harness.on(now, ReplicaEvent::Spawned { pid: 7 }));
                processes = 2;
                main = true;
            }
            let event = match kind {
                0 => ReplicaEvent::Stop { timeout_ms: gap },
                1 | 2 if main && kind == 1 => { main = false; processes -= 1; ReplicaEvent::Exited { status: WaitStatus::Code(gap as i32 % 3), oom: None } },
                3 if !main && harness.replica.awaits_empty_tree() => { processes = 0; ReplicaEvent::Empty },
                4 => ReplicaEvent::Probed(Ok(())),
                5 => ReplicaEvent::Probed(Err("x".into())),
                6 => { harness.lease.renew(now + gap); ReplicaEvent::Tick },
                _ => ReplicaEvent::Tick,
            };
            stopped |= matches!(event, ReplicaEvent::Stop { .. });
            wanted.extend(harness.on(now, event));
            wanted.retain(|action| *action == Action::Spawn);
            match harness.replica.phase {
                Phase::Running { .. } => prop_assert!(main && now < harness.lease.fence_at(200)),
                Phase::Stopping { .. } => prop_assert!(main && now < harness.lease.fence_at(900)),
                Phase::Finishing { .. } => prop_assert!(!main && now < harness.lease.fence_at(900)),
                _ => {}
            }
            if harness.replica.is_ended() { prop_assert_eq!(processes, 0); }
        }
    }

    #[test]
    fn a_log_file_is_full_when_a_write_would_exceed_its_limit(length in 0_u64..1 << 30, more in 0_u64..1 << 20) {
        let policy = LogPolicy::default();
        prop_assert_eq!(policy.is_full(length, more), length + more > 10 << 20);
    }
}

#[test]
fn a_replica_is_unhealthy_while_its_required_port_is_on_loopback() {
    use super::listening::Scope;

    let spec = serde_json::json!({
        "replica": "web.1", "fence": 1, "argv": ["web"], "ports": {"http": 80}, "listening": {"required": "http"},
    });
    let mut harness = Harness::new(serde_json::from_value(spec).expect("the spec is good"));
    harness.on(0, ReplicaEvent::Spawned { pid: 5 });
    for (scope, verdict) in [
        (Scope::Nowhere, Verdict::Healthy),
        (Scope::Loopback, Verdict::Unhealthy),
        (Scope::Network, Verdict::Healthy),
    ] {
        let due = harness.replica.deadline(harness.lease).expect("a check is planned");
        assert_eq!(harness.on(due, ReplicaEvent::Tick), [Action::FindListeners { since: 0 }]);
        harness.on(due, ReplicaEvent::Listening([(80, scope)].into()));
        assert_eq!(harness.replica.verdict(), Some(verdict), "{scope:?}");
    }
    assert_eq!(harness.replica.deadline(harness.lease), None);
}

#[test]
fn container_hosts_override_the_machines_entries() {
    let container = serde_json::json!({
        "runtime": "crun", "folder": "/c", "config": "{}", "layers": [], "hosts": {"db": "10.0.0.5"},
    });
    let container: super::container::Container =
        serde_json::from_value(container).expect("the container is good");
    let text = container.hosts_file("127.0.0.1\tlocalhost # db\n127.0.1.1 DB\n\n::1 db ip6");
    assert_eq!(text, "127.0.0.1 localhost\n::1 ip6\n10.0.0.5 db\n");
}

/// Returns a replica whose start was found to be slow. If `is_stopped`, a stop was requested right
/// after the fork.
fn slow_start(is_stopped: bool) -> (Harness, Vec<Action>) {
    let mut harness = Harness::new(spec());
    harness.on(0, ReplicaEvent::Forked { pid: 5 });
    assert_eq!(harness.replica.verdict(), Some(Verdict::Starting));
    if is_stopped {
        assert!(!harness.on(1, ReplicaEvent::Stop { timeout_ms: 90_000 }).contains(&Action::Kill));
    }
    assert_eq!(harness.replica.deadline(harness.lease), Some(3_000));
    assert_eq!(harness.on(3_000, ReplicaEvent::Tick), [Action::ExamineStart]);
    let actions = harness.on(3_000, ReplicaEvent::Slow { detail: "hangs".into() });
    (harness, actions)
}

#[test]
fn a_start_that_hangs_is_killed_after_a_minute_and_then_abandoned() {
    let (mut harness, _) = slow_start(false);
    assert_eq!(harness.replica.deadline(harness.lease), Some(60_000));
    assert!(harness.on(60_000, ReplicaEvent::Tick).contains(&Action::Kill));
    assert_eq!(harness.on(61_000, ReplicaEvent::Tick), [Action::AbandonStart]);
    harness.on(61_000, ReplicaEvent::Abandoned);
    assert!(harness.replica.is_ended());
    let reason = harness.replica.exit.map(|exit| exit.reason);
    assert_eq!(reason, Some(Reason::Machine { detail: "hangs".into() }));
}

#[test]
fn a_stop_kills_a_slow_start_at_once_unless_its_program_has_started() {
    assert!(slow_start(true).1.contains(&Action::Kill));
    for has_begun in [false, true] {
        let (mut harness, _) = slow_start(false);
        if has_begun {
            harness.on(4_000, ReplicaEvent::Spawned { pid: 5 });
            assert_eq!(harness.replica.deadline(harness.lease), None);
        }
        let actions = harness.on(5_000, ReplicaEvent::Stop { timeout_ms: 90_000 });
        assert_eq!(actions.contains(&Action::Kill), !has_begun);
    }
}
