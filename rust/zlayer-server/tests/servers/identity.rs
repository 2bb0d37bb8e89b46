//! Authorization on the port for servers: row S28 of the bad-input matrix, and the roles of S10.

use std::io::Write;
use std::net::TcpStream;
use std::sync::Arc;
use std::time::Duration;

use rustls::pki_types::pem::PemObject;
use rustls::pki_types::{CertificateDer, PrivateKeyDer};
use rustls::{AlertDescription, ClientConfig, ClientConnection};
use zlayer_client::session::{Failure, Trust, dial};
use zlayer_core::command::Outcome;
use zlayer_core::state::EventsQuery;
use zlayer_raft::MembershipError;
use zlayer_requests::options::MemberOptions;
use zlayer_requests::{AdminError, AdminRequest};
use zlayer_wire::raft::peer_service_client::PeerServiceClient;
use zlayer_wire::raft::{CallRequest, ForwardRequest};

use crate::fleet::{Fleet, PATIENCE, until};
use crate::pki::{CLUSTER, Ca, Leaf};

pub(crate) fn call(ca: &Ca, address: &str, leaf: Option<&Leaf>) -> Result<(), Failure> {
    ask(ca, address, leaf, None)
}

/// Connect with this certificate and make one Raft or forwarded request: with TLS 1.3 a refused certificate is only
/// reported with the first answer.
fn ask(
    ca: &Ca,
    address: &str,
    leaf: Option<&Leaf>,
    passed_on: Option<&'static str>,
) -> Result<(), Failure> {
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build().unwrap();
    runtime.block_on(async {
        let trust = Trust::of_servers(CLUSTER, &ca.pem).unwrap();
        let identity = match leaf {
            Some(leaf) => trust.client(&leaf.cert, &leaf.key).unwrap(),
            None => trust.anonymous().unwrap(),
        };
        let (requests, carrier) = dial(address, &trust, &identity, Duration::from_secs(12)).await?;
        let carrier = carrier.spawn();
        let mut client = PeerServiceClient::with_origin(requests, trust.origin());
        let body = passed_on.unwrap_or("nonsense").into();
        let answered = match passed_on {
            Some(_) => client.forward(ForwardRequest { body }).await.map(drop),
            None => client.call(CallRequest { body }).await.map(drop),
        };
        drop(carrier);
        answered.map_err(|status| Failure {
            kind: zlayer_client::session::FailureKind::Lost,
            why: status.to_string(),
            by_server: false,
        })
    })
}

#[test]
fn s28_the_raft_port_accepts_only_servers_of_the_cluster() {
    let fleet = Fleet::formed(1);
    let address = fleet.server(0).raft_addr().unwrap().to_string();
    let other = Ca::named("other CA");
    assert!(call(&fleet.ca, &address, Some(&fleet.ca.member(2))).is_ok(), "the call itself works");
    for (what, leaf) in [
        ("a worker", Some(fleet.ca.worker(1000))),
        ("a server's certificate without its URI", Some(fleet.ca.server())),
        ("another CA", Some(other.member(2))),
        ("an id that is no server's", Some(fleet.ca.member(1000))),
        ("none", None),
    ] {
        assert!(call(&fleet.ca, &address, leaf.as_ref()).is_err(), "{what}");
    }
    until("it leads on", || fleet.metric(0, "raft_leads") == 1);
}

/// Return the TLS alert with which the Raft port refuses a certificate, even if the peer keeps
/// sending.
#[expect(deprecated, reason = "the product uses ring too")]
fn alert(fleet: &Fleet, leaf: &Leaf) -> AlertDescription {
    let roots = [CertificateDer::from_pem_slice(fleet.ca.pem.as_bytes()).unwrap()];
    let mut store = rustls::RootCertStore::empty();
    store.add_parsable_certificates(roots);
    let provider = Arc::new(rustls::crypto::ring::default_provider());
    let mut config = ClientConfig::builder_with_provider(provider)
        .with_protocol_versions(&[&rustls::version::TLS13])
        .unwrap()
        .with_root_certificates(store)
        .with_client_auth_cert(
            vec![CertificateDer::from_pem_slice(leaf.cert.as_bytes()).unwrap()],
            PrivateKeyDer::from_pem_slice(leaf.key.as_bytes()).unwrap(),
        )
        .unwrap();
    config.alpn_protocols = vec![b"h2".to_vec()];
    let name = format!("server.{CLUSTER}.zlayer.internal").try_into().unwrap();
    let mut client = ClientConnection::new(Arc::new(config), name).unwrap();
    let mut stream = TcpStream::connect(fleet.server(0).raft_addr().unwrap()).unwrap();
    stream.set_read_timeout(Some(PATIENCE)).unwrap();
    while client.is_handshaking() || client.wants_write() {
        if let Err(error) = client.complete_io(&mut stream) {
            panic!("{error} in place of an alert");
        }
    }
    // Send bytes that the server does not read. A plain close would then cause a TCP reset, which
    // could discard the alert.
    for _ in 0..8 {
        let _ = client.writer().write_all(&[7; 4096]);
        let _ = client.write_tls(&mut stream);
    }
    loop {
        match client.read_tls(&mut stream) {
            Ok(0) => panic!("the end without an alert"),
            Ok(_) => {}
            Err(error) => panic!("{error} in place of an alert"),
        }
        match client.process_new_packets() {
            Ok(_) => {}
            Err(rustls::Error::AlertReceived(alert)) => return alert,
            Err(error) => panic!("{error} in place of an alert"),
        }
    }
}

#[test]
fn a_refused_certificate_gets_an_alert_on_the_raft_port() {
    let fleet = Fleet::formed(1);
    let other = Ca::named("other CA");
    for (what, leaf, told) in [
        ("a worker", fleet.ca.worker(1000), AlertDescription::AccessDenied),
        ("another CA", other.member(2), AlertDescription::UnknownCA),
        ("an id that is no server's", fleet.ca.member(1000), AlertDescription::AccessDenied),
    ] {
        for round in 0..10 {
            assert_eq!(alert(&fleet, &leaf), told, "{what}, round {round}");
        }
    }
}

#[test]
fn forwarded_requests_are_accepted_only_from_members() {
    let mut fleet = Fleet::steady(3);
    let leader = fleet.leader();
    let address = fleet.server(leader).raft_addr().unwrap().to_string();
    let member = fleet.ca.member(fleet.options[fleet.follower()].node_id);
    let hold = r#"{"command": {"type": "hold_expiry", "due": 7, "leases": 9}}"#;
    let stranger = fleet.ca.member(9);
    let refused = ask(&fleet.ca, &address, Some(&stranger), Some(hold)).unwrap_err();
    assert!(refused.why.contains("not a member"), "{}", refused.why);
    let worker = fleet.ca.worker(1000);
    assert!(ask(&fleet.ca, &address, Some(&worker), Some(hold)).is_err());
    assert!(ask(&fleet.ca, &address, None, Some(hold)).is_err());
    // A local request is not accepted from another server.
    let local = r#"{"asked": {"barrier": {}}}"#;
    let refused = ask(&fleet.ca, &address, Some(&member), Some(local)).unwrap_err();
    assert!(refused.why.contains("can't be forwarded"), "{}", refused.why);
    let recorded = |fleet: &Fleet| {
        let page = crate::fleet::json(&fleet.server(leader).events_json(&EventsQuery::all()));
        let events = page["items"].as_array().unwrap().clone();
        events.iter().filter(|event| event["kind"] == "expiry_held").count()
    };
    assert_eq!(fleet.admin_request(leader, AdminRequest::Barrier {}), Ok(Outcome::Done));
    assert_eq!(recorded(&fleet), 0, "nothing was done");
    assert!(ask(&fleet.ca, &address, Some(&member), Some(hold)).is_ok());
    assert_eq!(recorded(&fleet), 1);
}

#[test]
fn s10_a_servers_certificate_is_not_accepted_as_a_workers() {
    let fleet = Fleet::formed(1);
    let address = fleet.address(0).to_string();
    assert!(call(&fleet.ca, &address, Some(&fleet.ca.member(2))).is_err());
    until("counted", || fleet.metric(0, "handshakes_failed_total_identity") == 1);
}

#[test]
fn a_dialled_server_must_have_the_expected_identity() {
    let mut fleet = Fleet::new(2);
    let first = fleet.member(0);
    assert_eq!(
        fleet.admin_request(0, AdminRequest::Form { members: vec![first] }),
        Ok(Outcome::Done)
    );
    fleet.leader();
    let second = fleet.member(1);
    // Try to add server 3 with the address of server 2.
    let wrong = MemberOptions { id: 3, ..second.clone() };
    match fleet.admin_request(0, AdminRequest::Add(wrong)) {
        Err(AdminError::Members(MembershipError::Unreachable { id: 3, why })) => {
            assert!(why.contains("belongs to server 2"), "{why}");
        }
        other => panic!("{other:?}"),
    }
    assert_eq!(fleet.admin_request(0, AdminRequest::Add(second)), Ok(Outcome::Done));
}

#[test]
fn a_cluster_moves_to_another_ca_while_it_runs() {
    let mut fleet = Fleet::formed(3);
    let (old, new) = (Ca::named("the old"), Ca::named("the new"));
    let old = std::mem::replace(&mut fleet.ca, old);
    let both = format!("{}{}", old.pem, new.pem);
    for (ca, trusted) in [(&old, &both), (&new, &both), (&new, &new.pem)] {
        for at in 0..3 {
            let leaf = ca.member(fleet.options[at].node_id);
            fleet.server(at).set_identity(&leaf.cert, &leaf.key, trusted).unwrap();
        }
        // A leadership transfer redials every kind of channel: it needs an append, a vote and a
        // hello.
        let leader = fleet.leader();
        let to = fleet.options[fleet.follower()].node_id;
        assert!(fleet.admin_document(leader, AdminRequest::Transfer { to: Some(to) }).is_ok());
        fleet.token();
    }
    let address = fleet.server(0).raft_addr().unwrap().to_string();
    assert!(call(&new, &address, Some(&new.member(2))).is_ok());
    assert!(call(&new, &address, Some(&old.member(2))).is_err(), "the old CA is believed no more");
    let worker = new.worker(1000);
    let refused = fleet.server(0).set_identity(&worker.cert, &worker.key, &new.pem);
    assert!(refused.is_err(), "no server's certificate");
}
