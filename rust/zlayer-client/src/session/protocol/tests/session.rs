//! Tests of a healthy session: the hello, heartbeat timing, report contents, new identities and
//! connection age.

use zlayer_wire::v1::{ReplicaReport, TaskOutcome};

use super::*;

#[test]
fn sends_the_hello_first_and_announces_the_session() {
    let mut harness = Harness::new(1, 1);
    assert_eq!(harness.state(), SessionState::Connecting);
    let (link, server) = harness.take_dial();
    harness.feed(Input::Opened(link));
    let (_, report) = harness.take_report();
    let hello = report.hello.unwrap();
    assert_eq!((report.seq, hello.incarnation, hello.version.as_str()), (1, 7, "1.2.3"));
    harness.ack(link, 1, 500);
    let connected = SessionEvent::Connected { server: "s0:1".into() };
    assert_eq!(harness.take(), [Effect::Emit(connected), Effect::Watch(link, 0)]);
    let status = harness.protocol.status();
    assert_eq!(status.state, SessionState::Connected);
    assert_eq!((status.server, status.ttl_ms), (Some(address(server)), TTL_MS));
    assert_eq!(status.next_beat, Some(harness.now.plus(500)));
    assert_eq!(status.lease_until, Some(harness.now.plus(TTL_MS + GRACE_MS)));
}

#[test]
fn beats_at_the_time_that_the_server_gave_and_not_before() {
    let (mut harness, link, _) = Harness::connected(1, 1, 3_000);
    for (n, pause) in [3_000, 700, 9_999, 20].into_iter().enumerate() {
        harness.sleep(pause - 1);
        assert_eq!(harness.take(), []);
        harness.sleep(1);
        let (_, report) = harness.take_report();
        assert_eq!((report.seq, report.hello), (n as u64 + 2, None));
        let next = [700, 9_999, 20, 1_000][n];
        harness.ack(link, report.seq, next);
    }
    assert_eq!((harness.protocol.status().beats, harness.protocol.status().acks), (5, 5));
}

#[test]
fn outcomes_of_tasks_are_reported_at_once_only_while_the_server_allows_it() {
    let (mut harness, link, _) = Harness::connected(1, 1, 9_000);
    let mut gaps = |outcomes: usize, may_report_at_once: bool| -> Vec<u64> {
        harness.sleep(5_000);
        let outcomes = vec![TaskOutcome::default(); outcomes];
        let replica_report = ReplicaReport { outcomes, ..ReplicaReport::default() };
        let gap = |_| {
            harness.feed(Input::Replicas(replica_report.clone()));
            let gap = harness.sleep_until_effect(1_000).unwrap();
            let (_, report) = harness.take_report();
            let answer = ReportStatusResponse { may_report_at_once, ..ack(report.seq, 9_000) };
            harness.feed(Input::Acked(link, answer));
            gap
        };
        (0..12).map(gap).collect()
    };
    assert_eq!(gaps(0, true)[1..], [110; 11]);
    assert_eq!(gaps(1, true)[1..], [2; 11]);
    assert_eq!(gaps(1, false)[1..], [110; 11]);
}

#[test]
fn only_a_server_that_has_offered_it_gets_the_short_form_of_healthy_replicas() {
    let mut harness = Harness::new(1, 1);
    let replica_report =
        || Input::Replicas(ReplicaReport { healthy: vec![7], ..ReplicaReport::default() });
    let forms = |report: Option<ReplicaReport>| {
        report.map(|report| (report.replicas.len(), report.healthy.len()))
    };
    harness.feed(replica_report());
    for reads_healthy in [true, false] {
        let (link, _) = harness.take_dial();
        harness.feed(Input::Opened(link));
        assert_eq!(forms(harness.take_report().1.replicas), Some((1, 0)), "the hello");
        harness.feed(Input::Acked(link, ReportStatusResponse { reads_healthy, ..ack(1, 9_000) }));
        harness.take();
        harness.feed(replica_report());
        harness.sleep_until_effect(1_000).unwrap();
        let expected = if reads_healthy { (0, 1) } else { (1, 0) };
        assert_eq!(forms(harness.take_report().1.replicas), Some(expected));
        harness.ack(link, 2, 9_000);
        harness.feed(Input::NewIdentity);
        harness.sleep_until_effect(5_000);
    }
}

#[test]
fn an_out_of_range_heartbeat_interval_is_clamped() {
    let (mut harness, link, _) = Harness::connected(1, 1, 0);
    harness.sleep(BEAT_MIN_MS - 1);
    assert_eq!(harness.take(), []);
    harness.sleep(1);
    let (_, report) = harness.take_report();
    harness.ack(link, report.seq, u64::MAX);
    assert_eq!(harness.sleep_until_effect(TTL_MS), Some(TTL_MS), "not after the TTL");
}

#[test]
fn an_ack_for_another_report_is_ignored() {
    let (mut harness, link, _) = Harness::connected(2, 1, 1_000);
    harness.sleep(1_000);
    let (_, report) = harness.take_report();
    harness.ack(link, report.seq - 1, 1_000);
    harness.ack(LinkId(99), report.seq, 1_000);
    harness.sleep(Timing::default().ack_timeout_ms);
    assert_eq!(harness.state(), SessionState::Connecting);
    assert_eq!(harness.protocol.status().unanswered, 1);
}

#[test]
fn resources_are_sent_on_change_and_with_each_hello() {
    let used = |cpu_millicores| Resources { cpu_millicores, ..Resources::default() };
    let (mut harness, link, _) = Harness::connected(1, 1, 1_000);
    harness.feed(Input::Resources(used(1)));
    assert_eq!(harness.take(), [], "no report of its own");
    let mut sent = Vec::new();
    for n in 0..4 {
        if n == 2 {
            harness.feed(Input::Resources(used(2)));
        }
        harness.sleep(1_000);
        let (_, report) = harness.take_report();
        sent.push(report.resources);
        harness.ack(link, report.seq, 1_000);
    }
    assert_eq!(sent, [Some(used(1)), None, Some(used(2)), None]);
    harness.feed(Input::Ended(link, failure(FailureKind::Lost)));
    harness.take();
    harness.sleep_until_effect(5_000).unwrap();
    let (link, _) = harness.take_dial();
    harness.feed(Input::Opened(link));
    assert_eq!(harness.take_report().1.resources, Some(used(2)), "the new server knows nothing");
}

#[test]
fn a_new_identity_gets_its_connection_before_the_old_one_goes() {
    let (mut harness, old, server) = Harness::connected(3, 1, 1_000);
    harness.feed(Input::NewIdentity);
    let (new, to) = harness.take_dial();
    assert_eq!(to, server);
    // Heartbeats continue on the old connection during the dial.
    harness.sleep(1_000);
    let (link, report) = harness.take_report();
    assert_eq!(link, old);
    harness.ack(old, report.seq, 1_000);
    harness.feed(Input::Opened(new));
    assert_eq!(harness.take_report().0, new);
    harness.ack(new, 1, 1_000);
    assert_eq!(harness.take(), [Effect::Close(old), Effect::Watch(new, 0)], "no event");
    assert_eq!(harness.protocol.status().reconnects, 1);
}

#[test]
fn a_worker_that_is_asked_to_move_leaves_its_server_only_for_one_that_answers() {
    for moves in [true, false] {
        let (mut harness, old, server) = Harness::connected(3, 1, 1_000);
        let to = (server + 1) % 3;
        for asked in ["", "elsewhere:1", &address(server), &address(to)] {
            assert_eq!(harness.take(), [], "it stays, and asks for nothing");
            harness.sleep(1_000);
            let (_, report) = harness.take_report();
            let answer = ReportStatusResponse { move_to: asked.into(), ..ack(report.seq, 1_000) };
            harness.feed(Input::Acked(old, answer));
        }
        let (new, dialled) = harness.take_dial();
        assert_eq!(dialled, to);
        if moves {
            harness.feed(Input::Opened(new));
            assert_eq!(harness.take_report().1.hello.unwrap().incarnation, 7);
            harness.ack(new, 1, 1_000);
            assert_eq!(harness.take(), [Effect::Close(old), Effect::Watch(new, 0)], "no event");
            assert_eq!(harness.protocol.status().server, Some(address(to)));
        } else {
            harness.feed(Input::Ended(new, failure(FailureKind::Lost)));
            harness.sleep(1_000);
            let (link, report) = harness.take_report();
            harness.ack(link, report.seq, 1_000);
            assert_eq!((link, harness.take()), (old, vec![]), "it is not tried again");
        }
        assert_eq!(harness.state(), SessionState::Connected);
    }
}

#[test]
fn the_old_session_may_end_while_the_new_hello_waits() {
    let (mut harness, old, _) = Harness::connected(1, 1, 1_000);
    harness.feed(Input::NewIdentity);
    let (new, _) = harness.take_dial();
    harness.feed(Input::Opened(new));
    harness.take();
    // The server ends the old session, because this process's new session has superseded it.
    harness.feed(Input::Ended(old, failure(FailureKind::Refused)));
    harness.ack(new, 1, 1_000);
    assert_eq!(harness.take(), [Effect::Watch(new, 0)]);
    assert_eq!(harness.state(), SessionState::Connected);
}

#[test]
fn an_identity_that_changes_twice_ends_up_with_the_newest() {
    let (mut harness, _, _) = Harness::connected(1, 1, 5_000);
    harness.feed(Input::NewIdentity);
    let (first, _) = harness.take_dial();
    harness.feed(Input::Opened(first));
    harness.take();
    harness.feed(Input::NewIdentity);
    let effects = harness.take();
    let second = LinkId(first.0 + 1);
    assert_eq!(effects, [Effect::Close(first), Effect::Dial(second, address(0))]);
}

#[test]
fn a_refused_new_identity_leaves_the_session_alone() {
    let (mut harness, old, _) = Harness::connected(1, 1, 9_000);
    harness.feed(Input::NewIdentity);
    let (new, _) = harness.take_dial();
    harness.feed(Input::Ended(new, failure(FailureKind::Refused)));
    assert_eq!(harness.take(), []);
    assert_eq!(harness.state(), SessionState::Connected);
    assert_eq!(harness.protocol.status().last_error.as_deref(), Some("s0:1: Refused"));
    harness.sleep(9_000);
    assert_eq!(harness.take_report().0, old);
    // Once the old session is lost too, the worker dials immediately instead of waiting for the
    // slow retry.
    harness.feed(Input::Ended(old, failure(FailureKind::Lost)));
    assert!(matches!(harness.take().last(), Some(Effect::Dial(..))));
}

#[test]
fn an_aged_connection_is_replaced_at_once_on_the_same_server_without_an_event() {
    let (mut harness, old, server) = Harness::connected(3, 1, 1_000);
    harness.feed(Input::Ended(old, failure(FailureKind::Aged)));
    let (new, to) = harness.take_dial();
    assert_eq!(to, server);
    harness.feed(Input::Opened(new));
    harness.take();
    harness.ack(new, 1, 1_000);
    assert_eq!(harness.take(), [Effect::Watch(new, 0)]);
}

#[test]
fn the_watch_is_resumed_from_the_last_revision() {
    let (mut harness, link, _) = Harness::connected(1, 1, 9_000);
    harness.feed(Input::Assigned(link, 42));
    assert_eq!(events(&harness.take()), [&SessionEvent::Assignments { revision: 42 }]);
    harness.feed(Input::WatchEnded(link, failure(FailureKind::Lost)));
    assert!(harness.sleep_until_effect(Timing::default().backoff_base_ms).is_some());
    assert_eq!(harness.take(), [Effect::Watch(link, 42)]);
    // The watch also resumes from that revision on a new connection.
    harness.feed(Input::Ended(link, failure(FailureKind::Lost)));
    harness.take();
    harness.sleep_until_effect(5_000).unwrap();
    let (new, _) = harness.connect(1_000);
    assert!(harness.take().contains(&Effect::Watch(new, 42)));
}
