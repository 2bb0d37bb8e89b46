//! S10 and S13: certificates that the server accepts, and those that it refuses.

use std::io::{Read, Write};
use std::time::Duration;

use rcgen::{
    BasicConstraints, CertificateParams, ExtendedKeyUsagePurpose as Usage, IsCa, KeyPair, SanType,
    date_time_ymd,
};
use rustls::client::Resumption;
use rustls::{HandshakeKind, NamedGroup};
use zlayer_net::clock::Clock;
use zlayer_net::refusal::SessionRefusal;

use crate::cluster::Cluster;
use crate::pki::{CLUSTER, Ca, Leaf, Profile, uri};
use crate::tls::{self, answer, client, connect, finish_handshake, server_name};
use crate::transports::over_both;
use crate::worker::{Worker, hello, refusal, soon};

over_both!(
    s10_unknown_nodes_are_refused_with_a_named_reason,
    s12_a_stream_ends_when_its_certificate_expires,
);

/// TLS alerts by which a server refuses a client's certificate.
const ALERTS: [u8; 9] = [42, 43, 44, 45, 46, 48, 49, 51, 116];

/// Connect with a certificate that the server must refuse for this reason, without opening a worker connection.
fn refused(cluster: &Cluster, what: &str, leaf: Option<&Leaf>, why: &str) {
    let name = format!("handshakes_failed_total_{why}");
    let before = cluster.metric(&name);
    let mut stream = connect(cluster.address());
    let mut client = client(&cluster.ca.pem, leaf, &server_name());
    // In TLS 1.3, the client finishes its handshake before the server has checked the client's
    // certificate.
    let _ = finish_handshake(&mut client, &mut stream);
    let mut through = rustls::StreamOwned::new(client, stream);
    let mut heard = Vec::new();
    let ended = through.read_to_end(&mut heard);
    assert!(heard.is_empty(), "{what}: the server spoke HTTP/2");
    let error = ended.expect_err("an end without an alert");
    match error.get_ref().and_then(|inner| inner.downcast_ref()) {
        Some(rustls::Error::AlertReceived(alert)) => {
            assert!(ALERTS.contains(&u8::from(*alert)), "{what}: {alert:?}");
        }
        _ => panic!("{what}: {error} in place of an alert"),
    }
    cluster.wait(what, |cluster| cluster.metric(&name) > before);
    assert_eq!(cluster.metric("connections_opened_total"), 0, "{what}");
}

#[test]
fn s10_invalid_certificates_are_refused_in_the_tls_handshake() {
    let cluster = Cluster::start();
    let (id, good) = cluster.enrol();
    let ca = &cluster.ca;
    refused(&cluster, "none", None, "tls");
    refused(&cluster, "another CA", Some(&Ca::named("other CA").worker(id)), "tls");
    refused(&cluster, "a CA of the same name", Some(&Ca::named("test CA").worker(id)), "tls");
    refused(&cluster, "expired", Some(&ca.worker_until(id, 2021)), "tls");
    let mut later = Profile::worker(id).params();
    later.not_before = date_time_ymd(2098, 1, 1);
    refused(&cluster, "not valid yet", Some(&ca.sign(&later)), "tls");
    let server = Leaf {
        cert: cluster.options.certificate_pem.clone(),
        key: cluster.options.key_pem.clone(),
    };
    refused(&cluster, "the server's own", Some(&server), "tls");
    let key = KeyPair::generate_for(&rcgen::PKCS_ECDSA_P256_SHA256).unwrap();
    let alone = Profile::worker(id).params().self_signed(&key).unwrap();
    let alone = Leaf { cert: alone.pem(), key: key.serialize_pem() };
    refused(&cluster, "self-signed", Some(&alone), "tls");
    let mut authority = Profile::worker(id).params();
    authority.is_ca = IsCa::Ca(BasicConstraints::Unconstrained);
    refused(&cluster, "a CA", Some(&ca.sign(&authority)), "tls");
    // Use a certificate without its private key. The TLS library rejects such a pair before sending
    // it.
    let stolen = Leaf { cert: good.cert, key: ca.worker(id).key };
    let honest = std::panic::catch_unwind(|| tls::config(&cluster.ca.pem, Some(&stolen)));
    assert!(honest.is_err(), "certificate and key must not fit each other");
}

#[test]
fn s10_certificates_without_a_worker_identity_are_refused() {
    let cluster = Cluster::start();
    let (id, _) = cluster.enrol();
    let worker = uri(&format!("spiffe://{CLUSTER}/worker/{id}"));
    let of_uri = |text: String| Profile { names: vec![uri(&text)], ..Profile::worker(id) };
    let of_names = |names: Vec<SanType>| Profile { names, ..Profile::worker(id) };
    let of_usages = |usages: Vec<Usage>| Profile { usages, ..Profile::worker(id) };
    let dns = SanType::DnsName(server_name().try_into().unwrap());
    let dns_again = dns.clone();
    let profiles = [
        ("no usage at all", of_usages(vec![])),
        ("client and server", of_usages(vec![Usage::ClientAuth, Usage::ServerAuth])),
        ("client and mail", of_usages(vec![Usage::ClientAuth, Usage::EmailProtection])),
        ("client and code", of_usages(vec![Usage::ClientAuth, Usage::CodeSigning])),
        ("client and OCSP", of_usages(vec![Usage::ClientAuth, Usage::OcspSigning])),
        ("client and time stamps", of_usages(vec![Usage::ClientAuth, Usage::TimeStamping])),
        ("client and anything", of_usages(vec![Usage::ClientAuth, Usage::Any])),
        ("client and something", of_usages(vec![Usage::ClientAuth, Usage::Other(vec![1, 3, 9])])),
        ("no name", of_names(vec![])),
        ("a DNS name", of_names(vec![dns.clone()])),
        ("a URI and a DNS name", of_names(vec![worker.clone(), dns])),
        ("two URIs", of_names(vec![worker.clone(), uri("spiffe://zl-test/worker/1")])),
        ("the same URI twice", of_names(vec![worker.clone(), worker])),
        ("another trust domain", of_uri(format!("spiffe://zl-other/worker/{id}"))),
        ("a longer trust domain", of_uri(format!("spiffe://{CLUSTER}.x/worker/{id}"))),
        ("another scheme", of_uri(format!("https://{CLUSTER}/worker/{id}"))),
        ("a server's role", of_uri(format!("spiffe://{CLUSTER}/server/{id}"))),
        (
            "a server, with all that is in its profile",
            Profile {
                names: vec![uri(&format!("spiffe://{CLUSTER}/server/1")), dns_again],
                usages: vec![Usage::ServerAuth, Usage::ClientAuth],
                until: 2099,
            },
        ),
        ("another role", of_uri(format!("spiffe://{CLUSTER}/admin/{id}"))),
        ("id 0", of_uri(format!("spiffe://{CLUSTER}/worker/0"))),
        ("an id beyond i64", of_uri(format!("spiffe://{CLUSTER}/worker/{}", 1_u64 << 63))),
        ("an id with a sign", of_uri(format!("spiffe://{CLUSTER}/worker/+{id}"))),
        ("an id and more", of_uri(format!("spiffe://{CLUSTER}/worker/{id}/x"))),
    ];
    for (what, profile) in profiles {
        refused(&cluster, what, Some(&cluster.ca.leaf(profile)), "identity");
    }
}

#[test]
fn http_1_is_refused() {
    let cluster = Cluster::start();
    let (_, leaf) = cluster.enrol();
    for protocols in [vec![], vec![b"http/1.1".to_vec()]] {
        let before = cluster.metric("handshakes_failed_total");
        let mut config = tls::config(&cluster.ca.pem, Some(&leaf));
        config.alpn_protocols = protocols;
        let name = server_name().try_into().unwrap();
        let mut client = rustls::ClientConnection::new(config.into(), name).unwrap();
        let mut stream = connect(cluster.address());
        let _ = finish_handshake(&mut client, &mut stream);
        answer(&mut stream);
        cluster.wait_metric("handshakes_failed_total", before + 1);
    }
    assert_eq!(cluster.metric("connections_opened_total"), 0);
}

async fn s10_unknown_nodes_are_refused_with_a_named_reason() {
    let cluster = Cluster::start();
    let (id, leaf) = cluster.enrol();
    let (gone, of_gone) = cluster.enrol();
    cluster.remove(gone);
    for (leaf, why) in [
        (&of_gone, SessionRefusal::Removed),
        (&cluster.ca.worker(gone + 1), SessionRefusal::Unknown),
        (&cluster.ca.worker(1), SessionRefusal::Unknown),
        (&cluster.ca.worker(i64::MAX as u64), SessionRefusal::Unknown),
    ] {
        let worker = Worker::dial(&cluster, leaf).await.unwrap();
        assert_eq!(worker.refused().await, why);
        // Other calls on the connection are refused too.
        assert_eq!(refusal(&worker.watch(0).await.unwrap_err()), why);
    }
    assert_eq!(cluster.metric("sessions_opened_total"), 0);
    let _joined = Worker::join(&cluster, &leaf).await;
    cluster.wait_state(id, "Ready");
}

#[test]
fn s10_the_connection_of_a_removed_node_is_closed() {
    let cluster = Cluster::limited(|limits| limits.first_request_timeout_ms = 200);
    let (gone, leaf) = cluster.enrol();
    cluster.remove(gone);
    let mut stream = tls::open(&cluster, &leaf);
    answer(&mut stream);
    cluster.wait_metric("connections_closed_total", 1);
}

#[test]
fn s13_tls_session_tickets_are_neither_issued_nor_accepted() {
    let cluster = Cluster::start();
    let (_, leaf) = cluster.enrol();
    let mut config = tls::config(&cluster.ca.pem, Some(&leaf));
    config.resumption = Resumption::in_memory_sessions(8);
    config.enable_early_data = true;
    let config = std::sync::Arc::new(config);
    for opened in 1..=3 {
        let name = server_name().try_into().unwrap();
        let mut client = rustls::ClientConnection::new(config.clone(), name).unwrap();
        assert!(client.early_data().is_none(), "0-RTT");
        let mut stream = connect(cluster.address());
        finish_handshake(&mut client, &mut stream).unwrap();
        assert_eq!(client.handshake_kind(), Some(HandshakeKind::Full));
        cluster.wait_metric("connections_opened_total", opened);
        // Read the server's first HTTP/2 frame, which would follow any session ticket.
        let mut through = rustls::StreamOwned::new(client, stream);
        through.write_all(b"PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n\0\0\0\x04\0\0\0\0\0").unwrap();
        through.read_exact(&mut [0; 9]).unwrap();
        assert_eq!(through.conn.tls13_tickets_received(), 0);
    }
}

/// P-384 would triple the CPU time of a handshake, and cost a second `ClientHello`.
#[test]
fn a_client_that_also_offers_p384_gets_x25519_at_its_first_hello() {
    let cluster = Cluster::start();
    let (_, leaf) = cluster.enrol();
    let mut client = client(&cluster.ca.pem, Some(&leaf), &server_name());
    finish_handshake(&mut client, &mut connect(cluster.address())).unwrap();
    assert_eq!(client.negotiated_key_exchange_group().unwrap().name(), NamedGroup::X25519);
    assert_eq!(client.handshake_kind(), Some(HandshakeKind::Full));
}

async fn s12_a_stream_ends_when_its_certificate_expires() {
    let cluster = Cluster::start();
    let (id, _) = cluster.enrol();
    let mut brief: CertificateParams = Profile::worker(id).params();
    let now = Clock::unix().0 / 1_000;
    brief.not_after = date_time_ymd(1970, 1, 1) + Duration::from_secs(now + 3);
    let leaf = cluster.ca.sign(&brief);
    let (worker, mut session) = Worker::join(&cluster, &leaf).await;
    let mut watch = worker.watch(0).await.unwrap();
    watch.message().await.unwrap().unwrap();
    session.beat().await.unwrap();
    // The server ends the streams when the certificate expires, even without any traffic.
    let ended = session.next().await.unwrap_err();
    assert_eq!(refusal(&ended), SessionRefusal::CertificateExpired);
    let ended = soon("the watch", watch.message()).await.unwrap_err();
    assert_eq!(refusal(&ended), SessionRefusal::CertificateExpired);
    let late = Clock::unix().0.saturating_sub((now + 3) * 1_000);
    assert!(late < 5_000, "closed {late} ms after its end");
    // The certificate opens no new session. In its last second the handshake may succeed, but the
    // first report is refused.
    if let Ok(worker) = Worker::dial(&cluster, &leaf).await
        && let Ok(mut session) = worker.open().await
    {
        session.ask(hello(7)).await.unwrap_err();
    }
    assert_eq!(cluster.metric("sessions_opened_total"), 1);
}

#[test]
fn a_refused_certificate_gets_an_alert_even_if_the_peer_keeps_sending() {
    let cluster = Cluster::start();
    let wrong = crate::pki::Ca::named("other CA").worker(1_000);
    for round in 0..20 {
        let mut stream = connect(cluster.address());
        let mut client = client(&cluster.ca.pem, Some(&wrong), &server_name());
        let _ = finish_handshake(&mut client, &mut stream);
        // Send bytes that the server does not read. A plain close would then cause a TCP reset,
        // which could discard the alert.
        for _ in 0..8 {
            let _ = client.writer().write_all(&[7; 4096]);
            let _ = client.write_tls(&mut stream);
        }
        let alert = loop {
            match client.read_tls(&mut stream) {
                Ok(0) => panic!("round {round}: the end without an alert"),
                Ok(_) => {}
                Err(error) => panic!("round {round}: {error} in place of an alert"),
            }
            if let Err(error) = client.process_new_packets() {
                break error;
            }
        };
        assert!(matches!(alert, rustls::Error::AlertReceived(_)), "{alert}");
    }
}
