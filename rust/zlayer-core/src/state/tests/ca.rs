//! CA rotation: it advances only after every member has caught up.

use super::{Log, Token, redeem, renew};
use crate::command::{Command, Outcome};
use crate::record::NodeId;
use crate::record::ca_rotation::{CaStage, CaWaiting};
use crate::time::UnixMs;

fn start(next: &str) -> Command {
    Command::StartCaRotation {
        previous: "old".into(),
        next: next.into(),
        sealed_key: "box".into(),
        spread_ms: 5,
    }
}

fn note_server(id: NodeId) -> Command {
    let raft_addr = format!("h{id}:1");
    let api_addr = String::new();
    Command::NoteServer { id, raft_addr, api_addr, levels: None }
}

/// Two servers, a node, and a token that has one use left.
fn cluster() -> (Log, NodeId) {
    let mut log = Log::at_level(3);
    log.apply(note_server(1));
    log.apply(note_server(2));
    log.apply(Token { uses_max: 2, ..Token::new(1, 3_600_000) }.create());
    let node = log.enrol(1, 1);
    (log, node)
}

fn report_stage(log: &mut Log, stage: CaStage) {
    for id in [1, 2] {
        assert_eq!(log.apply(Command::NoteServerCa { id, stage }), Outcome::Done);
    }
}

/// Return the time within which a node must renew its newest certificate.
fn due(log: &Log, node: NodeId) -> Option<u64> {
    let newest = log.state.node(node).unwrap().certificates.last().unwrap();
    log.state.renewal_due(node, newest.not_after_ms)
}

fn confirm(log: &mut Log, node_ids: &[NodeId]) {
    let node_ids = node_ids.to_vec();
    assert_eq!(log.apply(Command::ConfirmCertificates { node_ids }), Outcome::Done);
}

#[test]
fn a_token_that_was_signed_before_the_servers_trust_both_is_waited_for() {
    let (mut log, _) = cluster();
    log.apply(start("new"));
    log.token(2, 1);
    report_stage(&mut log, CaStage::Trust);
    log.now += 9_000;
    log.token(3, 1);
    log.now += 2_000;
    log.token(4, 1);
    assert_eq!(log.state.ca_waiting().tokens.len(), 3, "all but the last one");
}

#[test]
fn a_stage_waits_for_servers_nodes_and_tokens() {
    let (mut log, node) = cluster();
    assert_eq!(log.apply(start("new")), Outcome::Done);
    assert_eq!(log.apply(start("new")), Outcome::Done, "a repeat");
    log.refused(start("another"));
    // A certificate of a server that does not trust the next CA yet does not count.
    log.apply(renew(node, 1, 2));
    let waiting = log.state.ca_waiting();
    assert_eq!((waiting.servers, waiting.nodes), (vec![1, 2], vec![node]));
    assert_eq!(waiting.tokens.len(), 1);
    assert_eq!(due(&log, node), None);
    log.refused(Command::AdvanceCaRotation { stage: CaStage::Trust });
    report_stage(&mut log, CaStage::Trust);
    assert_eq!(due(&log, node), Some(5));
    log.apply(renew(node, 2, 3));
    assert_eq!(due(&log, node), None);
    assert_eq!(log.state.renewal_due(node, UnixMs(1)), Some(5), "it came with another one");
    let second = log.enrol(1, 9);
    let waiting = log.state.ca_waiting();
    assert_eq!(waiting.nodes, [node, second], "the answers may be lost");
    assert!(waiting.tokens.is_empty(), "the token is used up");
    confirm(&mut log, &[node, second]);
    assert_eq!(log.state.ca_waiting(), CaWaiting::default());
    let image = serde_json::to_vec(&log.state).unwrap();
    log.state = serde_json::from_slice(&image).unwrap();
    log.state.check_contents().unwrap();

    assert_eq!(log.apply(Command::AdvanceCaRotation { stage: CaStage::Trust }), Outcome::Done);
    log.refused(Command::AdvanceCaRotation { stage: CaStage::Trust });
    log.refused(Command::CancelCaRotation {}); // The next CA may have signed.
    report_stage(&mut log, CaStage::Trust);
    assert_eq!(log.state.ca_waiting().servers, [1, 2], "of an earlier stage");
    report_stage(&mut log, CaStage::Sign);
    assert_eq!(log.state.ca_waiting().nodes, [node, second]);
    log.apply(renew(node, 3, 4));
    confirm(&mut log, &[node, second]);
    assert_eq!(log.state.ca_waiting().nodes, [second], "it came with its old certificate");
    log.apply(renew(second, 9, 10));
    confirm(&mut log, &[second]);
    assert_eq!(log.state.ca_waiting(), CaWaiting::default());
    assert_eq!(log.apply(Command::AdvanceCaRotation { stage: CaStage::Sign }), Outcome::Done);
    assert_eq!((log.state.ca_rotation(), log.state.ca_certificate()), (None, "new"));
    log.state.check_invariants();
    // A server that has not seen the rotation end would start the next one from the old CA.
    log.refused(start("third"));
}

#[test]
fn an_absent_node_stops_blocking_the_rotation_once_its_certificate_cannot_be_renewed() {
    let (mut log, node) = cluster();
    log.apply(start("new"));
    report_stage(&mut log, CaStage::Trust);
    assert_eq!(log.state.ca_waiting().nodes, [node]);
    let ends = log.state.node(node).unwrap().certificates[0].not_after_ms.0;
    log.now = ends + 7 * 24 * 3_600_000;
    log.apply(note_server(1));
    assert_eq!(log.state.ca_waiting(), CaWaiting::default(), "it can't be renewed any more");
    log.apply(Command::RemoveServer { id: 2 });
    assert_eq!(log.apply(Command::CancelCaRotation {}), Outcome::Done);
    assert_eq!((log.state.ca_rotation(), log.state.ca_certificate()), (None, "old"));
    assert_eq!(log.apply(redeem(1, 1)), log.apply(redeem(1, 1)));
}
