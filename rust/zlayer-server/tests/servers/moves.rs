//! Servers that change their addresses while others run.

use zlayer_core::command::Outcome;
use zlayer_requests::AdminRequest;

use crate::fleet::{Fleet, json, until};

/// Restart a server with another Raft port. Its options keep the other servers' original addresses.
fn restart_elsewhere(fleet: &mut Fleet, at: usize) {
    fleet.kill(at);
    let free = fleet.reserve_port();
    let raft = fleet.options[at].raft.as_mut().unwrap();
    raft.listen.clone_from(&free);
    raft.advertise = free;
    fleet.start(at);
}

/// Whether the server at this position knows the current addresses of all others.
fn knows_all(fleet: &Fleet, at: usize) -> bool {
    let known = json(&fleet.server(at).members_json());
    let known = known["items"].as_array().unwrap();
    fleet.up().map(|other| fleet.member(other)).all(|member| {
        known.iter().any(|item| item["id"] == member.id && item["raft_addr"] == member.raft_addr)
    })
}

#[test]
fn a_server_finds_others_that_moved_while_it_ran_though_its_options_name_old_addresses() {
    let mut fleet = Fleet::formed_beating(3, 400);
    let before: Vec<_> = fleet.up().map(|at| fleet.member(at)).collect();
    for options in &mut fleet.options {
        options.raft.as_mut().unwrap().members.clone_from(&before);
    }
    for at in [1, 2, 0] {
        // No server knows the restarted server's new address, so it has to contact the others
        // itself.
        restart_elsewhere(&mut fleet, at);
        let moved = fleet.member(at);
        until("its new address is recorded", || {
            fleet.admin_request(at, AdminRequest::Move(moved.clone())) == Ok(Outcome::Done)
        });
        until("all know it", || fleet.up().all(|at| knows_all(&fleet, at)));
    }
    assert_eq!(fleet.admin_request(0, AdminRequest::Barrier {}), Ok(Outcome::Done));
}
