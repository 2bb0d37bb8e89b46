//! Tests of refused requests: from non-members, for another receiver, or undecodable. They have no
//! effect.

use bytes::Bytes;

use super::rig::{Cluster, create_token, hash, stopped};
use crate::replicated::rpc::envelope::{self, Envelope};
use crate::replicated::rpc::messages;
use crate::replicated::rpc::transport::RequestKind;
use crate::replicated::types::{Vote, log_id};
use crate::{ControlLog, PeerRefusal, Replicated};

/// Sends an empty request to a server, with a certificate of node `proved`.
async fn send_empty(
    server: &Replicated,
    proved: u64,
    envelope: &Envelope,
) -> Result<(), PeerRefusal> {
    let request = envelope.seal(|_| Ok(())).unwrap();
    let answer = server.handle(proved, request).await;
    match envelope::read_answer(&answer, |get| get.raw(get.0.len()).map(drop)) {
        Ok(()) => Ok(()),
        Err(envelope::AnswerError::Refused(refusal)) => Err(refusal),
        Err(envelope::AnswerError::Unreadable(reason)) => panic!("{reason}"),
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn requests_with_a_wrong_identity_are_refused_with_a_reason() {
    let cluster = Cluster::steady().formed(3).await;
    cluster.token().await;
    cluster.converge().await;
    let server = cluster.server(1);
    let two = cluster.server(2);
    let peer_client = &two.engine_for_test().peer_client;
    let store = server.engine_for_test().peer_client.store;
    let right = peer_client.envelope(RequestKind::Hello, 1, store);
    assert_eq!(send_empty(&server, 2, &right).await, Ok(()));
    let cluster_id = Envelope { cluster_id: "zl-other".into(), ..right.clone() };
    let refusal = send_empty(&server, 2, &cluster_id).await.unwrap_err();
    assert_eq!(
        refusal.to_string(),
        "this server belongs to cluster zl-test, the request is for zl-other"
    );
    let target = Envelope { to: 3, ..right.clone() };
    let refused = Err(PeerRefusal::WrongTarget { expected: 1, found: 3 });
    assert_eq!(send_empty(&server, 2, &target).await, refused);
    let refused = Err(PeerRefusal::WrongSender { expected: 3, found: 2 });
    assert_eq!(send_empty(&server, 3, &right).await, refused);
    let disk = Envelope { to_store: 5, ..right.clone() };
    assert_eq!(send_empty(&server, 2, &disk).await, Err(PeerRefusal::WrongStore { id: 1 }));
    let disk = Envelope { from_store: 5, ..right.clone() };
    assert_eq!(send_empty(&server, 2, &disk).await, Err(PeerRefusal::WrongStore { id: 2 }));
    // A server that is not a member may send Hello, and nothing else.
    let stranger = Envelope { from: 8, from_store: 8, ..right.clone() };
    assert_eq!(send_empty(&server, 8, &stranger).await, Ok(()));
    let reader = Envelope { kind: RequestKind::ReadIndex, ..stranger.clone() };
    assert_eq!(send_empty(&server, 8, &reader).await, Err(PeerRefusal::NotMember { id: 8 }));
    let vote = openraft::raft::VoteRequest::new(Vote::new(99, 8), None);
    let stranger = Envelope { kind: RequestKind::Vote, ..stranger };
    let request = stranger.seal(|put| {
        messages::put_vote(put, &vote);
        Ok(())
    });
    let before = server.health().term;
    let answer = server.handle(8, request.unwrap()).await;
    let refused = envelope::read_answer(&answer, |_| Ok(()));
    let not_member = PeerRefusal::NotMember { id: 8 };
    assert_eq!(refused, Err(envelope::AnswerError::Refused(not_member)));
    assert_eq!(server.health().term, before);
    // Garbage is refused and does not stop the server.
    for length in 0..80 {
        for fill in [0, 1, 0x7f, 0xff] {
            let answer = server.handle(2, Bytes::from(vec![fill; length])).await;
            let refused = envelope::read_answer(&answer, |_| Ok(()));
            assert!(
                matches!(refused, Err(envelope::AnswerError::Refused(_))),
                "{length} of {fill}"
            );
        }
    }
    let whole = right.seal(|_| Ok(())).unwrap();
    for kind in RequestKind::ALL {
        let mut bytes = whole.to_vec();
        bytes[1] = kind.number();
        bytes.extend([0xff; 9]);
        let answer = server.handle(2, bytes.into()).await;
        assert!(envelope::read_answer(&answer, |_| Ok(())).is_err(), "{kind:?}");
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_follower_stops_with_a_reason_at_an_entry_that_it_cannot_read() {
    let cluster = Cluster::steady().formed(3).await;
    cluster.token().await;
    let before = cluster.converge().await;
    // An unknown command of a later version, in entries of the leader.
    let leader = cluster.leader().await.0;
    let follower = 1 + leader % 3;
    let server = cluster.server(follower);
    let store = server.engine_for_test().peer_client.store;
    let log_index = server.health().log_index;
    let leading = cluster.server(leader);
    let peer_client = &leading.engine_for_test().peer_client;
    let entries = peer_client.envelope(RequestKind::Append, follower, store).seal(|put| {
        let vote = Vote::new_committed(server.health().term, leader);
        put.u32(0);
        put.vote(&vote);
        put.optional_log_id(None);
        put.optional_log_id(None);
        put.u32(1);
        put.log_id(&log_id(server.health().term, leader, log_index + 1));
        put.u8(1);
        put.bytes(b"\x01\x81\xa5entry\x82\xa8stamp_ms\x01\xa7command\x81\xa4type\xa6dream!");
        Ok(())
    });
    let answer = server.handle(leader, entries.unwrap()).await;
    match envelope::read_answer(&answer, |_| Ok(())) {
        Err(envelope::AnswerError::Refused(PeerRefusal::Unreadable { why: reason })) => {
            assert!(reason.contains("dream!"), "{reason}");
        }
        other => panic!("{other:?}"),
    }
    let reason = stopped(&server).await;
    assert!(
        reason.contains("dream!") && reason.contains(&format!("of server {leader}")),
        "{reason}"
    );
    assert_eq!((hash(&server), server.health().log_index), (before, log_index));
    // The other servers continue.
    cluster.write(&create_token(50)).await;
    let others = cluster.running().filter(|(id, _)| *id != follower);
    assert!(others.into_iter().all(|(_, server)| server.health().stopped.is_none()));
}
