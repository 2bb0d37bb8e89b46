//! A session that goes well: hello, beats at the server's pace, what each report carries, new identities, age.

use zlayer_wire::v1::{ReplicaReport, TaskOutcome};

use super::*;

#[test]
fn sends_the_hello_first_and_announces_the_session() {
    let mut bench = Bench::new(1, 1);
    assert_eq!(bench.state(), SessionState::Connecting);
    let (link, server) = bench.take_dial();
    bench.give(Input::Opened(link));
    let (_, report) = bench.take_report();
    let hello = report.hello.unwrap();
    assert_eq!((report.seq, hello.incarnation, hello.version.as_str()), (1, 7, "1.2.3"));
    bench.ack(link, 1, 500);
    let connected = SessionEvent::Connected { server: "s0:1".into() };
    assert_eq!(bench.take(), [Effect::Emit(connected), Effect::Watch(link, 0)]);
    let status = bench.protocol.status();
    assert_eq!(status.state, SessionState::Connected);
    assert_eq!((status.server, status.ttl_ms), (Some(address(server)), TTL_MS));
    assert_eq!(status.next_beat, Some(bench.now.plus(500)));
    assert_eq!(status.lease_until, Some(bench.now.plus(TTL_MS + GRACE_MS)));
}

#[test]
fn beats_at_the_time_that_the_server_gave_and_not_before() {
    let (mut bench, link, _) = Bench::connected(1, 1, 3_000);
    for (n, pause) in [3_000, 700, 9_999, 20].into_iter().enumerate() {
        bench.sleep(pause - 1);
        assert_eq!(bench.take(), []);
        bench.sleep(1);
        let (_, report) = bench.take_report();
        assert_eq!((report.seq, report.hello), (n as u64 + 2, None));
        let next = [700, 9_999, 20, 1_000][n];
        bench.ack(link, report.seq, next);
    }
    assert_eq!((bench.protocol.status().beats, bench.protocol.status().acks), (5, 5));
}

#[test]
fn outcomes_of_tasks_are_reported_at_once_only_while_the_server_allows_it() {
    let (mut bench, link, _) = Bench::connected(1, 1, 9_000);
    let mut gaps = |outcomes: usize, may_report_at_once: bool| -> Vec<u64> {
        bench.sleep(5_000);
        let outcomes = vec![TaskOutcome::default(); outcomes];
        let news = ReplicaReport { outcomes, ..ReplicaReport::default() };
        let gap = |_| {
            bench.give(Input::Replicas(news.clone()));
            let gap = bench.sleep_until_asked(1_000).unwrap();
            let (_, report) = bench.take_report();
            let answer = ReportStatusResponse { may_report_at_once, ..ack(report.seq, 9_000) };
            bench.give(Input::Acked(link, answer));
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
    let mut bench = Bench::new(1, 1);
    let news = || Input::Replicas(ReplicaReport { healthy: vec![7], ..ReplicaReport::default() });
    let forms = |report: Option<ReplicaReport>| {
        report.map(|report| (report.replicas.len(), report.healthy.len()))
    };
    bench.give(news());
    for reads_healthy in [true, false] {
        let (link, _) = bench.take_dial();
        bench.give(Input::Opened(link));
        assert_eq!(forms(bench.take_report().1.replicas), Some((1, 0)), "the hello");
        bench.give(Input::Acked(link, ReportStatusResponse { reads_healthy, ..ack(1, 9_000) }));
        bench.take();
        bench.give(news());
        bench.sleep_until_asked(1_000).unwrap();
        let expected = if reads_healthy { (0, 1) } else { (1, 0) };
        assert_eq!(forms(bench.take_report().1.replicas), Some(expected));
        bench.ack(link, 2, 9_000);
        bench.give(Input::NewIdentity);
        bench.sleep_until_asked(5_000);
    }
}

#[test]
fn a_faulty_pace_is_kept_within_bounds() {
    let (mut bench, link, _) = Bench::connected(1, 1, 0);
    bench.sleep(BEAT_MIN_MS - 1);
    assert_eq!(bench.take(), []);
    bench.sleep(1);
    let (_, report) = bench.take_report();
    bench.ack(link, report.seq, u64::MAX);
    assert_eq!(bench.sleep_until_asked(TTL_MS), Some(TTL_MS), "not after the TTL");
}

#[test]
fn an_answer_to_another_report_is_no_answer() {
    let (mut bench, link, _) = Bench::connected(2, 1, 1_000);
    bench.sleep(1_000);
    let (_, report) = bench.take_report();
    bench.ack(link, report.seq - 1, 1_000);
    bench.ack(LinkId(99), report.seq, 1_000);
    bench.sleep(Timing::default().ack_timeout_ms);
    assert_eq!(bench.state(), SessionState::Connecting);
    assert_eq!(bench.protocol.status().unanswered, 1);
}

#[test]
fn resources_travel_when_they_changed_and_with_each_hello() {
    let used = |cpu_millicores| Resources { cpu_millicores, ..Resources::default() };
    let (mut bench, link, _) = Bench::connected(1, 1, 1_000);
    bench.give(Input::Resources(used(1)));
    assert_eq!(bench.take(), [], "no report of its own");
    let mut sent = Vec::new();
    for n in 0..4 {
        if n == 2 {
            bench.give(Input::Resources(used(2)));
        }
        bench.sleep(1_000);
        let (_, report) = bench.take_report();
        sent.push(report.resources);
        bench.ack(link, report.seq, 1_000);
    }
    assert_eq!(sent, [Some(used(1)), None, Some(used(2)), None]);
    bench.give(Input::Ended(link, failure(FailureKind::Lost)));
    bench.take();
    bench.sleep_until_asked(5_000).unwrap();
    let (link, _) = bench.take_dial();
    bench.give(Input::Opened(link));
    assert_eq!(bench.take_report().1.resources, Some(used(2)), "the new server knows nothing");
}

#[test]
fn a_new_identity_gets_its_connection_before_the_old_one_goes() {
    let (mut bench, old, server) = Bench::connected(3, 1, 1_000);
    bench.give(Input::NewIdentity);
    let (new, to) = bench.take_dial();
    assert_eq!(to, server);
    // The old one goes on meanwhile.
    bench.sleep(1_000);
    let (link, report) = bench.take_report();
    assert_eq!(link, old);
    bench.ack(old, report.seq, 1_000);
    bench.give(Input::Opened(new));
    assert_eq!(bench.take_report().0, new);
    bench.ack(new, 1, 1_000);
    assert_eq!(bench.take(), [Effect::Close(old), Effect::Watch(new, 0)], "no event");
    assert_eq!(bench.protocol.status().reconnects, 1);
}

#[test]
fn a_worker_that_is_asked_to_move_leaves_its_server_only_for_one_that_answers() {
    for moves in [true, false] {
        let (mut bench, old, server) = Bench::connected(3, 1, 1_000);
        let to = (server + 1) % 3;
        for asked in ["", "elsewhere:1", &address(server), &address(to)] {
            assert_eq!(bench.take(), [], "it stays, and asks for nothing");
            bench.sleep(1_000);
            let (_, report) = bench.take_report();
            let answer = ReportStatusResponse { move_to: asked.into(), ..ack(report.seq, 1_000) };
            bench.give(Input::Acked(old, answer));
        }
        let (new, dialled) = bench.take_dial();
        assert_eq!(dialled, to);
        if moves {
            bench.give(Input::Opened(new));
            assert_eq!(bench.take_report().1.hello.unwrap().incarnation, 7);
            bench.ack(new, 1, 1_000);
            assert_eq!(bench.take(), [Effect::Close(old), Effect::Watch(new, 0)], "no event");
            assert_eq!(bench.protocol.status().server, Some(address(to)));
        } else {
            bench.give(Input::Ended(new, failure(FailureKind::Lost)));
            bench.sleep(1_000);
            let (link, report) = bench.take_report();
            bench.ack(link, report.seq, 1_000);
            assert_eq!((link, bench.take()), (old, vec![]), "it is not tried again");
        }
        assert_eq!(bench.state(), SessionState::Connected);
    }
}

#[test]
fn the_old_session_may_end_while_the_new_hello_waits() {
    let (mut bench, old, _) = Bench::connected(1, 1, 1_000);
    bench.give(Input::NewIdentity);
    let (new, _) = bench.take_dial();
    bench.give(Input::Opened(new));
    bench.take();
    // "Another session of this node took over": this process's own.
    bench.give(Input::Ended(old, failure(FailureKind::Refused)));
    bench.ack(new, 1, 1_000);
    assert_eq!(bench.take(), [Effect::Watch(new, 0)]);
    assert_eq!(bench.state(), SessionState::Connected);
}

#[test]
fn an_identity_that_changes_twice_ends_up_with_the_newest() {
    let (mut bench, _, _) = Bench::connected(1, 1, 5_000);
    bench.give(Input::NewIdentity);
    let (first, _) = bench.take_dial();
    bench.give(Input::Opened(first));
    bench.take();
    bench.give(Input::NewIdentity);
    let effects = bench.take();
    let second = LinkId(first.0 + 1);
    assert_eq!(effects, [Effect::Close(first), Effect::Dial(second, address(0))]);
}

#[test]
fn a_refused_new_identity_leaves_the_session_alone() {
    let (mut bench, old, _) = Bench::connected(1, 1, 9_000);
    bench.give(Input::NewIdentity);
    let (new, _) = bench.take_dial();
    bench.give(Input::Ended(new, failure(FailureKind::Refused)));
    assert_eq!(bench.take(), []);
    assert_eq!(bench.state(), SessionState::Connected);
    assert_eq!(bench.protocol.status().last_error.as_deref(), Some("s0:1: Refused"));
    bench.sleep(9_000);
    assert_eq!(bench.take_report().0, old);
    // Without it, the slow retry would be too slow.
    bench.give(Input::Ended(old, failure(FailureKind::Lost)));
    assert!(matches!(bench.take().last(), Some(Effect::Dial(..))));
}

#[test]
fn an_aged_connection_is_replaced_at_once_on_the_same_server_without_an_event() {
    let (mut bench, old, server) = Bench::connected(3, 1, 1_000);
    bench.give(Input::Ended(old, failure(FailureKind::Aged)));
    let (new, to) = bench.take_dial();
    assert_eq!(to, server);
    bench.give(Input::Opened(new));
    bench.take();
    bench.ack(new, 1, 1_000);
    assert_eq!(bench.take(), [Effect::Watch(new, 0)]);
}

#[test]
fn the_watch_is_resumed_from_the_last_revision() {
    let (mut bench, link, _) = Bench::connected(1, 1, 9_000);
    bench.give(Input::Assigned(link, 42));
    assert_eq!(events(&bench.take()), [&SessionEvent::Assignments { revision: 42 }]);
    bench.give(Input::WatchEnded(link, failure(FailureKind::Lost)));
    assert!(bench.sleep_until_asked(Timing::default().backoff_base_ms).is_some());
    assert_eq!(bench.take(), [Effect::Watch(link, 42)]);
    // And over a new connection.
    bench.give(Input::Ended(link, failure(FailureKind::Lost)));
    bench.take();
    bench.sleep_until_asked(5_000).unwrap();
    let (new, _) = bench.connect(1_000);
    assert!(bench.take().contains(&Effect::Watch(new, 42)));
}
