//! Tests of the worker's session with a manual clock.

use super::timing::BACKOFF_MAX_MS;
use super::*;
use crate::Ms;
use crate::rng::{SimRng, Stream};

struct Fixture {
    worker: Worker,
    rng: SimRng,
    now: Ms,
}

impl Fixture {
    fn new(bugs: WorkerBugs) -> Self {
        let worker = Worker::new(1_000, 7, 0, bugs);
        Self { worker, rng: SimRng::new(1, Stream::Workers), now: 1_000 }
    }

    fn handle(&mut self, input: Input) -> Vec<Action> {
        let mut actions = Vec::new();
        self.worker.handle(self.now, input, &mut self.rng, &mut actions);
        actions
    }

    /// Let time pass up to the next actions, and return them.
    fn wait(&mut self) -> Vec<Action> {
        for _ in 0..10 {
            self.now = self.now.max(self.worker.next_wakeup().unwrap_or(self.now));
            let actions = self.handle(Input::Tick);
            if !actions.is_empty() {
                return actions;
            }
        }
        Vec::new()
    }

    /// Open a session over link 1, whose next heartbeat is due `next_ms` later.
    fn connected(next_ms: Ms, bugs: WorkerBugs) -> Self {
        let mut fixture = Self::new(bugs);
        assert_eq!(fixture.handle(Input::Tick), [Action::Dial(1)]);
        let hello = Report { seq: 1, hello: true, leaving: false };
        assert_eq!(fixture.handle(Input::Opened(1)), [Action::Send(1, hello)]);
        assert_eq!(fixture.handle(Input::Acked(1, answer(1, next_ms))), []);
        fixture
    }

    fn without_bugs(next_ms: Ms) -> Self {
        Self::connected(next_ms, WorkerBugs::default())
    }
}

fn answer(seq: u32, next_beat_in_ms: u64) -> Answer {
    let ttl_ms = 10_000;
    let grace_ms = 10_000;
    Answer { seq, ttl_ms, grace_ms, next_beat_in_ms, reconnect_spread_ms: 400, lease_end: 0 }
}

fn beat(seq: u32) -> Report {
    Report { seq, hello: false, leaving: false }
}

#[test]
fn sends_heartbeats_at_the_times_given_by_the_server() {
    let mut fixture = Fixture::without_bugs(4_000);
    assert_eq!(fixture.wait(), [Action::Send(1, beat(2))]);
    assert_eq!(fixture.now, 5_000);
    fixture.now += 10;
    assert_eq!(fixture.handle(Input::Acked(1, answer(2, 9_990))), []);
    assert_eq!(fixture.wait(), [Action::Send(1, beat(3))]);
    assert_eq!(fixture.now, 15_000);
}

#[test]
fn an_unanswered_beat_is_resent_over_another_link_after_two_seconds() {
    let mut fixture = Fixture::without_bugs(4_000);
    fixture.wait();
    assert_eq!(fixture.wait(), [Action::Dial(2)]);
    assert_eq!(fixture.now, 7_000);
    fixture.handle(Input::Opened(2));
    // The new session is open before the old link is closed.
    assert_eq!(fixture.handle(Input::Acked(2, answer(1, 500))), [Action::Close(1)]);
    assert_eq!(fixture.wait(), [Action::Send(2, beat(2))]);
    assert_eq!(fixture.now, 7_500);
}

#[test]
fn an_answer_on_the_old_link_cancels_the_new_dial() {
    let mut fixture = Fixture::without_bugs(4_000);
    fixture.wait();
    assert_eq!(fixture.wait(), [Action::Dial(2)]);
    assert_eq!(fixture.handle(Input::Acked(1, answer(2, 5_000))), [Action::Close(2)]);
}

#[test]
fn a_late_answer_counts_from_the_sending_of_its_beat() {
    for (trusts_late_answers, beats_at) in [(false, 15_000), (true, 23_000)] {
        let mut fixture =
            Fixture::connected(4_000, WorkerBugs { trusts_late_answers, ..WorkerBugs::default() });
        fixture.wait();
        fixture.now = 13_000;
        fixture.handle(Input::Acked(1, answer(2, 10_000)));
        assert_eq!(fixture.wait(), [Action::Send(1, beat(3))]);
        assert_eq!(fixture.now, beats_at);
    }
    // Even if that time is long past, the worker does not send in a tight loop.
    let mut fixture = Fixture::without_bugs(4_000);
    fixture.wait();
    fixture.now = 60_000;
    fixture.handle(Input::Acked(1, answer(2, 10_000)));
    fixture.wait();
    assert_eq!(fixture.now, 60_020);
}

#[test]
fn redials_within_the_spread_and_before_the_next_beat() {
    let mut longest = 0;
    for seed in 0..200 {
        let mut fixture = Fixture::without_bugs(300);
        fixture.rng = SimRng::new(seed, Stream::Workers);
        fixture.handle(Input::Ended(1, Ending::Lost));
        assert_eq!(fixture.wait(), [Action::Dial(2)]);
        longest = longest.max(fixture.now - 1_000);
    }
    assert!((250..=300).contains(&longest), "{longest}");
}

#[test]
fn backoff_is_capped_and_allows_several_dials_within_the_lease() {
    let mut fixture = Fixture::without_bugs(9_000);
    fixture.handle(Input::Ended(1, Ending::Lost));
    let mut dials = 0;
    while fixture.now < 300_000 {
        let [Action::Dial(link)] = fixture.wait()[..] else { panic!("it dials") };
        dials += u32::from(fixture.now < 21_000);
        let before = fixture.now;
        fixture.handle(Input::Ended(link, Ending::Lost));
        let wait_ms = fixture.worker.next_wakeup().map_or(0, |at| at - before);
        assert!(wait_ms <= BACKOFF_MAX_MS, "{wait_ms}");
    }
    assert!(dials >= 5, "{dials} dials before the lease ends");
}

#[test]
fn a_refusal_is_retried_slowly() {
    let mut fixture = Fixture::without_bugs(4_000);
    assert_eq!(fixture.handle(Input::Ended(1, Ending::Refused)), []);
    let [Action::Dial(_)] = fixture.wait()[..] else { panic!("it dials") };
    assert!((30_000..=60_000).contains(&(fixture.now - 1_000)), "{}", fixture.now);
}

#[test]
fn a_refusal_caused_by_an_abandoned_hello_is_not_final() {
    for (believes_refusals, waits) in [(false, 0..=400), (true, 30_000..=60_000)] {
        let mut fixture =
            Fixture::connected(4_000, WorkerBugs { believes_refusals, ..WorkerBugs::default() });
        fixture.wait();
        assert_eq!(fixture.wait(), [Action::Dial(2)]);
        fixture.handle(Input::Opened(2));
        // The second hello is not answered in time, and the first link recovers.
        fixture.handle(Input::Acked(1, answer(2, 9_000)));
        assert_eq!(fixture.wait(), [Action::Close(2)]);
        let before = fixture.now;
        fixture.handle(Input::Ended(1, Ending::Refused));
        let [Action::Dial(3)] = fixture.wait()[..] else { panic!("it dials") };
        assert!(waits.contains(&(fixture.now - before)), "{}", fixture.now - before);
    }
}

#[test]
fn a_new_certificate_opens_a_second_link_before_the_first_closes() {
    let mut fixture = Fixture::without_bugs(9_000);
    assert_eq!(fixture.handle(Input::NewIdentity), [Action::Dial(2)]);
    fixture.handle(Input::Opened(2));
    assert_eq!(fixture.handle(Input::Acked(2, answer(1, 500))), [Action::Close(1)]);
    assert_eq!(fixture.wait(), [Action::Send(2, beat(2))]);
}

#[test]
fn a_leaving_report_is_sent_immediately_and_its_answer_ends_the_session() {
    let mut fixture = Fixture::without_bugs(9_000);
    let goodbye = Report { seq: 2, hello: false, leaving: true };
    assert_eq!(fixture.handle(Input::Leave), [Action::Send(1, goodbye)]);
    assert_eq!(fixture.handle(Input::Acked(1, answer(2, 0))), [Action::Close(1)]);
    assert!(fixture.worker.is_over());
    assert_eq!(fixture.handle(Input::Tick), []);
}
