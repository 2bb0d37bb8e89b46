//! Machines that claim a node, and nodes that come back with a token.

use super::*;
use crate::node::machine::{Machine, MachineChoice};

const FIRST: Machine = Machine { id: 1, boot: 1, folder: 1, address: 1 };
const SECOND: Machine = Machine { id: 2, boot: 2, folder: 1, address: 2 };

fn claimed() -> (Log, NodeId) {
    let (mut log, node_id) = Log::with_node();
    log.raise_level(crate::feature_level::MIN_RUNNING);
    log.apply(Command::ClaimNode { node_id, epoch: 0, holder: None, machine: FIRST });
    log.shift(node_id, Liveness::Ready, Reason::SessionOpened, 7);
    (log, node_id)
}

#[test]
fn a_claim_is_void_if_the_node_has_changed_since_it_was_judged() {
    let (mut log, node_id) = claimed();
    for (epoch, holder, after) in
        [(1, None, FIRST), (0, Some(FIRST), FIRST), (1, Some(FIRST), SECOND)]
    {
        log.apply(Command::ClaimNode { node_id, epoch, holder, machine: SECOND });
        assert_eq!(log.state.node(node_id).unwrap().machine, Some(after));
    }
    assert!(!log.kinds().contains(&EventKind::MachineChanged), "it has no volumes");
}

#[test]
fn a_node_that_two_machines_claim_is_disputed_until_one_is_chosen() {
    for (choice, winner, loser) in
        [(MachineChoice::Current, FIRST, SECOND), (MachineChoice::Refused, SECOND, FIRST)]
    {
        let (mut log, node_id) = claimed();
        log.refused(Command::ChooseMachine { node_id, choice });
        for _ in 0..2 {
            log.apply(Command::RefuseMachine { node_id, machine: SECOND, address: "::2".into() });
        }
        assert_eq!(log.state.node(node_id).unwrap().dispute().unwrap().address, "::2");
        log.apply(Command::ChooseMachine { node_id, choice });
        let node = log.state.node(node_id).unwrap();
        assert_eq!(node.dispute(), None);
        assert_eq!(
            (node.machine, node.other_machine.as_ref().unwrap().machine),
            (Some(winner), loser)
        );
        let events = [EventKind::Joined, EventKind::IdentityCopied, EventKind::MachineChosen];
        assert!(log.kinds().ends_with(&events));
    }
}

#[test]
fn readmission_takes_one_use_of_a_valid_token() {
    let (mut log, node_id) = claimed();
    let readmit = |token, old, new| Command::Readmit {
        jti: jti(token),
        node_id,
        old_key_hash: key_hash(old),
        certificate: certificate(new, new, 48 * HOUR),
    };
    log.refused(readmit(2, 1, 2));
    log.token(2, 1);
    assert_eq!(log.refused(readmit(2, 9, 2)), Refusal::KeyUnknown { node_id });
    for _ in 0..2 {
        assert_eq!(log.apply(readmit(2, 1, 2)), Outcome::Done);
    }
    assert!(matches!(log.refused(readmit(2, 2, 3)), Refusal::TokenUsedUp { .. }));
    assert_eq!(log.apply(readmit(1, 1, 3)), Outcome::IdentityCopied, "an old copy stays out");
    log.apply(Command::RemoveNode { node_id, force: false });
    assert_eq!(log.refused(readmit(1, 2, 3)), Refusal::NodeNotFound { node_id });
}
