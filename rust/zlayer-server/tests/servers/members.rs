//! Adding, promoting and removing servers of a running cluster.

use zlayer_core::command::{Command, Outcome, Refusal};
use zlayer_core::record::{CertificateRecord, Labels, TokenRole};
use zlayer_core::time::UnixMs;
use zlayer_net::clock::Clock;
use zlayer_raft::MembershipError;
use zlayer_requests::options::MemberOptions;
use zlayer_requests::{AdminError, AdminRequest};
use zlayer_server::ServerNode;

use crate::fleet::{Fleet, json, until};

#[test]
fn servers_are_added_promoted_and_removed_and_the_lead_is_handed_over() {
    let mut fleet = Fleet::new(3);
    let first = fleet.member(0);
    assert_eq!(
        fleet.admin_request(0, AdminRequest::Form { members: vec![first] }),
        Ok(Outcome::Done)
    );
    let leader = fleet.leader();
    assert_eq!(leader, 0);
    for at in [1, 2] {
        let member = fleet.member(at);
        assert_eq!(fleet.admin_request(0, AdminRequest::Add(member)), Ok(Outcome::Done));
    }
    assert_eq!(
        fleet.admin_request(0, AdminRequest::Promote { ids: vec![2, 3] }),
        Ok(Outcome::Done)
    );
    let members = json(&fleet.server(0).members_json());
    assert_eq!(members["items"].as_array().unwrap().len(), 3);
    assert!(members["items"].as_array().unwrap().iter().all(|item| item["voter"] == true));
    let unknown = fleet.admin_request(
        1,
        AdminRequest::Remove {
            id: 9,
            even_without_quorum: false,
            even_with_volumes: false,
            actor: String::new(),
        },
    );
    assert_eq!(unknown, Err(AdminError::Members(MembershipError::NotMember { id: 9 })));
    let handed = fleet.admin_document(0, AdminRequest::Transfer { to: Some(2) });
    assert_eq!(handed, Ok(serde_json::json!({"leader": 2})));
    until("the second leads", || fleet.metric(1, "raft_leads") == 1);
    assert_eq!(
        fleet.admin_request(
            1,
            AdminRequest::Remove {
                id: 3,
                even_without_quorum: false,
                even_with_volumes: false,
                actor: String::new()
            }
        ),
        Ok(Outcome::Done)
    );
    assert_eq!(fleet.admin_request(1, AdminRequest::Barrier {}), Ok(Outcome::Done));
}

#[test]
fn servers_with_the_same_member_list_form_a_cluster_automatically() {
    let mut fleet = Fleet::new(3);
    let members: Vec<_> = (0..3).map(|at| fleet.member(at)).collect();
    for at in 0..3 {
        fleet.kill(at);
        fleet.options[at].raft.as_mut().unwrap().members.clone_from(&members);
    }
    // The server that forms the cluster starts first, and has to wait for the others.
    for at in 0..3 {
        fleet.start(at);
    }
    fleet.leader();
    fleet.token();
}

#[test]
fn a_single_server_reports_that_it_has_no_members() {
    let mut fleet = Fleet::new(1);
    fleet.kill(0);
    fleet.options[0].raft = None;
    fleet.options[0].control_dir = fleet.options[0].control_dir.with_extension("alone");
    fleet.servers[0] = Some(ServerNode::start(&fleet.options[0]).unwrap());
    assert_eq!(fleet.server(0).raft_addr(), None);
    assert_eq!(
        fleet.admin_request(
            0,
            AdminRequest::Remove {
                id: 1,
                even_without_quorum: false,
                even_with_volumes: false,
                actor: String::new()
            }
        ),
        Err(AdminError::Alone)
    );
    assert_eq!(fleet.admin_request(0, AdminRequest::Barrier {}), Ok(Outcome::Done));
    assert_eq!(json(&fleet.server(0).members_json())["items"], serde_json::json!([]));
}

#[test]
fn an_eighth_server_is_refused_and_unreached_servers_are_listed() {
    let mut fleet = Fleet::new(1);
    let first = fleet.member(0);
    assert_eq!(
        fleet.admin_request(0, AdminRequest::Form { members: vec![first] }),
        Ok(Outcome::Done)
    );
    fleet.leader();
    let absent =
        |id| MemberOptions { id, raft_addr: format!("127.0.0.1:{id}"), api_addr: String::new() };
    for id in 2..=7 {
        enrol_member(&mut fleet, absent(id));
    }
    let eighth = redeem_server(&mut fleet, absent(8));
    let limit =
        Outcome::Refused { refusal: Refusal::LimitReached { what: "servers".into(), limit: 7 } };
    assert_eq!(fleet.propose_at(0, eighth.clone()), Ok(limit));
    let seen = fleet.admin_document(0, AdminRequest::Members {}).unwrap();
    let joining = seen["joining"].as_array().unwrap();
    let ids: Vec<_> = joining.iter().map(|server| server["id"].as_u64().unwrap()).collect();
    assert_eq!(ids, [2, 3, 4, 5, 6, 7]);
    assert_eq!(joining[0]["raft_addr"], "127.0.0.1:2");
    // Removing a server makes room for another server to enrol.
    assert_eq!(
        fleet.admin_request(
            0,
            AdminRequest::Remove {
                id: 7,
                even_without_quorum: false,
                even_with_volumes: false,
                actor: String::new()
            }
        ),
        Ok(Outcome::Done)
    );
    assert!(matches!(fleet.propose_at(0, eighth), Ok(Outcome::Redeemed { .. })));
}

/// Records a server in the control state, as its enrolment does.
fn enrol_server(fleet: &mut Fleet, at: usize) {
    let member = fleet.member(at);
    enrol_member(fleet, member);
}

fn enrol_member(fleet: &mut Fleet, member: MemberOptions) {
    let redeem = redeem_server(fleet, member);
    assert!(matches!(fleet.propose(&redeem), Outcome::Redeemed { .. }));
}

/// Makes a token, and the command with which a server redeems it.
fn redeem_server(fleet: &mut Fleet, member: MemberOptions) -> Command {
    let number = 1_000 + member.id;
    let jti = format!("{number:032x}");
    let token = Command::CreateToken {
        jti: jti.clone(),
        name: String::new(),
        expires_ms: UnixMs(Clock::unix().0 + 3_600_000),
        role: TokenRole::Server,
        uses_max: 1,
        labels: Labels::new(),
        labels_allowed: Vec::new(),
        grants: Vec::new(),
    };
    assert_eq!(fleet.propose(&token), Outcome::Done);
    Command::RedeemServer {
        levels: Some(zlayer_core::feature_level::LevelRange::OWN),
        jti,
        id: member.id,
        name: String::new(),
        raft_addr: member.raft_addr,
        api_addr: "127.0.0.1:1".into(),
        certificate: CertificateRecord {
            serial: "1".into(),
            key_hash: format!("{number:064x}"),
            not_after_ms: UnixMs(Clock::unix().0 + 3_600_000),
        },
    }
}

fn voters(fleet: &Fleet, at: usize) -> Vec<u64> {
    let members = json(&fleet.server(at).members_json());
    let items = members["items"].as_array().unwrap();
    let voting = items.iter().filter(|item| item["voter"] == true);
    voting.map(|item| item["id"].as_u64().unwrap()).collect()
}

#[test]
fn an_enrolled_server_becomes_a_voter_and_a_removed_server_stays_out() {
    let mut fleet = Fleet::new(5);
    let first = fleet.member(0);
    assert_eq!(
        fleet.admin_request(0, AdminRequest::Form { members: vec![first] }),
        Ok(Outcome::Done)
    );
    fleet.leader();
    for at in [1, 2] {
        enrol_server(&mut fleet, at);
    }
    until("three vote", || voters(&fleet, 0) == [1, 2, 3]);
    // The leader dies, and the next leader finishes adding the server.
    enrol_server(&mut fleet, 3);
    fleet.kill(0);
    until("four vote, one of them is down", || voters(&fleet, 1) == [1, 2, 3, 4]);
    fleet.start(0);
    let leader = fleet.leader();
    let elsewhere = fleet.follower();
    assert_eq!(
        fleet.admin_request(
            elsewhere,
            AdminRequest::Remove {
                id: 4,
                even_without_quorum: false,
                even_with_volumes: false,
                actor: String::new()
            }
        ),
        Ok(Outcome::Done)
    );
    enrol_server(&mut fleet, 4);
    until("another one votes, and it does not", || voters(&fleet, leader) == [1, 2, 3, 5]);
    let again = fleet.member(3);
    let retired = Err(AdminError::Members(MembershipError::Retired { id: 4 }));
    assert_eq!(fleet.admin_request(leader, AdminRequest::Add(again)), retired);
}

#[test]
fn an_enrolled_server_that_never_starts_blocks_no_other() {
    let mut fleet = Fleet::new(3);
    let (first, absent) = (fleet.member(0), fleet.member(1));
    assert_eq!(
        fleet.admin_request(0, AdminRequest::Form { members: vec![first] }),
        Ok(Outcome::Done)
    );
    fleet.leader();
    fleet.kill(1);
    enrol_member(&mut fleet, absent.clone());
    enrol_server(&mut fleet, 2);
    until("the other one votes", || voters(&fleet, 0) == [1, 3]);
    let seen = fleet.admin_document(0, AdminRequest::Members {}).unwrap();
    let roles: Vec<_> = seen["items"].as_array().unwrap().iter().map(|m| &m["role"]).collect();
    assert_eq!(roles, ["leader", "voter"]);
    // Remove the server that never became a Raft member.
    for _ in 0..2 {
        assert_eq!(
            fleet.admin_request(
                0,
                AdminRequest::Remove {
                    id: 2,
                    even_without_quorum: false,
                    even_with_volumes: false,
                    actor: String::new()
                }
            ),
            Ok(Outcome::Done)
        );
    }
    let retired = Err(AdminError::Members(MembershipError::Retired { id: 2 }));
    assert_eq!(fleet.admin_request(0, AdminRequest::Add(absent)), retired);
}
