//! Tests of leaving and stopping.

use super::*;

fn leave(harness: &mut Harness) -> (LinkId, ReportStatusRequest) {
    let (link, report) = harness.take_report();
    assert!(report.leaving);
    (link, report)
}

#[test]
fn leaving_is_reported_at_once_and_ends_with_its_answer() {
    let (mut harness, link, _) = Harness::connected(1, 1, 9_000);
    harness.feed(Input::Leave);
    assert_eq!(harness.state(), SessionState::Leaving);
    let (_, report) = leave(&mut harness);
    assert!(!harness.protocol.is_over());
    harness.ack(link, report.seq, 9_000);
    assert_eq!(harness.take(), [Effect::Close(link)]);
    assert!(harness.protocol.is_over() && harness.protocol.status().left);
    assert_eq!(harness.protocol.next_wakeup(), None);
}

#[test]
fn leaving_does_not_wait_for_a_beat_in_flight() {
    let (mut harness, link, _) = Harness::connected(1, 1, 1_000);
    harness.sleep(1_000);
    let (_, beat) = harness.take_report();
    harness.feed(Input::Leave);
    let (_, report) = leave(&mut harness);
    assert_eq!(report.seq, beat.seq + 1);
    harness.ack(link, beat.seq, 1_000);
    assert!(!harness.protocol.is_over(), "the beat's answer is not that to leaving");
    harness.ack(link, report.seq, 1_000);
    assert!(harness.protocol.status().left);
}

#[test]
fn a_worker_that_is_not_connected_dials_at_once_to_leave() {
    let (mut harness, link, _) = Harness::connected(2, 1, 9_000);
    harness.feed(Input::Ended(link, failure(FailureKind::Lost)));
    harness.take();
    harness.feed(Input::Leave);
    let (link, _) = harness.take_dial();
    harness.feed(Input::Opened(link));
    let (_, report) = leave(&mut harness);
    assert!(report.hello.is_some(), "hello and leaving in one");
    harness.ack(link, 1, 9_000);
    assert!(harness.protocol.status().left);
}

#[test]
fn a_leave_during_a_hello_is_reported_after_its_ack() {
    let mut harness = Harness::new(1, 1);
    let (link, _) = harness.take_dial();
    harness.feed(Input::Opened(link));
    assert!(!harness.take_report().1.leaving);
    harness.feed(Input::Leave);
    assert_eq!(harness.take(), []);
    harness.ack(link, 1, 9_000);
    let effects = harness.take();
    let report = effects.iter().find_map(|effect| match effect {
        Effect::Send(_, report) => Some(report.clone()),
        _ => None,
    });
    let report = report.unwrap();
    assert!(report.leaving && report.seq == 2);
    harness.ack(link, 2, 9_000);
    assert!(harness.protocol.status().left);
}

#[test]
fn a_leave_ends_the_dial_for_a_new_identity() {
    let (mut harness, old, _) = Harness::connected(1, 1, 9_000);
    harness.feed(Input::NewIdentity);
    let (new, _) = harness.take_dial();
    harness.feed(Input::Leave);
    assert_eq!(harness.pending.remove(0), Effect::Close(new));
    assert_eq!(leave(&mut harness).0, old);
    harness.feed(Input::NewIdentity);
    assert_eq!(harness.take(), []);
}

#[test]
fn a_leave_waits_for_the_hello_of_a_new_identity() {
    for is_answered in [true, false] {
        let (mut harness, old, _) = Harness::connected(1, 1, 9_000);
        harness.feed(Input::NewIdentity);
        let (new, _) = harness.take_dial();
        harness.feed(Input::Opened(new));
        harness.take_report();
        harness.feed(Input::Leave);
        assert_eq!(harness.take(), []);
        if is_answered {
            harness.ack(new, 1, 9_000);
        } else {
            harness.feed(Input::Ended(new, failure(FailureKind::Lost)));
        }
        harness.pending.retain(|effect| matches!(effect, Effect::Send(..) | Effect::Dial(..)));
        assert_eq!(leave(&mut harness).0, if is_answered { new } else { old });
    }
}

#[test]
fn an_unanswered_leave_is_repeated_over_another_server() {
    let (mut harness, old, server) = Harness::connected(2, 1, 9_000);
    harness.feed(Input::Leave);
    leave(&mut harness);
    harness.sleep(Timing::default().ack_timeout_ms);
    let effects = harness.take();
    let new = LinkId(old.0 + 1);
    assert_eq!(effects.last(), Some(&Effect::Dial(new, address((server + 1) % 2))));
    harness.feed(Input::Opened(new));
    leave(&mut harness);
    harness.ack(new, 1, 9_000);
    assert!(harness.take().contains(&Effect::Close(old)));
    assert!(harness.protocol.status().left);
}

#[test]
fn a_leave_whose_connection_is_lost_is_repeated_at_once() {
    let (mut harness, link, _) = Harness::connected(2, 1, 9_000);
    harness.feed(Input::Leave);
    leave(&mut harness);
    harness.feed(Input::Ended(link, failure(FailureKind::Lost)));
    assert!(matches!(harness.take().last(), Some(Effect::Dial(..))));
}

#[test]
fn a_refused_worker_just_stops() {
    let (mut harness, link, _) = Harness::connected(1, 1, 9_000);
    harness.feed(Input::Ended(link, failure(FailureKind::Removed)));
    harness.feed(Input::Leave);
    assert!(harness.protocol.is_over() && !harness.protocol.status().left);
    // A worker that is refused while it is leaving also stops.
    let (mut harness, link, _) = Harness::connected(1, 1, 9_000);
    harness.feed(Input::Leave);
    harness.feed(Input::Ended(link, failure(FailureKind::Refused)));
    assert!(harness.protocol.is_over() && !harness.protocol.status().left);
}

#[test]
fn stop_closes_everything_and_nothing_happens_after_it() {
    let (mut harness, old, _) = Harness::connected(1, 1, 9_000);
    harness.feed(Input::NewIdentity);
    let (new, _) = harness.take_dial();
    harness.feed(Input::Stop);
    assert_eq!(harness.take(), [Effect::Close(new), Effect::Close(old)]);
    assert_eq!(harness.state(), SessionState::Stopped);
    harness.feed(Input::Leave);
    harness.feed(Input::NewIdentity);
    harness.sleep(100_000);
    assert_eq!(harness.take(), []);
}
