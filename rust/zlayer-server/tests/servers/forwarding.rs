//! Commands and admin requests at followers, forwarded to the leader.

use std::collections::BTreeSet;
use std::time::{Duration, Instant};

use zlayer_core::command::{Command, Outcome};
use zlayer_core::record::{CertificateRecord, Labels, Profile};
use zlayer_core::time::UnixMs;
use zlayer_net::clock::Clock;
use zlayer_raft::{MembershipError, ProposeError};
use zlayer_requests::{AdminError, AdminRequest};

use crate::fleet::{Fleet, PATIENCE, json, until};

/// How long a request waits for a leader.
const LEADER_WAIT: Duration = Duration::from_secs(5);

pub(crate) fn redeem(jti: &str, key: u64) -> Command {
    Command::Redeem {
        jti: jti.to_owned(),
        name: String::new(),
        labels: Labels::new(),
        profile: Profile::default(),
        certificate: CertificateRecord {
            serial: "1".into(),
            key_hash: format!("{key:064x}"),
            not_after_ms: UnixMs(Clock::unix().0 + 3_600_000),
        },
    }
}

#[test]
fn a_follower_forwards_commands_and_queries() {
    let mut fleet = Fleet::steady(3);
    let jti = fleet.token();
    let (leader, follower) = (fleet.leader(), fleet.follower());
    let outcome = fleet.propose_at(follower, redeem(&jti, 1)).unwrap();
    assert!(matches!(outcome, Outcome::Redeemed { node_id: 1_000, first: true, .. }));
    // After a read barrier, the follower's own state includes the write.
    assert_eq!(fleet.admin_request(follower, AdminRequest::Barrier {}), Ok(Outcome::Done));
    assert_eq!(fleet.state(follower, 1_000), "Suspect");
    let refused =
        fleet.propose_at(follower, Command::RemoveNode { node_id: 9, force: false }).unwrap();
    assert!(matches!(refused, Outcome::Refused { .. }), "{refused:?}");
    let seen = fleet.admin_document(follower, AdminRequest::Members {}).unwrap();
    assert_eq!(seen["leader"], fleet.options[leader].node_id);
    let items = seen["items"].as_array().unwrap();
    let heard = items.iter().filter(|item| item["silent_ms"].is_u64()).count();
    assert_eq!((items.len(), heard), (3, 2), "{seen}");
}

#[test]
fn requests_during_an_election_wait_for_the_new_leader() {
    let mut fleet = Fleet::formed(3);
    let jti = fleet.token();
    let (leader, follower) = (fleet.leader(), fleet.follower());
    fleet.kill(leader);
    let outcome = loop {
        let asked = Instant::now();
        match fleet.propose_at(follower, redeem(&jti, 1)) {
            // On a busy machine, the election may outlast the request's wait for a leader.
            Err(
                AdminError::Log(ProposeError::NoLeader)
                | AdminError::Members(MembershipError::NoQuorum { .. }),
            ) => {
                assert!(asked.elapsed() >= LEADER_WAIT, "it did not wait: {:?}", asked.elapsed());
            }
            answered => break answered.unwrap(),
        }
    };
    assert!(matches!(outcome, Outcome::Redeemed { first: true, .. }), "{outcome:?}");
    // Without a quorum, the request fails instead of waiting indefinitely.
    let other = fleet.up().find(|at| *at != follower).unwrap();
    fleet.kill(other);
    let outcome = fleet.propose_at(follower, redeem(&jti, 2));
    // The error names the unreachable servers, unless the command's outcome is unknown.
    let silent: BTreeSet<u64> =
        [leader, other].into_iter().map(|at| fleet.options[at].node_id).collect();
    match outcome {
        Err(AdminError::Log(ProposeError::Unknown { .. })) => {}
        Err(AdminError::Members(MembershipError::NoQuorum { silent: found, .. })) => {
            assert_eq!(found, silent);
        }
        other => panic!("{other:?}"),
    }
}

#[test]
fn commands_in_flight_when_the_leader_dies_are_applied_once() {
    const COMMANDS: u64 = 300;
    let mut fleet = Fleet::formed(3);
    let jti = fleet.token();
    let (leader, follower) = (fleet.leader(), fleet.follower());
    let tickets: Vec<_> = (0..COMMANDS)
        .map(|key| {
            if key == COMMANDS / 2 {
                fleet.kill(leader);
            }
            fleet.submit(follower, redeem(&jti, key))
        })
        .collect();
    let ids: BTreeSet<_> = fleet
        .answers(follower, &tickets)
        .into_iter()
        .map(|answer| match answer {
            Ok(Outcome::Redeemed { node_id, .. }) => node_id,
            other => panic!("a redemption can be repeated: {other:?}"),
        })
        .collect();
    assert_eq!(ids, (1_000..1_000 + COMMANDS).collect());
    let token = || json(&fleet.server(follower).token_json(&jti).unwrap());
    until("all are counted", || token()["use_count"] == COMMANDS);
}

#[test]
fn concurrent_commands_at_a_follower_each_get_their_own_response() {
    let mut fleet = Fleet::formed(3);
    let follower = fleet.follower();
    let ids = 5_000..5_500;
    let remove = |node_id| Command::RemoveNode { node_id, force: false };
    let tickets: Vec<_> = ids.clone().map(|id| fleet.submit(follower, remove(id))).collect();
    for (id, answer) in ids.zip(fleet.answers(follower, &tickets)) {
        match answer {
            Ok(Outcome::Refused { refusal }) => {
                assert!(refusal.to_string().contains(&id.to_string()), "{id}: {refusal}");
            }
            // A busy machine may have an election meanwhile.
            other => assert!(matches!(other, Err(AdminError::Log(ProposeError::Unknown { .. })))),
        }
    }
}

#[test]
fn a_server_that_was_removed_is_refused() {
    let mut fleet = Fleet::formed(3);
    let jti = fleet.token();
    let (leader, follower) = (fleet.leader(), fleet.follower());
    let id = fleet.options[follower].node_id;
    assert_eq!(
        fleet.admin_request(
            leader,
            AdminRequest::Remove {
                id,
                even_without_quorum: false,
                even_with_volumes: false,
                actor: String::new()
            }
        ),
        Ok(Outcome::Done)
    );
    let outcome = fleet.propose_at(follower, redeem(&jti, 1));
    // The server may already have learned of its removal, and stopped.
    let is_refused = matches!(
        outcome,
        Err(AdminError::Log(ProposeError::NoLeader | ProposeError::Stopped { .. }))
    );
    assert!(is_refused, "{outcome:?}");
    until("it ends by itself", || fleet.server(follower).was_removed());
    let why = fleet.server(follower).stopped().unwrap();
    assert!(why.contains(&format!("server {id} was removed")), "{why}");
    let token = json(&fleet.server(leader).token_json(&jti).unwrap());
    assert_eq!(token["use_count"], 0);
    // After a restart, the server again reports that it was removed.
    fleet.kill(follower);
    fleet.start(follower);
    until("it ends again", || fleet.server(follower).was_removed());
}

#[test]
fn a_restarted_server_counts_towards_a_removals_quorum_immediately() {
    let mut fleet = Fleet::steady(3);
    let (leader, lost) = (fleet.leader(), fleet.follower());
    let id = fleet.options[3 - leader - lost].node_id;
    let remove = || AdminRequest::Remove {
        id,
        even_without_quorum: false,
        even_with_volumes: false,
        actor: String::new(),
    };
    fleet.kill(lost);
    // Keep trying until the leader's dial backoff has reached its maximum.
    let began = std::time::Instant::now();
    until("some dials have failed", || {
        assert!(fleet.admin_request(leader, remove()).is_err());
        began.elapsed().as_millis() > 900
    });
    fleet.start(lost);
    assert_eq!(fleet.admin_request(leader, remove()), Ok(Outcome::Done));
}

#[test]
fn a_graceful_stop_transfers_the_leadership() {
    let mut fleet = Fleet::steady(3);
    let jti = fleet.token();
    let (leader, follower) = (fleet.leader(), fleet.follower());
    let elections = fleet.metric(follower, "raft_elections_total");
    assert!(!fleet.server(follower).hand_over(PATIENCE), "it does not lead");
    assert!(fleet.server(leader).hand_over(PATIENCE));
    until("it leads no more", || fleet.metric(leader, "raft_leads") == 0);
    fleet.kill(leader);
    let outcome = fleet.propose_at(follower, redeem(&jti, 1)).unwrap();
    assert!(matches!(outcome, Outcome::Redeemed { first: true, .. }), "{outcome:?}");
    until("it is counted", || fleet.metric(follower, "raft_elections_total") > elections);
    assert_eq!(fleet.metric(follower, "raft_elections_total"), elections + 1, "one, at once");
    // The last running voter has no server to transfer the leadership to.
    let last = fleet.leader();
    let other = fleet.up().find(|at| *at != last).unwrap();
    fleet.kill(other);
    assert!(!fleet.server(last).hand_over(Duration::from_millis(500)));
}
