//! The decisions, driven by seeds.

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

/// A replica with what drives it.
struct Bench {
    replica: Replica,
    lease: Lease,
    chance: Chance,
}

impl Bench {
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
        let mut bench =
            Bench::new(Spec { tasks, fence_after_ms: Some(0), fence_grace_ms: 1_000, ..spec() });
        let ranges = vec![TaskRange { seq: 0, first: 0, count: 1, attempt: 1, restarts: 0 }];
        let handed = Handed { ranges, next_seq: 1, recall_below: 0 };
        bench.replica.lane.as_mut().expect("it is a lane").hand(&handed);
        assert_eq!(bench.on(0, ReplicaEvent::Tick), [Action::Spawn]);
        bench.on(0, ReplicaEvent::Spawned { pid: 5 });
        for (now, event) in &events {
            bench.on(*now, event.clone());
        }
        bench.on(1_002_000, ReplicaEvent::Empty);
        let outcomes = bench.replica.lane.expect("it is a lane").outcomes();
        assert_eq!(outcomes[0].end, end, "{events:?}");
    }
}

#[test]
fn delays_grow_to_the_cap_and_start_over_after_a_good_run() {
    let mut bench = Bench::new(spec());
    let mut now = 0;
    for expected in [1000, 2000, 4000, 8000, 8000] {
        bench.run_until_exit(now, now + 10, 1);
        assert_eq!(bench.replica.phase, Phase::Backoff { until: now + 10 + expected });
        now += 10 + expected;
        assert_eq!(bench.on(now, ReplicaEvent::Tick), [Action::Spawn]);
    }
    bench.run_until_exit(now, now + 60_000, 1);
    assert_eq!(bench.replica.phase, Phase::Backoff { until: now + 61_000 });
    assert_eq!(bench.replica.restarts, 5);
}

#[test]
fn a_clean_exit_is_no_failure_and_a_limit_of_restarts_gives_up() {
    let mut bench = Bench::new(spec());
    bench.run_until_exit(0, 10, 0);
    assert!(bench.replica.is_ended());

    let mut never_again = spec();
    never_again.restart.give_up_after = Some(1);
    let mut bench = Bench::new(never_again);
    bench.run_until_exit(0, 10, 3);
    bench.on(2000, ReplicaEvent::Tick);
    bench.run_until_exit(2000, 2010, 3);
    assert!(bench.replica.is_ended());
    assert_eq!(
        bench.replica.exit.as_ref().map(|exit| exit.reason.clone()),
        Some(Reason::Code { code: 3 })
    );
}

#[test]
fn always_restarts_after_success_but_not_after_a_stop() {
    let mut always = spec();
    always.restart.on = RestartOn::Always;
    let mut bench = Bench::new(always);
    bench.run_until_exit(0, 10, 0);
    assert!(matches!(bench.replica.phase, Phase::Backoff { .. }));
    bench.on(11, ReplicaEvent::Stop { timeout_ms: 5 });
    assert!(bench.replica.is_ended());
}

#[test]
fn a_stop_signals_waits_kills_and_ends_when_nothing_is_left() {
    let mut bench = Bench::new(spec());
    bench.on(0, ReplicaEvent::Spawned { pid: 5 });
    assert_eq!(
        bench.on(10, ReplicaEvent::Stop { timeout_ms: 5000 }),
        [Action::CancelProbe, Action::Signal]
    );
    assert_eq!(bench.replica.deadline(bench.lease), Some(5010));
    assert_eq!(bench.on(5009, ReplicaEvent::Tick), []);
    assert_eq!(bench.on(5010, ReplicaEvent::Tick), [Action::CancelProbe, Action::Kill]);
    assert_eq!(bench.on(5010, ReplicaEvent::Empty), [], "the main process was not waited for yet");
    assert!(bench.replica.is_live());
    bench.on(5011, ReplicaEvent::Exited { status: WaitStatus::Signal(9), oom: None });
    assert!(bench.replica.is_live(), "its tree is not empty yet");
    bench.on(5012, ReplicaEvent::Empty);
    assert!(bench.replica.is_ended());
    let exit = bench.replica.exit.clone().expect("it ended");
    assert_eq!((exit.reason, exit.signal), (Reason::Stopped { killed: true }, Some(9)));
}

#[test]
fn a_second_stop_hurries_and_never_stretches() {
    let mut bench = Bench::new(spec());
    bench.on(0, ReplicaEvent::Spawned { pid: 5 });
    bench.on(0, ReplicaEvent::Stop { timeout_ms: 5000 });
    bench.on(1, ReplicaEvent::Stop { timeout_ms: 50_000 });
    assert_eq!(bench.replica.deadline(bench.lease), Some(5000));
    assert!(bench.on(2, ReplicaEvent::Stop { timeout_ms: 0 }).contains(&Action::Kill));
}

#[test]
fn a_tree_that_stays_is_killed_again() {
    let mut bench = Bench::new(spec());
    bench.on(0, ReplicaEvent::Spawned { pid: 5 });
    bench.on(1, ReplicaEvent::Exited { status: WaitStatus::Code(1), oom: None });
    let mut kills = 0;
    let mut now = 1;
    while now < 15_000 {
        now = bench.replica.deadline(bench.lease).expect("it is being killed");
        kills += bench
            .on(now, ReplicaEvent::Tick)
            .iter()
            .filter(|action| **action == Action::Kill)
            .count();
    }
    assert!((8..=30).contains(&kills), "{kills} kills in ten seconds");
}

#[test]
fn the_lease_fences_what_asked_for_it_in_every_phase() {
    let mut fenced = spec();
    fenced.fence_after_ms = Some(500);
    let mut bench = Bench::new(fenced.clone());
    bench.on(0, ReplicaEvent::Spawned { pid: 5 });
    assert_eq!(bench.replica.deadline(bench.lease), Some(1_000_500));
    bench.lease.renew(2_000_000);
    assert_eq!(bench.on(1_000_500, ReplicaEvent::Tick), []);
    assert_eq!(bench.on(2_000_507, ReplicaEvent::Tick).last(), Some(&Action::Kill));
    bench.on(2_000_508, ReplicaEvent::Exited { status: WaitStatus::Signal(9), oom: None });
    bench.on(2_000_508, ReplicaEvent::Empty);
    assert!(bench.replica.is_ended(), "a fence is not followed by a restart");
    assert_eq!(
        bench.replica.exit.as_ref().map(|exit| exit.reason.clone()),
        Some(Reason::Fence { late_ms: 7 })
    );

    let mut waiting = Bench::new(fenced);
    waiting.run_until_exit(999_990, 999_999, 1);
    assert_eq!(waiting.on(1_000_500, ReplicaEvent::Tick), []);
    assert!(waiting.replica.is_ended(), "nothing is started after the lease");
}

#[test]
fn a_replica_that_may_outlive_the_lease_does() {
    let mut bench = Bench::new(spec());
    bench.on(0, ReplicaEvent::Spawned { pid: 5 });
    assert_eq!(bench.on(u64::MAX / 2, ReplicaEvent::Tick), []);
    assert_eq!(bench.replica.deadline(bench.lease), None);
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
        probe: Probe::Tcp { port: 80, address: None },
        every_ms: 1000,
        timeout_ms: 300,
        start_within_ms: 10_000,
        failures: 3,
    }
}

#[test]
fn failures_count_only_once_it_was_healthy_and_only_in_a_row() {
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
fn a_probe_that_hangs_fails_and_a_start_that_hangs_ends_it() {
    let mut hanging = spec();
    hanging.health = Some(health());
    let mut bench = Bench::new(hanging);
    assert_eq!(bench.on(0, ReplicaEvent::Spawned { pid: 5 }), [Action::Probe]);
    assert_eq!(bench.on(299, ReplicaEvent::Tick), []);
    assert_eq!(bench.on(300, ReplicaEvent::Tick), [Action::CancelProbe]);
    let mut now = 300;
    while matches!(bench.replica.phase, Phase::Running { .. }) {
        now = bench.replica.deadline(bench.lease).expect("it is probed").max(now);
        bench.on(now, ReplicaEvent::Tick);
        assert!(now <= 10_000, "it was to be healthy within ten seconds");
    }
    assert_eq!(now, 10_000);
    bench.on(now, ReplicaEvent::Exited { status: WaitStatus::Signal(9), oom: None });
    bench.on(now, ReplicaEvent::Empty);
    let exit = bench.replica.exit.clone().expect("it ended");
    assert!(
        matches!(exit.reason, Reason::Probe { ref detail } if detail.contains("no answer within 300 ms")),
        "{exit:?}"
    );
    assert!(matches!(bench.replica.phase, Phase::Backoff { .. }));
}

#[test]
fn every_end_signals_the_main_process_then_the_rest_and_kills_at_the_timeout() {
    let mut policy = spec();
    policy.health = Some(HealthSpec { failures: 1, every_ms: u64::MAX, ..health() });
    (policy.fence_after_ms, policy.fence_grace_ms) = (Some(0), 5000);
    let (well, ill) = (ReplicaEvent::Probed(Ok(())), ReplicaEvent::Probed(Err("500".into())));
    // What the first probe finds, and the event that ends the run, with its time.
    for (first, now, event) in [
        (&well, 10, ReplicaEvent::Stop { timeout_ms: 5000 }),
        (&well, 10, ill.clone()),
        (&ill, 10_000, ReplicaEvent::Tick),
        (&well, 1_000_000, ReplicaEvent::Tick),
    ] {
        let mut bench = Bench::new(policy.clone());
        bench.on(0, ReplicaEvent::Spawned { pid: 5 });
        bench.on(1, first.clone());
        assert_eq!(bench.on(now, event), [Action::CancelProbe, Action::Signal]);
        let exited = ReplicaEvent::Exited { status: WaitStatus::Signal(15), oom: None };
        assert_eq!(bench.on(now + 1, exited), [Action::CancelProbe, Action::SignalRest]);
        assert_eq!(bench.on(now + 4999, ReplicaEvent::Tick), [Action::SignalOrphans]);
        assert_eq!(bench.on(now + 5000, ReplicaEvent::Tick), [Action::CancelProbe, Action::Kill]);
        assert!(bench.replica.is_live());
        bench.on(now + 5001, ReplicaEvent::Empty);
        assert!(!bench.replica.is_live());
    }
}

#[test]
fn the_lease_cuts_a_stop_short() {
    let mut fenced = spec();
    (fenced.fence_after_ms, fenced.fence_grace_ms) = (Some(0), 100);
    let mut bench = Bench::new(fenced);
    bench.on(0, ReplicaEvent::Spawned { pid: 5 });
    assert!(!bench.on(1_000_000, ReplicaEvent::Tick).contains(&Action::Kill));
    assert_eq!(bench.replica.deadline(bench.lease), Some(1_000_100));
    assert!(bench.on(1_000_100, ReplicaEvent::Tick).contains(&Action::Kill));
}

#[test]
fn a_passing_fault_of_the_machine_is_tried_again_and_is_not_a_restart() {
    let mut once = spec();
    once.restart.on = RestartOn::Never;
    let mut bench = Bench::new(once);
    bench.on(0, ReplicaEvent::NotSpawned { reason: Reason::Machine { detail: "full".into() } });
    assert_eq!(bench.on(1000, ReplicaEvent::Tick), [Action::Spawn]);
    assert_eq!(bench.replica.restarts, 0);
}

#[test]
fn a_taken_port_is_not_tried_again() {
    let mut bench = Bench::new(spec());
    bench.on(
        0,
        ReplicaEvent::NotSpawned { reason: Reason::PortTaken { port: 80, name: "http".into() } },
    );
    assert!(bench.replica.is_ended());
    let mut bench = Bench::new(spec());
    bench.on(
        0,
        ReplicaEvent::NotSpawned { reason: Reason::Spawn { detail: "no such file".into() } },
    );
    assert!(matches!(bench.replica.phase, Phase::Backoff { .. }));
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
        let (mut backoff, mut chance) = (Backoff::default(), Chance::new(seed));
        for run in 0..runs {
            let delay = backoff.next(&policy, 0, &mut chance).expect("it never gives up") as f64;
            let plain = (1000.0 * 2.0_f64.powi(run as i32)).min(60_000.0);
            prop_assert!(delay >= (plain * (1.0 - jitter)).floor() && delay <= (plain * (1.0 + jitter)).ceil());
        }
    }

    /// Whatever happens in whatever order: there is at most one main process, a spawn comes only when nothing is left
    /// of the run before, nothing is started after a stop, and nothing runs past its fence.
    #[test]
    fn no_order_of_events_doubles_or_revives(seed: u64, steps in proptest::collection::vec((0_u8..9, 0_u64..3_000), 1..120)) {
        let mut fenced = spec();
        fenced.health = Some(health());
        fenced.fence_after_ms = Some(200);
        fenced.fence_grace_ms = 700;
        fenced.restart.on = RestartOn::Always;
        let mut bench = Bench::new(fenced);
        bench.lease = Lease::default();
        bench.lease.renew(20_000);
        bench.chance = Chance::new(seed);
        let mut wanted = vec![Action::Spawn];
        let (mut now, mut processes, mut main, mut stopped) = (0, 0_u32, false, false);
        for (kind, gap) in steps {
            now += gap;
            // Timers fire as they are due, as the loop of the guard sees to.
            while let Some(due) = bench.replica.deadline(bench.lease).filter(|&due| due <= now) {
                let before = bench.replica.phase.clone();
                wanted.extend(bench.on(due, ReplicaEvent::Tick));
                if bench.replica.phase == before && wanted.is_empty() { break; }
                if wanted.contains(&Action::Spawn) { break; }
                wanted.retain(|action| *action == Action::Spawn);
            }
            if wanted.contains(&Action::Spawn) {
                prop_assert_eq!(processes, 0);
                prop_assert!(!stopped);
                wanted.clear();
                wanted.extend(bench.on(now, ReplicaEvent::Spawned { pid: 7 }));
                processes = 2;
                main = true;
            }
            let event = match kind {
                0 => ReplicaEvent::Stop { timeout_ms: gap },
                1 | 2 if main && kind == 1 => { main = false; processes -= 1; ReplicaEvent::Exited { status: WaitStatus::Code(gap as i32 % 3), oom: None } },
                3 if !main && bench.replica.awaits_empty_tree() => { processes = 0; ReplicaEvent::Empty },
                4 => ReplicaEvent::Probed(Ok(())),
                5 => ReplicaEvent::Probed(Err("x".into())),
                6 => { bench.lease.renew(now + gap); ReplicaEvent::Tick },
                _ => ReplicaEvent::Tick,
            };
            stopped |= matches!(event, ReplicaEvent::Stop { .. });
            wanted.extend(bench.on(now, event));
            wanted.retain(|action| *action == Action::Spawn);
            match bench.replica.phase {
                Phase::Running { .. } => prop_assert!(main && now < bench.lease.fence_at(200)),
                Phase::Stopping { .. } => prop_assert!(main && now < bench.lease.fence_at(900)),
                Phase::Finishing { .. } => prop_assert!(!main && now < bench.lease.fence_at(900)),
                _ => {}
            }
            if bench.replica.is_ended() { prop_assert_eq!(processes, 0); }
        }
    }

    #[test]
    fn no_start_of_a_file_that_is_full(length in 0_u64..1 << 30, more in 0_u64..1 << 20) {
        let policy = LogPolicy::default();
        prop_assert_eq!(policy.is_full(length, more), length + more > 10 << 20);
    }
}

#[test]
fn a_port_that_leaves_loopback_makes_it_healthy_and_ends_the_checks() {
    use super::listening::Scope;

    let spec = serde_json::json!({
        "replica": "web.1", "fence": 1, "argv": ["web"], "ports": {"http": 80}, "listening": {"required": "http"},
    });
    let mut bench = Bench::new(serde_json::from_value(spec).expect("the spec is good"));
    bench.on(0, ReplicaEvent::Spawned { pid: 5 });
    for (scope, verdict) in [
        (Scope::Nowhere, Verdict::Healthy),
        (Scope::Loopback, Verdict::Unhealthy),
        (Scope::Network, Verdict::Healthy),
    ] {
        let due = bench.replica.deadline(bench.lease).expect("a check is planned");
        assert_eq!(bench.on(due, ReplicaEvent::Tick), [Action::FindListeners { since: 0 }]);
        bench.on(due, ReplicaEvent::Listening([(80, scope)].into()));
        assert_eq!(bench.replica.verdict(), Some(verdict), "{scope:?}");
    }
    assert_eq!(bench.replica.deadline(bench.lease), None);
}

#[test]
fn a_containers_names_replace_those_of_the_machine() {
    let container = serde_json::json!({
        "runtime": "crun", "folder": "/c", "config": "{}", "layers": [], "hosts": {"db": "10.0.0.5"},
    });
    let container: super::container::Container =
        serde_json::from_value(container).expect("the container is good");
    let text = container.hosts_file("127.0.0.1\tlocalhost # db\n127.0.1.1 DB\n\n::1 db ip6");
    assert_eq!(text, "127.0.0.1 localhost\n::1 ip6\n10.0.0.5 db\n");
}

/// A replica whose start has been found to be slow, after being asked to stop at once or not.
fn slow_start(is_stopped: bool) -> (Bench, Vec<Action>) {
    let mut bench = Bench::new(spec());
    bench.on(0, ReplicaEvent::Forked { pid: 5 });
    assert_eq!(bench.replica.verdict(), Some(Verdict::Starting));
    if is_stopped {
        assert!(!bench.on(1, ReplicaEvent::Stop { timeout_ms: 90_000 }).contains(&Action::Kill));
    }
    assert_eq!(bench.replica.deadline(bench.lease), Some(3_000));
    assert_eq!(bench.on(3_000, ReplicaEvent::Tick), [Action::ExamineStart]);
    let actions = bench.on(3_000, ReplicaEvent::Slow { detail: "hangs".into() });
    (bench, actions)
}

#[test]
fn a_start_that_hangs_is_killed_after_a_minute_and_then_abandoned() {
    let (mut bench, _) = slow_start(false);
    assert_eq!(bench.replica.deadline(bench.lease), Some(60_000));
    assert!(bench.on(60_000, ReplicaEvent::Tick).contains(&Action::Kill));
    assert_eq!(bench.on(61_000, ReplicaEvent::Tick), [Action::AbandonStart]);
    bench.on(61_000, ReplicaEvent::Abandoned);
    assert!(bench.replica.is_ended());
    let reason = bench.replica.exit.map(|exit| exit.reason);
    assert_eq!(reason, Some(Reason::Machine { detail: "hangs".into() }));
}

#[test]
fn a_stop_kills_a_slow_start_but_not_the_program_that_it_has_got_to() {
    assert!(slow_start(true).1.contains(&Action::Kill));
    for has_begun in [false, true] {
        let (mut bench, _) = slow_start(false);
        if has_begun {
            bench.on(4_000, ReplicaEvent::Spawned { pid: 5 });
            assert_eq!(bench.replica.deadline(bench.lease), None);
        }
        let actions = bench.on(5_000, ReplicaEvent::Stop { timeout_ms: 90_000 });
        assert_eq!(actions.contains(&Action::Kill), !has_begun);
    }
}
