//! Tests of the event log: classes, limits, reading, actors.

use super::super::{ClassCount, EVENTS_KEPT_MAX, EVENTS_KEPT_MIN, EventsQuery, State, events_kept};
use super::limits::fast;
use super::{HOUR, Log, Token, jti, redeem, transition};
use crate::command::{Command, Outcome, Refusal};
use crate::events::record::{EventClass, EventKind};
use crate::record::{Liveness, NodeId, Reason};

const MIN: u64 = EVENTS_KEPT_MIN as u64;

fn drain(node_id: NodeId, draining: bool) -> Command {
    Command::SetDraining {
        node_id,
        draining,
        force: false,
        keep_serving: false,
        reason: String::new(),
    }
}

/// Record `count` audit events, an even number.
fn audit(log: &mut Log, node_id: NodeId, count: u64) {
    for switch in 0..count {
        fast(log, drain(node_id, switch % 2 == 0));
    }
}

fn revisions(state: &State, query: &EventsQuery) -> Vec<u64> {
    state.events(query).events.iter().map(|event| event.revision).collect()
}

#[test]
fn the_newest_events_of_a_class_are_kept() {
    let (mut log, id) = Log::with_node();
    audit(&mut log, id, MIN + 500);
    log.state.check_invariants();
    // A token and a node came first. The token's audit event and the next 500 have been dropped.
    let recorded = MIN + 502;
    let page = log.state.events_after(0, 10);
    assert_eq!((page.first_kept, page.last_revision), (503, recorded));
    assert_eq!((page.events[0].revision, page.events[1].revision), (2, 503));
    let page = log.state.events_after(recorded - 3, usize::MAX);
    assert_eq!(
        page.events.iter().map(|event| event.revision).collect::<Vec<_>>(),
        [recorded - 2, recorded - 1, recorded]
    );
    for beyond in [recorded, recorded + 1, u64::MAX] {
        assert!(log.state.events_after(beyond, 10).events.is_empty());
    }
}

#[test]
fn repacking_changes_no_event_and_no_copy_of_the_state() {
    let (mut log, id) = Log::with_node();
    audit(&mut log, id, MIN + 500);
    let copy = log.state.clone();
    let before = log.state.events_after(0, usize::MAX);
    log.state.repack_events();
    log.state.check_invariants();
    assert_eq!(log.state.events_after(0, usize::MAX), before);
    assert_eq!(copy.events_after(0, usize::MAX), before);
}

#[test]
fn an_empty_event_log_has_a_page() {
    let page = State::new("zl".into()).events_after(0, 10);
    assert_eq!((page.events.len(), page.first_kept, page.last_revision), (0, 1, 0));
}

#[test]
fn ten_thousand_enrolments_keep_every_audit_event() {
    let mut log = Log::new();
    log.token(1, 20_000);
    let id = log.enrol(1, 1);
    audit(&mut log, id, 400);
    for key in 2..=10_001 {
        assert!(matches!(fast(&mut log, redeem(1, key)), Outcome::Redeemed { .. }));
        let items = vec![transition(999 + key, 0, Liveness::Ready, Reason::SessionOpened)];
        fast(&mut log, Command::Transition { items });
    }
    log.state.check_invariants();
    let classes = vec![EventClass::Audit];
    let page = log.state.events(&EventsQuery { classes, ..EventsQuery::all() });
    assert_eq!((page.events.len(), page.first_kept), (401, 1));
    assert!(page.events.iter().all(|event| event.kind.class() == EventClass::Audit));
    // The capacity has grown with the fleet, so nothing was dropped.
    let [of_audit, of_membership, of_liveness, _] = log.state.event_counts();
    assert_eq!(of_audit, ClassCount { class: EventClass::Audit, kept: 401, dropped: 0 });
    assert_eq!((of_membership.kept, of_membership.dropped), (10_001, 0));
    assert_eq!((of_liveness.kept, of_liveness.dropped), (10_000, 0));
}

#[test]
fn one_flapping_node_displaces_only_events_of_its_class() {
    let (mut log, id) = Log::with_node();
    let mut epoch = 0;
    while epoch < MIN * 2 {
        let items = (epoch..epoch + 5_000).map(|epoch| {
            let to = if epoch % 2 == 0 { Liveness::Ready } else { Liveness::Suspect };
            transition(id, epoch, to, Reason::SessionOpened)
        });
        fast(&mut log, Command::Transition { items: items.collect() });
        epoch += 5_000;
    }
    log.state.check_invariants();
    let [audit, membership, liveness, _] = log.state.event_counts();
    assert_eq!((audit.kept, audit.dropped), (1, 0));
    assert_eq!((membership.kept, membership.dropped), (1, 0));
    assert_eq!((liveness.kept, liveness.dropped), (MIN, MIN));
    // The log is complete from `first_kept` on. Older events are returned too if they are retained.
    let page = log.state.events_after(0, 3);
    assert_eq!(page.first_kept, MIN + 3);
    let shown: Vec<_> = page.events.iter().map(|event| (event.revision, event.kind)).collect();
    assert_eq!(
        shown,
        [(1, EventKind::TokenCreated), (2, EventKind::Enrolled), (MIN + 3, EventKind::Recovered),]
    );
}

#[test]
fn capacity_grows_with_the_fleet_between_two_bounds() {
    assert_eq!(events_kept(0), EVENTS_KEPT_MIN);
    assert_eq!(events_kept(5_000), EVENTS_KEPT_MIN);
    assert_eq!(events_kept(10_000), 20_000);
    assert_eq!(events_kept(usize::MAX), EVENTS_KEPT_MAX);
}

#[test]
fn events_are_read_from_either_end_and_by_class() {
    use EventClass::{Audit, Liveness as Lively, Membership};
    const NONE: [u64; 0] = [];
    let (mut log, id) = Log::with_node();
    log.shift(id, Liveness::Ready, Reason::SessionOpened, 7);
    audit(&mut log, id, 2);
    log.shift(id, Liveness::Left, Reason::Leaving, 0);
    let query = |classes: &[EventClass], after, before, limit| {
        let classes = classes.to_vec();
        revisions(&log.state, &EventsQuery { after, before, limit, classes, project: None })
    };
    assert_eq!(query(&[], 0, None, 9), [1, 2, 3, 4, 5, 6]);
    assert_eq!(query(&[Audit], 0, None, 9), [1, 4, 5]);
    assert_eq!(query(&[Membership, Lively], 0, None, 2), [2, 3]);
    assert_eq!(query(&[], 0, Some(u64::MAX), 2), [5, 6]);
    assert_eq!(query(&[Audit], 0, Some(5), 2), [1, 4]);
    assert_eq!(query(&[Audit], 1, Some(5), 9), [4]);
    assert_eq!(query(&[], 5, Some(3), 9), NONE);
    assert_eq!(query(&[], 0, Some(0), 9), NONE);
    assert_eq!(query(&[], 0, None, 0), NONE);
}

#[test]
fn events_name_the_actor_of_their_command() {
    let (mut log, id) = Log::with_node();
    let by = |command| Command::By { actor: "alice".into(), command: Box::new(command) };
    let now = log.now;
    for command in [
        Token::new(2, now + HOUR).create(),
        Command::RevokeToken { jti: jti(2) },
        drain(id, true),
        drain(id, false),
        Command::RemoveNode { node_id: id, force: false },
    ] {
        let plain = log.clone().apply(command.clone());
        assert_eq!(log.apply(by(command)), plain, "answers as that command does");
    }
    let note = Command::NoteServer {
        id: 7,
        raft_addr: "a:1".into(),
        api_addr: String::new(),
        levels: None,
    };
    log.apply(note);
    log.apply(by(Command::RemoveServer { id: 7 }));
    let actors: Vec<_> = log.events().into_iter().map(|event| (event.kind, event.actor)).collect();
    let shown: Vec<_> = actors.iter().map(|(kind, actor)| (*kind, actor.as_str())).collect();
    assert_eq!(
        shown,
        [
            (EventKind::TokenCreated, ""),
            (EventKind::Enrolled, ""),
            (EventKind::TokenCreated, "alice"),
            (EventKind::TokenRevoked, "alice"),
            (EventKind::DrainStarted, "alice"),
            (EventKind::DrainStopped, "alice"),
            (EventKind::Removed, "alice"),
            (EventKind::ServerJoined, ""),
            (EventKind::ServerRemoved, "alice"),
        ]
    );
}

#[test]
fn an_actor_is_part_of_the_hash() {
    let (log, id) = Log::with_node();
    let hash = |actor: &str| {
        let mut log = log.clone();
        let command = Box::new(drain(id, true));
        log.apply(Command::By { actor: actor.into(), command });
        log.state.hash()
    };
    assert_ne!(hash("alice"), hash("bob"));
}

#[test]
fn an_invalid_actor_is_refused_and_changes_nothing() {
    let (mut log, id) = Log::with_node();
    let by = |actor: &str, command| Command::By { actor: actor.into(), command: Box::new(command) };
    for actor in [String::new(), "x".repeat(129), "a\nb".into()] {
        let refused = log.refused(by(&actor, drain(id, true)));
        assert!(matches!(refused, Refusal::Invalid { ref field, .. } if field == "actor"));
    }
    let twice = by("alice", by("bob", drain(id, true)));
    assert!(matches!(log.refused(twice), Refusal::Invalid { ref field, .. } if field == "command"));
    let unknown = by("alice", drain(9, true));
    assert_eq!(log.refused(unknown), Refusal::NodeNotFound { node_id: 9 });
    assert_eq!(log.state.node(id).map(|node| node.draining), Some(false));
}
