//! Tests of each invariant, with facts that violate it and with similar facts that do not.

use zlayer_core::liveness::{Ack, LivenessLimits};
use zlayer_core::record::{Liveness, Reason};
use zlayer_lease::ttl::AdaptiveTtlConfig;

use super::*;
use crate::fact::Impact;
use crate::scenario::Scenario;

const NODE: u64 = 1_000;

/// All invariants with a manual clock. TTL and grace are 10 s each, and a node may have two changes
/// at once.
struct Fixture {
    invariants: Invariants,
    now: Ms,
}

impl Fixture {
    fn new() -> Self {
        let rules = Rules {
            config: AdaptiveTtlConfig::default(),
            limits: LivenessLimits { changes_burst: 2, ..LivenessLimits::default() },
            scenario: Scenario::Mix,
        };
        let mut fixture = Self { invariants: Invariants::new(rules), now: 1_000 };
        fixture.accept(&[Fact::Booted, Fact::Ticked { decisions: 0 }]);
        fixture
    }

    /// Create a node whose session was opened and recorded at 1 s.
    fn connected() -> Self {
        let mut fixture = Self::new();
        fixture.accept(&[
            Fact::Process { node: NODE, running: true },
            opened(1),
            proposed(Liveness::Ready),
            recorded(Liveness::Ready),
            Fact::Answered { node: NODE, committed: true },
        ]);
        fixture
    }

    /// Observe a fact at `now`. Returns the name of the invariant that it violates, if any.
    fn violation_at(&mut self, now: Ms, fact: Fact) -> Option<&'static str> {
        self.now = now;
        self.invariants.observe(now, &fact).map(|violation| violation.invariant)
    }

    fn accept(&mut self, facts: &[Fact]) {
        for &fact in facts {
            assert_eq!(self.violation_at(self.now, fact), None, "{fact:?}");
        }
    }

    fn accept_at(&mut self, now: Ms, facts: &[Fact]) {
        self.now = now;
        self.accept(facts);
    }
}

fn ack() -> Ack {
    Ack { ttl_ms: 10_000, grace_ms: 10_000, next_beat_in_ms: 9_000, reconnect_spread_ms: 2 }
}

fn opened(session: u64) -> Fact {
    Fact::Opened { node: NODE, session, ack: ack() }
}

fn beat(session: u64) -> Fact {
    Fact::Beat { node: NODE, session, slot: None, ack: ack() }
}

fn closed(session: u64) -> Fact {
    Fact::Closed { node: NODE, session }
}

fn recorded(liveness: Liveness) -> Fact {
    Fact::Recorded { node: NODE, liveness }
}

fn proposed(to: Liveness) -> Fact {
    let reason = match to {
        Liveness::Ready => Reason::SessionOpened,
        Liveness::Suspect => Reason::ConnectionLost,
        Liveness::Unreachable => Reason::LeaseExpired,
        Liveness::Left => Reason::Leaving,
    };
    Fact::Proposed { node: NODE, to, reason }
}

const UNREACHABLE: Liveness = Liveness::Unreachable;

#[test]
fn a_lease_lasts_as_granted_and_is_checked_twice() {
    let gone = Fact::Process { node: NODE, running: false };
    for (now, verdict) in [(20_999, Some("early_expiry")), (21_249, Some("doubt")), (21_250, None)]
    {
        let mut fixture = Fixture::connected();
        fixture.accept(&[gone]);
        assert_eq!(fixture.violation_at(now, proposed(UNREACHABLE)), verdict, "at {now}");
    }
    // The server's sleep extends the lease.
    let mut fixture = Fixture::connected();
    fixture.accept_at(5_000, &[gone, Fact::Stopped]);
    fixture.accept_at(15_000, &[Fact::Slept { ms: 10_000 }]);
    assert_eq!(fixture.violation_at(30_999, proposed(UNREACHABLE)), Some("early_expiry"));
}

#[test]
fn no_lease_expires_right_after_a_sleep() {
    for (now, verdict) in [(70_299, Some("doubt")), (70_300, None)] {
        let mut fixture = Fixture::connected();
        fixture.accept_at(22_000, &[Fact::Process { node: NODE, running: false }, Fact::Stopped]);
        fixture.accept_at(70_000, &[Fact::Slept { ms: 48_000 }]);
        assert_eq!(fixture.violation_at(now, proposed(UNREACHABLE)), verdict, "at {now}");
    }
}

#[test]
fn a_silent_node_must_be_unreachable_a_second_after_its_lease_ends() {
    let mut fixture = Fixture::connected();
    fixture.accept_at(22_000, &[Fact::Audit]);
    assert_eq!(fixture.violation_at(22_002, Fact::Audit), Some("late_expiry"));
    // A sleep extends the deadline by its length plus a second; a long sleep, to the reconnect
    // window.
    let mut fixture = Fixture::connected();
    fixture.accept_at(5_000, &[Fact::Stopped]);
    fixture.accept_at(10_000, &[Fact::Slept { ms: 5_000 }, Fact::Ticked { decisions: 0 }]);
    fixture.accept_at(28_000, &[Fact::Audit]);
    assert_eq!(fixture.violation_at(28_002, Fact::Audit), Some("late_expiry"));
    // The expiry hold extends the deadline, unless the connection is lost.
    for (lost, late_at) in [(false, 82_002), (true, 22_002)] {
        let mut fixture = Fixture::connected();
        if lost {
            fixture.accept(&[closed(1), proposed(Liveness::Suspect), recorded(Liveness::Suspect)]);
        }
        fixture.accept_at(20_000, &[Fact::Alarm { due: 11, until: 80_000 }]);
        fixture.accept_at(late_at - 2, &[Fact::Audit]);
        assert_eq!(fixture.violation_at(late_at, Fact::Audit), Some("late_expiry"));
    }
}

#[test]
fn one_lost_message_must_not_expire_a_lease() {
    let light = Fact::Affected { node: NODE, impact: Impact::Light };
    let heavy = Fact::Affected { node: NODE, impact: Impact::Heavy };
    let refused = Fact::Affected { node: NODE, impact: Impact::Refused };
    let acknowledged = Fact::Acknowledged { node: NODE, lease_end: 21_000 };
    for (impacts, verdict) in [
        (&[][..], Some("false_down")),
        (&[light], Some("false_down")),
        (&[light, light], None),
        (&[heavy], None),
        (&[refused], None),
    ] {
        let mut fixture = Fixture::connected();
        fixture.accept_at(1_001, &[acknowledged]);
        fixture.accept(impacts);
        assert_eq!(fixture.violation_at(21_300, proposed(UNREACHABLE)), verdict, "{impacts:?}");
    }
    // Long after a cut, the worker must have reconnected.
    for (now, verdict) in [(99_000, None), (101_000, Some("false_down"))] {
        let mut fixture = Fixture::connected();
        fixture.accept_at(1_001, &[acknowledged, Fact::Cut { node: NODE, until: 25_000 }]);
        assert_eq!(fixture.violation_at(now, proposed(UNREACHABLE)), verdict, "at {now}");
    }
}

#[test]
fn a_new_server_waits_for_loaded_nodes_to_reconnect() {
    let loaded = Fact::Loaded { node: NODE, liveness: Liveness::Ready, ttl_ms: 10_000 };
    let missed =
        Fact::Proposed { node: NODE, to: Liveness::Suspect, reason: Reason::NotReconnected };
    let cases = [
        (missed, 39_999, Some("failover")),
        (missed, 40_000, None),
        (proposed(UNREACHABLE), 309_999, Some("failover")),
        (proposed(UNREACHABLE), 310_300, None),
    ];
    for (fact, now, verdict) in cases {
        let mut fixture = Fixture::new();
        fixture
            .accept_at(10_000, &[Fact::Died, Fact::Booted, loaded, Fact::Ticked { decisions: 0 }]);
        assert_eq!(fixture.violation_at(now, fact), verdict, "{fact:?} at {now}");
    }
}

#[test]
fn only_a_lost_connection_makes_a_node_suspect_and_does_so_immediately() {
    let mut fixture = Fixture::connected();
    assert_eq!(fixture.violation_at(2_000, proposed(Liveness::Suspect)), Some("suspicion"));
    let mut fixture = Fixture::connected();
    fixture.accept_at(2_000, &[closed(1)]);
    assert_eq!(fixture.violation_at(2_000, Fact::Ticked { decisions: 0 }), Some("suspicion"));
    let mut fixture = Fixture::connected();
    fixture.accept_at(2_000, &[opened(2), closed(1), Fact::Ticked { decisions: 0 }]);
    fixture
        .accept_at(2_100, &[closed(2), proposed(Liveness::Suspect), Fact::Ticked { decisions: 0 }]);
}

#[test]
fn only_an_open_session_takes_the_place_of_a_newer_one() {
    let resumed = Fact::Resumed { node: NODE, session: 1 };
    let mut fixture = Fixture::connected();
    fixture.accept_at(2_000, &[opened(2), resumed, closed(2), Fact::Ticked { decisions: 0 }]);
    assert_eq!(fixture.violation_at(2_000, proposed(Liveness::Suspect)), Some("suspicion"));
    let mut fixture = Fixture::connected();
    fixture.accept_at(2_000, &[opened(2), closed(1)]);
    assert_eq!(fixture.violation_at(2_000, resumed), Some("suspicion"));
}

#[test]
fn the_changes_of_a_flapping_node_are_damped() {
    let answered = |committed| Fact::Answered { node: NODE, committed };
    let lost_twice = || {
        let mut fixture = Fixture::connected();
        fixture.accept_at(
            2_000,
            &[closed(1), proposed(Liveness::Suspect), recorded(Liveness::Suspect)],
        );
        fixture.accept(&[answered(true), opened(2), proposed(Liveness::Ready)]);
        fixture.accept(&[recorded(Liveness::Ready), answered(true)]);
        fixture.accept_at(2_100, &[closed(2), Fact::Ticked { decisions: 0 }]);
        fixture
    };
    assert_eq!(lost_twice().violation_at(2_999, proposed(Liveness::Suspect)), Some("damping"));
    assert_eq!(lost_twice().violation_at(3_000, proposed(Liveness::Suspect)), None);
    assert_eq!(lost_twice().violation_at(3_000, Fact::Ticked { decisions: 0 }), Some("suspicion"));
    let mut late = lost_twice();
    late.accept_at(3_000, &[proposed(Liveness::Suspect)]);
    late.accept_at(4_000, &[Fact::Audit]);
    assert_eq!(late.violation_at(4_001, Fact::Audit), Some("record"));
    // A change that was not committed does not count.
    let mut refused = lost_twice();
    refused.accept_at(3_000, &[proposed(Liveness::Suspect), answered(false)]);
    refused.accept_at(3_100, &[proposed(Liveness::Suspect)]);
    // An expiry is never delayed, but counts towards the rate.
    let rules = lost_twice().invariants.rules().clone();
    let invariant = damping::Damping::default();
    let mut isolated = Isolated { invariant, rules, server_time: ServerTime::default() };
    assert!(
        [Liveness::Ready, UNREACHABLE, UNREACHABLE]
            .map(proposed)
            .iter()
            .all(|&fact| !isolated.breaks(1_000, fact))
    );
    assert!(isolated.breaks(2_999, proposed(Liveness::Ready)));
}

#[test]
fn a_node_that_never_connects_has_one_lease() {
    let enrolled = || {
        let mut fixture = Fixture::new();
        fixture.accept(&[Fact::Enrolled { node: NODE }]);
        fixture
    };
    assert_eq!(enrolled().violation_at(30_999, proposed(UNREACHABLE)), Some("early_expiry"));
    assert_eq!(enrolled().violation_at(31_250, proposed(UNREACHABLE)), None);
    let mut fixture = enrolled();
    fixture.accept_at(32_000, &[Fact::Audit]);
    assert_eq!(fixture.violation_at(32_002, Fact::Audit), Some("late_expiry"));
}

#[test]
fn only_the_newest_session_renews_the_lease() {
    let mut fixture = Fixture::connected();
    fixture.accept_at(2_000, &[opened(2), beat(2)]);
    assert_eq!(fixture.violation_at(2_001, beat(1)), Some("one_session"));
    let mut fixture = Fixture::connected();
    fixture.accept_at(2_000, &[opened(2)]);
    assert_eq!(fixture.violation_at(2_001, opened(1)), Some("one_session"));
    // Once the newest session has closed, the older one may continue.
    let mut fixture = Fixture::connected();
    fixture.accept_at(2_000, &[opened(2), closed(2), opened(1), beat(1)]);
}

#[test]
fn the_recorded_liveness_may_lag_by_one_second() {
    let mut fixture = Fixture::connected();
    fixture.accept_at(2_000, &[closed(1), proposed(Liveness::Suspect)]);
    fixture.accept_at(3_000, &[Fact::Audit]);
    assert_eq!(fixture.violation_at(3_001, Fact::Audit), Some("record"));
    // The one-second deadline for recording a change is extended by the time in which commits are
    // slow.
    let mut fixture = Fixture::connected();
    fixture
        .accept_at(2_000, &[closed(1), proposed(Liveness::Suspect), Fact::Busy { until: 4_000 }]);
    fixture.accept_at(5_400, &[Fact::Audit]);
    assert_eq!(fixture.violation_at(5_401, Fact::Audit), Some("record"));
    // The recorded liveness was correct, and becomes wrong.
    let mut fixture = Fixture::connected();
    fixture.accept_at(5_000, &[recorded(Liveness::Suspect)]);
    assert_eq!(fixture.violation_at(6_001, Fact::Audit), Some("record"));
}

/// A single invariant, tested in isolation.
struct Isolated<I> {
    invariant: I,
    rules: Rules,
    server_time: ServerTime,
}

impl<I: Invariant> Isolated<I> {
    /// Return whether this fact violates the invariant.
    fn breaks(&mut self, now: Ms, fact: Fact) -> bool {
        self.server_time.observe(now, &fact);
        let context = Context { now, server_time: &self.server_time, rules: &self.rules };
        self.invariant.observe(&context, &fact).is_err()
    }
}

fn pacing(scenario: Scenario) -> Isolated<pacing::Pacing> {
    let rules = Rules { scenario, ..Fixture::new().invariants.rules().clone() };
    Isolated { invariant: pacing::Pacing::new(&rules), rules, server_time: ServerTime::default() }
}

#[test]
fn planned_heartbeats_must_not_exceed_the_cap() {
    let opened = |node, next_beat_in_ms| {
        let ack = Ack { next_beat_in_ms, ..ack() };
        Fact::Opened { node, session: 1, ack }
    };
    for (count, breaks) in [(50, false), (51, true)] {
        let mut isolated = pacing(Scenario::Mix);
        for node in NODE..NODE + count {
            assert!(!isolated.breaks(1_000, opened(node, 5_000 + node - NODE)));
        }
        assert_eq!(isolated.breaks(8_000, Fact::Audit), breaks, "{count} planned");
    }
    // A slot that was released before it was due is not in the plan.
    let mut isolated = pacing(Scenario::Mix);
    for node in NODE..NODE + 60 {
        assert!(!isolated.breaks(1_000, opened(node, 5_000)));
    }
    for node in NODE..NODE + 10 {
        assert!(!isolated.breaks(1_500, Fact::Closed { node, session: 1 }));
    }
    assert!(!isolated.breaks(8_000, Fact::Audit));
}

#[test]
fn paced_heartbeats_may_exceed_the_cap_by_five_percent() {
    let beat = |slot| Fact::Beat { node: NODE, session: 1, slot: Some(slot), ack: ack() };
    for (slot, steady, mixed) in [(7_985, 52, 52), (7_970, 52, usize::MAX), (8_100, 0, usize::MAX)]
    {
        for (scenario, limit) in [(Scenario::Steady, steady), (Scenario::Mix, mixed)] {
            let mut isolated = pacing(scenario);
            let accepted = (0..60).take_while(|_| !isolated.breaks(8_000, beat(slot))).count();
            assert_eq!(accepted, limit.min(60), "{scenario:?}, for a slot at {slot}");
        }
    }
}

#[test]
fn hellos_are_rate_limited_while_the_server_is_up() {
    let mut isolated = pacing(Scenario::Storms);
    let mut hello = |at| isolated.breaks(at, Fact::Opened { node: NODE, session: 1, ack: ack() });
    assert!((0..750).all(|number| !hello(1_000 + number)));
    assert!(hello(1_999));
}

#[test]
fn the_hold_delays_a_mass_expiry_but_not_a_few_expiries() {
    let mut fixture = Fixture::new();
    assert_eq!(
        fixture.violation_at(1_000, Fact::Alarm { due: 10, until: 61_000 }),
        Some("expiry_hold")
    );
    assert_eq!(
        fixture.violation_at(1_000, Fact::Alarm { due: 11, until: 61_001 }),
        Some("expiry_hold")
    );
    // Of 40 leases with a TTL of 10 s, 20 come due within 5 s, and ten of those may expire.
    let fleet = || {
        let mut fixture = Fixture::new();
        for node in 1_000..1_040 {
            fixture.accept(&[Fact::Opened { node, session: 1, ack: ack() }]);
        }
        fixture
    };
    let expire = |fixture: &mut Fixture, now, lost: bool| {
        (1_000..1_040).find_map(|node| {
            if lost {
                fixture.accept_at(now, &[Fact::Closed { node, session: 1 }]);
            }
            let reason = Reason::LeaseExpired;
            fixture.violation_at(now, Fact::Proposed { node, to: UNREACHABLE, reason })
        })
    };
    assert_eq!(expire(&mut fleet(), 21_300, false), Some("expiry_hold"));
    assert_eq!(expire(&mut fleet(), 21_300, true), None);
    let mut fixture = fleet();
    fixture.accept_at(21_000, &[Fact::Alarm { due: 12, until: 81_000 }]);
    assert_eq!(expire(&mut fixture, 81_000, false), None);
}

#[test]
fn the_final_liveness_must_match_the_processes() {
    for (recorded_last, running, verdict) in [
        (Liveness::Ready, true, None),
        (Liveness::Unreachable, true, Some("convergence")),
        (Liveness::Ready, false, Some("convergence")),
        (Liveness::Left, false, None),
    ] {
        let mut fixture = Fixture::new();
        fixture.accept(&[recorded(recorded_last)]);
        if running {
            fixture.accept(&[Fact::Process { node: NODE, running }]);
        }
        assert_eq!(
            fixture.violation_at(2_000, Fact::Ended),
            verdict,
            "{recorded_last:?}, {running}"
        );
    }
    let mut fixture = Fixture::new();
    fixture.accept(&[proposed(Liveness::Ready), recorded(Liveness::Left)]);
    assert_eq!(
        fixture.violation_at(2_000, Fact::Ended),
        Some("convergence"),
        "something is under way"
    );
}
