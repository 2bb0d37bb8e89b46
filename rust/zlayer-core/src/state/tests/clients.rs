//! Tests of clients, which are identities without a lease, and of the grants of clients and nodes.

use super::{Log, Token, redeem, renew};
use crate::access::grant::{GRANTS_MAX, Grant};
use crate::command::{Command, Outcome, Refusal};
use crate::events::record::EventKind;
use crate::record::{NodeId, TokenRole};

fn grants(texts: &[&str]) -> Vec<Grant> {
    texts.iter().map(|text| text.parse().unwrap()).collect()
}

fn token(number: u64, role: TokenRole, allowed: &[&str]) -> Command {
    let mut command = Token { uses_max: 9, ..Token::new(number, 3_600_000) }.create();
    if let Command::CreateToken { role: token_role, grants: granted, .. } = &mut command {
        *token_role = role;
        *granted = grants(allowed);
    }
    command
}

fn set(node_id: NodeId, add: &[&str], remove: &[&str]) -> Command {
    Command::SetGrants { node_id, add: grants(add), remove: grants(remove) }
}

#[test]
fn a_client_has_an_identity_but_is_not_a_node() {
    let mut log = Log::at_level(3);
    log.apply(token(1, TokenRole::Client, &["kv:r:app/"]));
    log.apply(token(2, TokenRole::Worker, &[]));
    let client = log.enrol(1, 1);
    let worker = log.enrol(2, 2);
    assert_ne!(client, worker);
    assert_eq!(log.state.nodes().map(|node| node.id).collect::<Vec<_>>(), [worker]);
    assert!(log.state.is_client(client) && !log.state.is_client(worker));
    let record = log.state.identity(client).unwrap();
    assert_eq!((record.name.as_str(), &record.grants), ("client-1000", &grants(&["kv:r:app/"])));
    assert!(matches!(log.apply(redeem(1, 1)), Outcome::Redeemed { first: false, .. }));
    assert_eq!(log.apply(renew(client, 1, 11)), Outcome::Done);
    assert_eq!(log.apply(renew(client, 1, 12)), Outcome::IdentityCopied);
    let image = serde_json::to_vec(&log.state).unwrap();
    log.state = serde_json::from_slice(&image).unwrap();
    log.state.check_invariants();
    log.state.check_contents().unwrap();
    let rename = Command::SetName { node_id: client, name: "billing".into() };
    assert_eq!(log.apply(rename), Outcome::Done);
    assert_eq!(log.apply(Command::RemoveNode { node_id: client, force: false }), Outcome::Done);
    assert!(log.state.is_removed(client) && !log.state.is_removed(worker));
    assert_eq!(log.apply(redeem(1, 11)), Outcome::Refused { refusal: Refusal::KeyInUse });
    // Watchers of nodes see none of these kinds of event.
    let kinds = log.events().into_iter().filter(|event| event.node_id == client);
    let kinds: Vec<_> = kinds.map(|event| event.kind).collect();
    let expected = [
        EventKind::ClientEnrolled,
        EventKind::IdentityCopied,
        EventKind::ClientRenamed,
        EventKind::ClientRemoved,
    ];
    assert_eq!(kinds, expected);
}

#[test]
fn grants_come_from_the_token_and_can_be_changed() {
    let mut log = Log::at_level(3);
    log.apply(token(1, TokenRole::Worker, &["lock:a"]));
    let id = log.enrol(1, 1);
    let node_grants = |log: &Log| log.state.node(id).unwrap().grants.clone();
    assert_eq!(node_grants(&log), grants(&["lock:a"]));
    log.apply(set(id, &["kv:rw:b", "nodes:read"], &["lock:a"]));
    assert_eq!(node_grants(&log), grants(&["kv:rw:b", "nodes:read"]));
    let event = log.events().last().unwrap().clone();
    assert_eq!(event.kind, EventKind::GrantsChanged);
    assert_eq!(event.detail, "+kv:rw:b, +nodes:read, -lock:a");
    let revision = log.state.revision();
    log.apply(set(id, &["nodes:read"], &["lock:x"]));
    assert_eq!(node_grants(&log), grants(&["kv:rw:b", "nodes:read"]));
    assert_eq!(log.state.revision(), revision, "nothing has changed");
    let many: Vec<String> = (0..GRANTS_MAX).map(|n| format!("lock:{n}")).collect();
    let many: Vec<&str> = many.iter().map(String::as_str).collect();
    assert!(matches!(log.refused(set(id, &many, &[])), Refusal::Invalid { .. }));
    assert_eq!(log.refused(set(1_500, &[], &[])), Refusal::NodeNotFound { node_id: 1_500 });
}
