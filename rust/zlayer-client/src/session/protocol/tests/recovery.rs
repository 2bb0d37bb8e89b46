//! Tests of failures, and of how quickly the session recovers from them.

use super::*;

fn ack_timeout_ms() -> u64 {
    Timing::default().ack_timeout_ms
}

#[test]
fn a_beat_without_an_answer_is_repeated_over_the_next_server_well_within_the_grace() {
    let (mut harness, old, server) = Harness::connected(3, 1, TTL_MS);
    let lease_until = harness.protocol.status().lease_until.unwrap();
    harness.sleep(TTL_MS);
    harness.take_report();
    assert_eq!(harness.sleep_until_effect(60_000), Some(ack_timeout_ms()));
    let effects = harness.take();
    let why = format!("no answer to a heartbeat within {} ms", ack_timeout_ms());
    let next = number(&harness.protocol.servers.next());
    assert_ne!(next, server);
    let new = LinkId(old.0 + 1);
    let gone = Effect::Emit(SessionEvent::Disconnected { why });
    assert_eq!(
        effects,
        [gone, Effect::Dial(new, address(next))],
        "at once, and the old one is kept"
    );
    harness.feed(Input::Opened(new));
    assert!(harness.take_report().1.hello.is_some(), "the hello counts as the beat");
    assert_eq!(lease_until.since(harness.now), GRACE_MS - ack_timeout_ms());
    harness.ack(new, 1, 1_000);
    assert_eq!(harness.take()[0], Effect::Close(old));
    assert_eq!(harness.protocol.status().lapses, 0);
}

#[test]
fn a_late_ack_cancels_the_new_dial() {
    let (mut harness, old, _) = Harness::connected(3, 1, 1_000);
    harness.sleep(1_000);
    let (_, report) = harness.take_report();
    harness.sleep(ack_timeout_ms());
    let new = LinkId(old.0 + 1);
    assert!(matches!(harness.take().last(), Some(Effect::Dial(link, _)) if *link == new));
    harness.ack(old, report.seq, 1_000);
    let effects = harness.take();
    assert!(matches!(effects[0], Effect::Emit(SessionEvent::Connected { .. })));
    assert_eq!(effects[1..], [Effect::Close(new)]);
    assert_eq!(harness.state(), SessionState::Connected);
    harness.sleep(1_000);
    assert_eq!(harness.take_report().0, old);
}

#[test]
fn an_answer_that_comes_after_the_hello_lets_the_hello_win() {
    let (mut harness, old, _) = Harness::connected(3, 1, 1_000);
    harness.sleep(1_000);
    let (_, report) = harness.take_report();
    harness.sleep(ack_timeout_ms());
    let new = LinkId(old.0 + 1);
    harness.feed(Input::Opened(new));
    harness.take();
    harness.ack(old, report.seq, 1_000);
    assert!(!harness.take().contains(&Effect::Close(new)));
    harness.ack(new, 1, 1_000);
    assert!(harness.take().contains(&Effect::Close(old)));
}

#[test]
fn two_dead_servers_do_not_use_up_the_lease() {
    for seed in 0..500 {
        let (mut harness, ..) = Harness::connected(3, seed, TTL_MS);
        let lease_until = harness.protocol.status().lease_until.unwrap();
        harness.sleep(TTL_MS);
        harness.take();
        let mut dials = 0;
        // The old server is silent, and so is the first one that is dialled; each dial hangs.
        let link = loop {
            harness.sleep_until_effect(60_000).unwrap();
            let dialled = harness.take().into_iter().find_map(|effect| match effect {
                Effect::Dial(link, _) => Some(link),
                _ => None,
            });
            dials += u32::from(dialled.is_some());
            if let Some(link) = dialled.filter(|_| dials == 2) {
                break link;
            }
        };
        harness.feed(Input::Opened(link));
        assert!(harness.take_report().1.hello.is_some());
        let spare = lease_until.since(harness.now);
        assert!(spare > 2_000, "seed {seed}: the hello comes {spare} ms before the lease's end");
    }
}

#[test]
fn a_lost_connection_is_followed_by_a_random_wait_within_the_spread_and_the_next_beat() {
    for (next_beat, bound) in [(9_000, 4_000), (1_500, 1_500)] {
        let mut waits = Vec::new();
        for seed in 0..400 {
            let (mut harness, link, server) = Harness::connected(3, seed, next_beat);
            harness.feed(Input::Ended(link, failure(FailureKind::Lost)));
            let waited = if events(&harness.take()).is_empty() {
                panic!("no event");
            } else {
                harness.sleep_until_effect(60_000).unwrap()
            };
            waits.push(waited);
            assert_ne!(harness.take_dial().1, server);
        }
        assert!(waits.iter().all(|wait| *wait <= bound), "{waits:?}");
        let least = waits.iter().min().unwrap();
        let most = waits.iter().max().unwrap();
        assert!(*least < bound / 20 && *most > bound - bound / 20, "{least}..{most} of {bound}");
    }
}

#[test]
fn the_workers_of_a_lost_server_spread_over_all_others() {
    for is_silent in [false, true] {
        let mut by_distance = [0; 7];
        for seed in 0..1_200 {
            let (mut harness, link, server) = Harness::connected(7, seed, 1_000);
            if !is_silent {
                harness.feed(Input::Ended(link, failure(FailureKind::Lost)));
            }
            harness.sleep(1_000 + ack_timeout_ms());
            let dialled = harness.take().into_iter().find_map(|effect| match effect {
                Effect::Dial(_, to) => Some(number(&to)),
                _ => None,
            });
            by_distance[(dialled.unwrap() + 7 - server) % 7] += 1;
        }
        assert_eq!(by_distance[0], 0);
        assert!(by_distance[1..].iter().all(|count| (150..250).contains(count)), "{by_distance:?}");
    }
}

#[test]
fn a_beat_in_flight_when_the_connection_is_lost_is_repeated_at_once() {
    let (mut harness, link, _) = Harness::connected(3, 1, 1_000);
    harness.sleep(1_000);
    harness.take();
    harness.feed(Input::Ended(link, failure(FailureKind::Lost)));
    assert!(matches!(harness.take().last(), Some(Effect::Dial(..))));
}

#[test]
fn failed_dials_rotate_servers_with_a_backoff_that_a_success_resets() {
    let timing = Timing::default();
    let mut harness = Harness::new(3, 5);
    let (mut link, mut server) = harness.take_dial();
    for n in 0..12 {
        harness.feed(Input::Ended(link, failure(FailureKind::Lost)));
        harness.take();
        let waited = harness.sleep_until_effect(u64::MAX).unwrap_or(0);
        assert!(
            waited <= (timing.backoff_base_ms << n).min(timing.backoff_max_ms),
            "{n}: {waited}"
        );
        let (next, to) = harness.take_dial();
        assert_eq!(to, (server + 1) % 3);
        link = next;
        server = to;
    }
    assert_eq!(
        harness.protocol.status().last_error,
        Some(format!("s{}:1: Lost", (server + 2) % 3))
    );
    harness.feed(Input::Opened(link));
    harness.take();
    harness.ack(link, 1, 1_000);
    harness.take();
    assert_eq!(harness.protocol.status().last_error, None);
    harness.feed(Input::NewIdentity);
    let (link, _) = harness.take_dial();
    harness.feed(Input::Ended(link, failure(FailureKind::Lost)));
    harness.take();
    assert!(harness.sleep_until_effect(60_000).unwrap() <= timing.backoff_base_ms);
}

#[test]
fn after_a_long_outage_every_server_is_dialled_within_the_shortest_lease_of_a_new_leader() {
    for servers in [1, 3, 5] {
        let (mut harness, mut link, _) = Harness::connected(servers, 1, 1_000);
        let mut dialled = Vec::new();
        for _ in 0..200 {
            harness.feed(Input::Ended(link, failure(FailureKind::Lost)));
            harness.pending.retain(|effect| matches!(effect, Effect::Dial(..)));
            harness.sleep_until_effect(u64::MAX);
            link = harness.take_dial().0;
            dialled.push(harness.now);
        }
        let rounds = dialled.windows(servers + 1).map(|round| round[servers].since(round[0]));
        let longest = rounds.max().unwrap();
        assert!(2 * longest <= TTL_MS + GRACE_MS, "{servers} servers: {longest} ms");
    }
}

#[test]
fn a_dial_that_hangs_is_given_up() {
    let mut harness = Harness::new(2, 1);
    let (link, server) = harness.take_dial();
    harness.sleep_until_effect(Timing::default().dial_timeout_ms).unwrap();
    assert_eq!(harness.take()[0], Effect::Close(link));
    // A dial whose hello gets no response times out too.
    harness.sleep_until_effect(60_000);
    let (link, next) = harness.take_dial();
    assert_ne!(server, next);
    harness.sleep(100);
    harness.feed(Input::Opened(link));
    harness.take();
    harness.sleep_until_effect(Timing::default().dial_timeout_ms - 100).unwrap();
    assert_eq!(harness.take()[0], Effect::Close(link));
    // A late ack on the abandoned link has no effect.
    harness.ack(link, 1, 1_000);
    assert_eq!(harness.state(), SessionState::Connecting);
}

#[test]
fn a_removed_worker_emits_refused_and_dials_rarely() {
    let (mut harness, link, _) = Harness::connected(2, 1, 1_000);
    harness.feed(Input::Ended(link, failure(FailureKind::Removed)));
    let refused = SessionEvent::Refused { why: "Removed".into(), removed: true, superseded: false };
    assert_eq!(harness.take(), [Effect::Emit(refused.clone())]);
    assert_eq!(harness.state(), SessionState::Removed);
    let slow = Timing::default().slow_retry_ms;
    for _ in 0..5 {
        let waited = harness.sleep_until_effect(u64::MAX).unwrap();
        assert!((slow / 2..=slow).contains(&waited), "{waited}");
        let (link, _) = harness.take_dial();
        // A server that is down meanwhile changes nothing.
        harness.feed(Input::Ended(link, failure(FailureKind::Lost)));
        assert_eq!(harness.take(), []);
        assert_eq!(harness.state(), SessionState::Removed);
    }
    // After a new enrolment, the worker connects again.
    harness.feed(Input::NewIdentity);
    harness.connect(1_000);
    assert_eq!(harness.state(), SessionState::Connected);
}

#[test]
fn a_worker_refused_at_its_first_hello_emits_refused() {
    let mut harness = Harness::new(1, 1);
    let (link, _) = harness.take_dial();
    harness.feed(Input::Opened(link));
    harness.take();
    harness.feed(Input::Ended(link, failure(FailureKind::Refused)));
    let refused =
        SessionEvent::Refused { why: "Refused".into(), removed: false, superseded: false };
    assert_eq!(harness.take(), [Effect::Emit(refused)]);
    assert_eq!(harness.state(), SessionState::Refused);
    // The worker keeps retrying, because the cluster may accept it later.
    harness.sleep_until_effect(u64::MAX).unwrap();
    harness.connect(1_000);
    assert_eq!(harness.state(), SessionState::Connected);
}

#[test]
fn the_end_of_a_superseded_watch_does_not_cancel_the_new_session() {
    let (mut harness, old, _) = Harness::connected(2, 1, 1_000);
    harness.sleep(1_000);
    harness.take();
    harness.sleep(ack_timeout_ms());
    let new = LinkId(old.0 + 1);
    harness.feed(Input::Opened(new));
    harness.take();
    // The old connection's streams end in any order.
    harness.feed(Input::WatchEnded(old, failure(FailureKind::Refused)));
    harness.feed(Input::Ended(old, failure(FailureKind::Refused)));
    assert_eq!(harness.take(), []);
    harness.ack(new, 1, 1_000);
    assert_eq!(harness.state(), SessionState::Connected);
}

#[test]
fn a_watch_that_is_refused_ends_the_session() {
    let (mut harness, link, _) = Harness::connected(1, 1, 1_000);
    harness.feed(Input::WatchEnded(link, failure(FailureKind::Removed)));
    assert_eq!(harness.take()[0], Effect::Close(link));
    assert_eq!(harness.state(), SessionState::Removed);
}

#[test]
fn a_report_after_the_lease_could_have_ended_is_counted() {
    let (mut harness, link, _) = Harness::connected(1, 1, 1_000);
    harness.feed(Input::Ended(link, failure(FailureKind::Lost)));
    harness.take();
    // Jump past the end of the lease, as if the process had been frozen.
    harness.now = harness.now.plus(TTL_MS + GRACE_MS + 1);
    harness.feed(Input::Tick);
    harness.connect(1_000);
    assert_eq!(harness.protocol.status().lapses, 1);
}

#[test]
fn an_answer_that_is_read_late_is_counted_from_the_sending_of_its_report() {
    let (mut harness, link, _) = Harness::connected(1, 1, 8_000);
    harness.sleep(8_000);
    harness.take_report();
    let sent = harness.now;
    // The process is stopped with the answer in its socket, and goes on 9 s later.
    harness.now = sent.plus(9_000);
    harness.ack(link, 2, TTL_MS);
    harness.take();
    // The lease ends 20 s after the heartbeat was sent, and the ack took 9 s. Waiting a whole TTL
    // from the ack would leave only one second of the lease, so the wait counts from `sent`.
    assert_eq!(harness.protocol.status().next_beat, Some(sent.plus(TTL_MS)));

    // After an ack that took longer than the TTL, the next heartbeat follows after the minimum
    // interval.
    harness.sleep_to(sent.plus(TTL_MS));
    harness.take();
    let sent = harness.now;
    harness.now = sent.plus(TTL_MS + 5_000);
    harness.ack(link, 3, TTL_MS);
    assert_eq!(harness.protocol.status().next_beat, Some(harness.now.plus(BEAT_MIN_MS)));
}

/// Make a session whose beat is not answered, and whose next hello is not answered and abandoned.
fn with_abandoned_hello() -> (Harness, LinkId) {
    let (mut harness, link, _) = Harness::connected(1, 1, 1_000);
    harness.sleep(1_000);
    harness.take_report();
    harness.sleep(2_000);
    let dialled = harness
        .take()
        .into_iter()
        .find_map(|effect| match effect {
            Effect::Dial(link, _) => Some(link),
            _ => None,
        })
        .unwrap();
    harness.feed(Input::Opened(dialled));
    harness.take_report();
    // The old connection comes back to life; the hello's answer never comes.
    harness.ack(link, 2, 9_000);
    harness.take();
    let until = harness.now.plus(5_000);
    while harness.protocol.has_sent_hello() && harness.now < until {
        harness.sleep(50);
    }
    assert!(!harness.protocol.has_sent_hello(), "it was given up");
    (harness, link)
}

#[test]
fn a_session_that_its_own_hello_superseded_comes_back_at_once() {
    let (mut harness, link) = with_abandoned_hello();
    harness.take();
    harness.feed(Input::Ended(link, failure(FailureKind::Superseded)));
    assert_ne!(harness.state(), SessionState::Refused);
    let waited = harness.sleep_until_effect(GRACE_MS).unwrap();
    assert!(waited <= 4_000, "{waited} ms");
}

#[test]
fn a_session_superseded_by_another_process_never_reconnects() {
    let (mut harness, link, _) = Harness::connected(1, 1, 9_000);
    harness.feed(Input::Ended(link, failure(FailureKind::Superseded)));
    assert_eq!(harness.state(), SessionState::Refused);
    harness.take();
    assert!(harness.sleep_until_effect(3_600_000).is_none(), "it fights for the session");
}

#[test]
fn a_copied_identity_gives_up_even_during_a_reconnect() {
    let (mut harness, link, _) = Harness::connected(1, 1, 9_000);
    harness.feed(Input::Ended(link, failure(FailureKind::Aged)));
    let (next, _) = harness.take_dial();
    harness.feed(Input::Ended(next, failure(FailureKind::Copied)));
    assert_eq!(harness.state(), SessionState::Refused);
    harness.take();
    assert!(harness.sleep_until_effect(3_600_000).is_none());
}

#[test]
fn an_abandoned_hello_is_followed_by_a_heartbeat() {
    let (mut harness, link) = with_abandoned_hello();
    harness.sleep(BEAT_MIN_MS);
    let effects = harness.take();
    let beat = |effect: &Effect| matches!(effect, Effect::Send(on, _) if *on == link);
    assert!(effects.iter().any(beat), "{effects:?}");
}

#[test]
fn a_session_fails_over_to_an_announced_server() {
    let (mut harness, link, _) = Harness::connected(1, 1, TTL_MS);
    let announced = vec!["s7:1".to_owned(), "s0:1".to_owned()];
    harness.feed(Input::ServerList(LinkId(link.0 + 9), vec!["s8:1".into()]));
    assert_eq!(harness.take(), [], "of another link");
    harness.feed(Input::ServerList(link, announced.clone()));
    assert_eq!(
        harness.take(),
        [Effect::Emit(SessionEvent::Servers { servers: announced.clone() })]
    );
    harness.feed(Input::ServerList(link, announced));
    assert_eq!(harness.take(), [], "the same again");
    // The repeated server list counts as a probe. Let time pass, because a connection that is lost
    // right after a probe is redialled without a delay.
    harness.sleep(2_000);
    harness.feed(Input::Ended(link, failure(FailureKind::Lost)));
    harness.take();
    harness.sleep_until_effect(60_000);
    assert_eq!(harness.take_dial().1, 7);
}

#[test]
fn only_a_recently_probed_worker_reconnects_without_jitter() {
    let waits = |lists: usize, pause_ms: u64| {
        (0..20).any(|seed| {
            let (mut harness, link, _) = Harness::connected(1, seed, TTL_MS);
            harness.protocol.spread_ms = 5_000;
            (0..lists).for_each(|_| harness.feed(Input::ServerList(link, vec!["s0:1".into()])));
            harness.sleep(pause_ms);
            harness.feed(Input::Ended(link, Failure::lost("closed")));
            !harness.take().iter().any(|effect| matches!(effect, Effect::Dial(..)))
        })
    };
    assert!(!waits(2, 0));
    assert!(waits(1, 0), "the first list is no probe");
    assert!(waits(2, 2_000), "that probe was answered");
}
