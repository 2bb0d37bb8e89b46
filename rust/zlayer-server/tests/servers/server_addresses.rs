//! Tests that workers and clients learn the servers' addresses, so that they need only one
//! configured address.

use zlayer_client::client::{ClientOptions, ClientRequest, ClusterClient};
use zlayer_client::session::{SessionEvent, WorkerSession};
use zlayer_requests::AdminResponse;

use crate::fleet::{Fleet, session, until};
use crate::pki::CLUSTER;

/// Wait until the worker was told of these servers, in this order.
fn await_told(worker: &WorkerSession, expected: &[String]) {
    until("it was told of all servers", || {
        worker
            .drain(usize::MAX)
            .iter()
            .any(|event| matches!(event, SessionEvent::Servers { servers } if servers == expected))
    });
}

/// Wait until the worker has a session with one of these servers.
fn await_session(worker: &WorkerSession, servers: &[String]) {
    until("a session with one of them", || {
        let state = session(worker);
        state["state"] == "connected"
            && servers.iter().any(|server| state["server"] == server.as_str())
    });
}

#[test]
fn a_worker_configured_with_one_server_fails_over_to_the_others() {
    let mut fleet = Fleet::formed(3);
    let jti = fleet.token();
    let (node, leaf) = fleet.enrol(&jti);
    let listed: Vec<_> = fleet.options.iter().map(|options| options.listen.clone()).collect();
    let worker = fleet.worker(node, &leaf, vec![listed[0].clone()]);
    await_told(&worker, &listed);
    fleet.kill(0);
    await_session(&worker, &listed[1..]);
}

/// Wait for the answer with this ticket.
fn answer(client: &ClusterClient, ticket: u64) -> AdminResponse {
    let mut answered = None;
    until("an answer", || {
        answered = client.drain(usize::MAX).into_iter().find(|answer| answer.ticket == ticket);
        answered.is_some()
    });
    answered.unwrap().result.unwrap()
}

#[test]
fn a_client_configured_with_one_server_fails_over_to_the_others() {
    let mut fleet = Fleet::formed(3);
    let jti = fleet.token();
    let (node_id, leaf) = fleet.enrol(&jti);
    let listed: Vec<_> = fleet.options.iter().map(|options| options.listen.clone()).collect();
    let client = ClusterClient::start(&ClientOptions {
        cluster_id: CLUSTER.into(),
        servers: vec![listed[0].clone()],
        learned: Vec::new(),
        node_id,
        certificate_pem: leaf.cert,
        key_pem: leaf.key,
        ca_pem: fleet.ca.pem.clone(),
    });
    let client = client.unwrap();
    let read = || ClientRequest::GetValue { key: "a".into(), stale: true };
    client.request(1, read(), None);
    let (mut ticket, mut known) = (1, Vec::new());
    // A newly formed cluster may announce its servers one by one.
    while known != listed {
        ticket += 1;
        client.next_servers(ticket, known);
        let AdminResponse::Document(told) = answer(&client, ticket) else { panic!("no list") };
        known = serde_json::from_value(told).unwrap();
    }
    fleet.kill(0);
    client.request(0, read(), None);
    // Any response proves that the client has reached another server. This one reports a missing
    // grant.
    assert!(matches!(answer(&client, 0), AdminResponse::Outcome(_)));
}

#[test]
fn a_worker_learns_a_servers_new_address_immediately() {
    let mut fleet = Fleet::formed(3);
    let jti = fleet.token();
    let (node, leaf) = fleet.enrol(&jti);
    let listed: Vec<_> = fleet.options.iter().map(|options| options.listen.clone()).collect();
    // The new address must not wait for a heartbeat, which may be minutes away in a large fleet.
    let worker = fleet.worker(node, &leaf, vec![listed[1].clone()]);
    await_told(&worker, &listed);
    let session_before = session(&worker)["reconnects"].clone();
    fleet.kill(0);
    fleet.options[0].listen = "127.0.0.1:0".into();
    fleet.start(0);
    let moved = vec![fleet.address(0).to_string(), listed[1].clone(), listed[2].clone()];
    assert_ne!(moved, listed);
    await_told(&worker, &moved);
    assert_eq!(session(&worker)["reconnects"], session_before);
}
