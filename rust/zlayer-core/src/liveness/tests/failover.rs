//! Tests of a server that starts or takes over: it has node records, but no connections.

use super::super::{ExpiryHoldLimits, Granted};
use super::*;

/// Return a server that has loaded `nodes` Ready nodes with a recorded TTL of `ttl_ms`, and has
/// ticked once.
fn loaded(nodes: u64, ttl_ms: u64) -> Server {
    let mut server = Server::new();
    for node in 1_000..1_000 + nodes {
        server.load(node, State::Ready, ttl_ms);
    }
    server.handle(Event::Tick);
    server
}

fn deadline(server: &Server, node: NodeId) -> u64 {
    server.engine.view(node).unwrap().deadline.unwrap().since(server.now)
}

#[test]
fn a_loaded_node_gets_the_failover_window_or_its_ttl_and_grace_if_that_is_longer() {
    assert_eq!(deadline(&loaded(1, 10_000), 1_000), 300_000);
    assert_eq!(deadline(&loaded(1, 400_000), 1_000), 410_000);
}

#[test]
fn the_longest_ttl_of_any_record_counts_for_every_loaded_node() {
    // The node with id 1000 connected while the fleet was small, so its record has a TTL of 10 s. A
    // later response may have granted it the 400 s that the other node's record has, and TTLs in
    // such responses are not recorded.
    let mut server = Server::new();
    server.load(1_000, State::Ready, 10_000);
    server.load(1_001, State::Left, 400_000);
    server.handle(Event::Tick);
    assert_eq!(deadline(&server, 1_000), 410_000);
}

#[test]
fn the_deadlines_of_loaded_nodes_are_spread() {
    let server = loaded(10_000, 200_000);
    let deadlines: Vec<_> = (1_000..11_000).map(|node| deadline(&server, node)).collect();
    assert!(deadlines.is_sorted());
    assert_eq!(deadlines[0], 300_000);
    // 10,000 at 500 a second.
    assert!((319_900..=320_000).contains(&deadlines[9_999]), "{}", deadlines[9_999]);
}

#[test]
fn a_loaded_server_that_does_not_answer_is_suspect_at_once_and_keeps_its_lease() {
    let mut server = Server::new();
    for node in [1, 2, 3] {
        server.load(node, State::Ready, 10_000);
    }
    server.handle(Event::Tick);
    server.open(3);
    let before = deadline(&server, 2);
    for node in [2, 3, 4] {
        server.handle(Event::Unheard { node });
        // The event changes nothing if it is repeated, or if the node is connected or unknown.
        server.handle(Event::Unheard { node });
    }
    let proposals: Vec<_> =
        server.log.iter().map(|(_, node, to, reason)| (*node, *to, *reason)).collect();
    assert_eq!(proposals, [(2, State::Suspect, Reason::NotReconnected)]);
    assert_eq!(deadline(&server, 2), before);
    server.open(2);
    assert_eq!(server.log.last().map(|(_, node, to, _)| (*node, *to)), Some((2, State::Ready)));
}

#[test]
fn nodes_that_were_gone_stay_as_recorded_and_hold_no_lease() {
    let mut server = Server::new();
    server.load(1_000, State::Unreachable, 10_000);
    server.load(1_001, State::Left, 10_000);
    server.pass(700_000);
    assert_eq!(server.log, []);
    assert_eq!(server.engine.counts().leases, 0);
}

#[test]
fn a_loaded_node_that_reconnects_in_time_causes_no_transition() {
    let mut server = loaded(20, 10_000);
    server.pass(29_000);
    let leases: Vec<_> = (1_000..1_020).map(|node| server.open(node).0).collect();
    server.pass_beating(600_000, &leases);
    assert_eq!(server.log, [], "no line in the log for a failover that went well");
}

#[test]
fn a_loaded_node_that_comes_back_as_another_process_is_recorded() {
    let mut server = loaded(1, 10_000);
    server.open_process(1_000, 2);
    assert_eq!(server.log.len(), 1);
    assert_eq!(server.log[0].2, State::Ready);
    assert_eq!(server.other, [], "the process before it is no living duplicate");
}

#[test]
fn a_loaded_node_that_does_not_come_back_is_suspect_and_then_unreachable() {
    let mut server = loaded(1, 10_000);
    let start = server.now.0;
    server.pass(400_000);
    let (at, reason) = server.when(1_000, State::Suspect).unwrap();
    assert!((30_000..=30_200).contains(&(at - start)), "{}", at - start);
    assert_eq!(reason, Reason::NotReconnected);
    let (at, reason) = server.when(1_000, State::Unreachable).unwrap();
    assert!((300_000..=301_000).contains(&(at - start)), "{}", at - start);
    assert_eq!(reason, Reason::LeaseExpired);
    assert_eq!(server.log.len(), 2);
}

#[test]
fn the_reconnect_window_of_a_large_fleet_covers_the_spread() {
    let mut server = loaded(20_000, 400_000);
    let start = server.now.0;
    // The spread is 40 s, and the last workers get another 20 s to dial.
    server.pass(59_900);
    assert_eq!(server.log, []);
    server.pass(10_000);
    assert_eq!(server.log.len(), 20_000);
    assert!(server.log.iter().all(|&(at, _, _, _)| at - start >= 60_000));
}

#[test]
fn a_fresh_session_after_a_failover_has_an_ordinary_lease() {
    let mut server = loaded(1, 10_000);
    server.open(1_000);
    assert_eq!(deadline(&server, 1_000), 20_000);
}

#[test]
fn a_reconnect_counts_as_a_beat_and_is_paced_over_the_ttl() {
    let mut server = loaded(1_000, 20_000);
    let mut seconds = [0_u32; 21];
    for node in 1_000..2_000 {
        let (_, ack) = server.open(node);
        assert_eq!(ack.ttl_ms, 20_000);
        seconds[(ack.next_beat_in_ms / 1_000) as usize] += 1;
    }
    assert!(seconds.iter().all(|&beats| beats <= 52), "{seconds:?}");
}

#[test]
fn a_server_that_sleeps_while_it_waits_for_reconnects_waits_longer() {
    let mut server = loaded(1, 10_000);
    server.pass(20_000);
    server.sleep(60_000);
    server.pass(9_000);
    assert_eq!(server.log, []);
    server.pass(3_000);
    assert!(server.when(1_000, State::Suspect).is_some());
}

#[test]
fn many_loaded_nodes_that_stay_away_are_held_once() {
    let mut server = loaded(1_000, 20_000);
    let leases: Vec<_> = (1_600..2_000).map(|node| server.open(node).0).collect();
    server.pass_beating(350_000, &leases);
    assert_eq!(server.alarms(), 1);
    let unreachable = |server: &Server| {
        server.log.iter().filter(|&&(_, _, to, _)| to == State::Unreachable).count()
    };
    assert_eq!(unreachable(&server), 0);
    server.pass_beating(60_000, &leases);
    assert_eq!(unreachable(&server), 600);
    assert_eq!(server.alarms(), 1);
}

#[test]
fn a_few_loaded_nodes_that_stay_away_expire_without_an_alarm() {
    let mut server = loaded(1_000, 20_000);
    let leases: Vec<_> = (1_200..2_000).map(|node| server.open(node).0).collect();
    server.pass_beating(310_000, &leases);
    assert_eq!(server.alarms(), 0);
    assert_eq!(server.engine.counts().leases, 800);
}

#[test]
fn a_second_load_of_the_same_node_is_ignored() {
    let mut server = loaded(1, 10_000);
    server.load(1_000, State::Left, 10_000);
    assert_eq!(server.engine.counts().leases, 1);
}

#[test]
fn nodes_loaded_beyond_the_lease_limit_get_no_lease() {
    let limits = LivenessLimits {
        leases_max: 3,
        expiry_hold: ExpiryHoldLimits::default(),
        ..LivenessLimits::default()
    };
    let mut server = Server::with(AdaptiveTtlConfig::default(), limits);
    for node in 1_000..1_005 {
        server.load(node, State::Ready, 10_000);
    }
    server.handle(Event::Tick);
    assert_eq!(server.engine.counts().leases, 3);
    assert_eq!(server.engine.counts().nodes, 5);
}

#[test]
fn an_announced_session_keeps_the_loaded_lease_until_its_next_report() {
    let mut server = loaded(1, 10_000);
    let mut out = Vec::new();
    let session = SessionId(5);
    server
        .engine
        .adopt_session(server.now, 1_000, session, 1, Granted::default(), &mut out)
        .unwrap();
    server.perform(out);
    assert_eq!(deadline(&server, 1_000), 300_000, "its worker was told nothing");
    server.pass(120_000);
    assert_eq!(server.log, [], "it is there, and was never away");
    assert!(server.engine.view(1_000).unwrap().connected);
    let (_, ack) = server.open_session(1_000, session, 1).unwrap();
    assert_eq!((ack.ttl_ms, deadline(&server, 1_000)), (10_000, 20_000), "a beat like any");
    server.pass(21_000);
    assert_eq!(server.when(1_000, State::Unreachable).unwrap().1, Reason::LeaseExpired);
}

#[test]
fn the_failover_window_of_an_announced_session_starts_at_the_announcement() {
    let mut server = loaded(1, 10_000);
    server.pass(5_000);
    let mut out = Vec::new();
    // The earlier leader may have answered its worker until a moment ago.
    server
        .engine
        .adopt_session(server.now, 1_000, SessionId(5), 1, Granted::default(), &mut out)
        .unwrap();
    server.perform(out);
    assert_eq!(deadline(&server, 1_000), 300_000);
}

#[test]
fn an_announced_session_whose_connection_breaks_is_suspect_at_once() {
    let mut server = loaded(1, 10_000);
    let mut out = Vec::new();
    server
        .engine
        .adopt_session(server.now, 1_000, SessionId(5), 1, Granted::default(), &mut out)
        .unwrap();
    server.perform(out);
    server.handle(Event::Disconnected {
        node: 1_000,
        session: SessionId(5),
        end: ConnectionEnd::Closed,
    });
    assert_eq!(server.when(1_000, State::Suspect).unwrap().1, Reason::ConnectionLost);
    assert_eq!(deadline(&server, 1_000), 300_000);
}

#[test]
fn announced_sessions_keep_their_slots_and_new_sessions_get_the_free_ones() {
    // A fleet that fills the cap: 50 beats a second for 10 s.
    let mut server = loaded(500, 10_000);
    let start = server.now;
    let slot = |node: NodeId| start.plus((node - 999) * 20);
    for node in (1_000..1_500).filter(|node| node % 2 == 0) {
        let mut out = Vec::new();
        let session = SessionId(node);
        let slot = Some(slot(node));
        let granted = Granted { next_beat: slot, lease_ms: None };
        server.engine.adopt_session(start, node, session, 1, granted, &mut out).unwrap();
        server.perform(out);
        assert_eq!(server.engine.view(node).unwrap().next_beat, slot);
        assert_eq!(server.engine.view(node).unwrap().last_beat, None);
    }
    server.next_session = 2_000;
    let mut due = [0_u32; 11];
    for node in (1_000..1_500).filter(|node| node % 2 == 1) {
        let (_, ack) = server.open(node);
        due[(ack.next_beat_in_ms / 1_000) as usize] += 1;
    }
    assert!(due.iter().all(|&beats| beats <= 26), "{due:?}");
    server.now = slot(1_040);
    let (_, ack) = server.open_session(1_040, SessionId(1_040), 1).unwrap();
    assert_eq!(ack.next_beat_in_ms, 10_000, "one TTL after the slot that it had");
    // A worker that reconnects releases its slot, and is spread like any new session.
    let (_, ack) = server.open(1_042);
    assert_ne!(ack.next_beat_in_ms, 10_000);
}

/// Announce a session whose worker was last granted a lease of this length.
fn announce(server: &mut Server, node: NodeId, session: u64, lease_ms: u64) {
    let granted = Granted { next_beat: None, lease_ms: Some(lease_ms) };
    let mut out = Vec::new();
    server
        .engine
        .adopt_session(server.now, node, SessionId(session), 1, granted, &mut out)
        .unwrap();
    server.perform(out);
}

#[test]
fn an_announced_session_gets_the_longer_of_its_last_lease_and_the_present_one() {
    for (lease_ms, expected) in [(20_000, 20_000), (6_000, 20_000), (410_000, 410_000)] {
        let mut server = loaded(2, 10_000);
        server.pass(5_000);
        announce(&mut server, 1_000, 5, lease_ms);
        assert_eq!(deadline(&server, 1_000), expected);
        assert!(deadline(&server, 1_001) >= 295_000, "nothing is known of this one");
        server.pass(expected - 100);
        assert_eq!(server.when(1_000, State::Unreachable), None);
        server.pass(1_000);
        assert!(server.when(1_000, State::Unreachable).is_some());
    }
}

#[test]
fn a_worker_that_is_back_before_the_first_tick_keeps_its_ordinary_lease() {
    let mut server = Server::new();
    (1_000..1_003).for_each(|node| server.load(node, State::Ready, 10_000));
    server.open(1_000);
    announce(&mut server, 1_001, 50, 20_000);
    server.handle(Event::Tick);
    assert_eq!([deadline(&server, 1_000), deadline(&server, 1_001)], [20_000; 2]);
    assert!(deadline(&server, 1_002) >= 300_000);
}

#[test]
fn an_announced_lease_is_not_shortened_by_a_report_or_by_another_announcement() {
    let mut server = loaded(2, 10_000);
    announce(&mut server, 1_000, 5, 90_000);
    server.open_session(1_000, SessionId(5), 1).unwrap();
    assert_eq!(deadline(&server, 1_000), 90_000, "the answer may be lost");
    // Two servers hold a session of the same worker, and the server that it has left announces
    // first.
    announce(&mut server, 1_001, 6, 20_000);
    announce(&mut server, 1_001, 7, 90_000);
    assert_eq!(deadline(&server, 1_001), 90_000);
}

#[test]
fn an_announced_lease_is_extended_while_its_server_stalls() {
    let mut server = loaded(1, 10_000);
    announce(&mut server, 1_000, 5, 20_000);
    server.engine.extend(server.now, [(1_000, SessionId(5)), (1_000, SessionId(4))], 7_000);
    assert_eq!(deadline(&server, 1_000), 27_000);
}

#[test]
fn a_worker_that_died_during_the_election_has_an_ordinary_lease_too() {
    let mut server = Server::new();
    (1_000..1_002).for_each(|node| server.load(node, State::Ready, 10_000));
    for node in [1_000, 1_001] {
        server.handle(Event::ClosedLately { node, lease_ms: 20_000 });
    }
    server.handle(Event::Tick);
    server.pass(19_000);
    let lease = server.open(1_001).0;
    assert_eq!(server.log, [], "one of them had only moved to another server");
    server.pass_beating(2_000, &[lease]);
    assert!(server.when(1_000, State::Unreachable).is_some());
    assert_eq!(server.log.len(), 1);
}
