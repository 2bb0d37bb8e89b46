//! Tests of damped changes, and of the first lease of an enrolled node.

use zlayer_lease::ttl::AdaptiveTtlConfig;

use super::super::{Event, LivenessLimits};
use super::{Server, State};
use crate::record::{NodeId, Reason};

const NODE: NodeId = 1_000;

/// Return a server with a burst limit of two changes, and one idle node that may open its next
/// session.
fn settled() -> Server {
    let limits = LivenessLimits { changes_burst: 2, ..LivenessLimits::default() };
    let mut server = Server::with(AdaptiveTtlConfig::default(), limits);
    server.enrol(NODE);
    let session = server.open(NODE).0.session();
    server.pass(5_000);
    server.handle(Event::HandedOver { node: NODE, session });
    server.log.clear();
    server.folded.clear();
    server
}

#[test]
fn a_flapping_node_is_limited_to_one_change_per_second() {
    let mut server = settled();
    for _ in 0..500 {
        // Each round takes 20 ms, so all rounds take 10 s.
        let lease = server.open(NODE).0;
        server.pass(10);
        server.disconnect(&lease);
        server.pass(10);
    }
    assert!((10..=12).contains(&server.log.len()), "{} changes", server.log.len());
    // Each skipped change is counted once. The first open changes nothing, because the node was
    // Ready.
    server.pass(2_000);
    assert_eq!(server.log.last().map(|change| change.2), Some(State::Suspect));
    server.open(NODE);
    let folded: u32 = server.folded.iter().sum();
    assert_eq!(folded as usize + server.log.len(), 1_000);
    assert_eq!(server.engine.stats().changes_folded, u64::from(folded));
}

#[test]
fn a_burst_of_changes_after_a_quiet_period_is_recorded_immediately() {
    let mut server = settled();
    let lease = server.open_process(NODE, 2).0;
    server.disconnect(&lease);
    let changes: Vec<_> = server.log.iter().map(|change| (change.2, change.3)).collect();
    assert_eq!(
        changes,
        [(State::Ready, Reason::SessionOpened), (State::Suspect, Reason::ConnectionLost)]
    );
    assert_eq!(server.folded, [0, 0]);
}

#[test]
fn a_worker_that_restarts_quickly_gets_all_its_events() {
    let mut server = Server::new();
    server.enrol(NODE);
    for process in [1, 2] {
        let lease = server.open_process(NODE, process).0;
        server.handle(Event::Leaving { node: NODE, session: lease.session() });
    }
    server.open_process(NODE, 3);
    let changes: Vec<_> = server.log.iter().map(|change| change.2).collect();
    assert_eq!(changes, [State::Ready, State::Left, State::Ready, State::Left, State::Ready]);
    assert_eq!(server.folded, [0; 5]);
}

#[test]
fn a_change_that_was_undone_while_it_waited_is_not_recorded() {
    let mut server = settled();
    let mut lease = server.open(NODE).0;
    for _ in 0..2 {
        server.disconnect(&lease);
        lease = server.open(NODE).0;
    }
    // The node disconnected and reconnected twice; the second time exceeded the rate limit.
    let last = server.log.last().map(|change| change.2);
    assert_eq!((server.log.len(), last), (2, Some(State::Ready)));
    server.pass(3_000);
    assert_eq!(server.log.len(), 2, "it is Ready, as recorded");
    server.engine.check_invariants();
}

#[test]
fn an_expiry_is_never_rate_limited() {
    let limits = LivenessLimits {
        change_interval_ms: 3_600_000,
        changes_burst: 2,
        ..LivenessLimits::default()
    };
    let mut server = Server::with(AdaptiveTtlConfig::default(), limits);
    server.enrol(NODE);
    let lease = server.open(NODE).0;
    server.disconnect(&lease);
    let reopened = server.open(NODE).0;
    server.disconnect(&reopened);
    server.pass(21_000);
    assert_eq!(server.log.last().map(|change| change.2), Some(State::Unreachable));
    assert_eq!(server.folded.last(), Some(&2), "back and lost were not recorded");
}

#[test]
fn a_rejected_change_is_retried_without_using_the_rate_limit() {
    let mut server = settled();
    server.commits = false;
    let lease = server.open_process(NODE, 2).0;
    for _ in 0..3 {
        server.handle(Event::Committed { node: NODE, epoch: None });
        let epoch = server.epochs[&NODE];
        let refreshed =
            Event::Refreshed { node: NODE, liveness: State::Ready, epoch, incarnation: 1 };
        server.handle(refreshed);
        server.pass(200);
    }
    assert_eq!(server.log.len(), 4, "decided again at each tick");
    server.commit(NODE);
    server.commits = true;
    server.disconnect(&lease);
    assert_eq!(server.log.len(), 5);
    assert_eq!(server.folded, [0; 5]);
}

#[test]
fn a_node_that_never_connects_is_unreachable_when_its_first_lease_ends() {
    let mut server = Server::new();
    server.epochs.insert(NODE, 0);
    let begun = server.now;
    server.handle(Event::Enrolled { node: NODE, liveness: State::Suspect, epoch: 0 });
    assert_eq!(server.engine.view(NODE).and_then(|view| view.deadline), Some(begun.plus(30_000)));
    server.pass(29_900);
    assert!(server.log.is_empty());
    server.pass(1_100);
    let change = server.log.last().map(|change| (change.2, change.3));
    assert_eq!(change, Some((State::Unreachable, Reason::LeaseExpired)));
    assert_eq!(server.detail, "it has not connected since it enrolled");
    // The node may still connect later.
    server.open(NODE);
    assert_eq!(server.log.last().map(|change| change.2), Some(State::Ready));
}

#[test]
fn a_node_that_connects_in_time_is_ready() {
    let mut server = Server::new();
    server.epochs.insert(NODE, 0);
    let enrolled = Event::Enrolled { node: NODE, liveness: State::Suspect, epoch: 0 };
    server.handle(enrolled);
    server.pass(3_000);
    server.handle(enrolled);
    let lease = server.open(NODE).0;
    for _ in 0..5 {
        server.pass(9_000);
        server.beat(&lease);
    }
    assert_eq!(server.log.iter().map(|change| change.2).collect::<Vec<_>>(), [State::Ready]);
}

#[test]
fn the_first_session_replaces_the_enrolment_lease() {
    let mut server = Server::new();
    server.epochs.insert(NODE, 0);
    server.handle(Event::Enrolled { node: NODE, liveness: State::Suspect, epoch: 0 });
    server.pass(1_000);
    let opened = server.now;
    server.open(NODE);
    assert_eq!(server.engine.view(NODE).and_then(|view| view.deadline), Some(opened.plus(20_000)));
}

#[test]
fn a_departure_is_recorded_even_if_its_session_was_too_short_to_be() {
    let mut server = settled();
    let leave = |server: &mut Server| {
        let lease = server.open_process(NODE, server.next_session).0;
        server.handle(Event::Leaving { node: NODE, session: lease.session() });
        server.disconnect(&lease);
    };
    leave(&mut server);
    assert_eq!(server.log.last().map(|change| change.2), Some(State::Left));
    let proposals = server.log.len();
    // The worker connects and leaves within a second, and then waits until its departure is
    // recorded.
    leave(&mut server);
    assert_eq!(server.log.len(), proposals);
    server.pass(1_100);
    assert_eq!(
        (server.log.len(), server.log.last().map(|change| change.2)),
        (proposals + 1, Some(State::Left))
    );
    assert_eq!(server.folded.last(), Some(&1), "its return");
    server.pass(5_000);
    assert_eq!(server.log.len(), proposals + 1, "once");
}

#[test]
fn a_node_that_is_removed_while_a_change_waits_is_forgotten() {
    let mut server = settled();
    for _ in 0..3 {
        let lease = server.open(NODE).0;
        server.disconnect(&lease);
    }
    let proposals = server.log.len();
    server.handle(Event::Removed { node: NODE });
    server.pass(5_000);
    assert_eq!(server.log.len(), proposals);
    server.engine.check_invariants();
}
