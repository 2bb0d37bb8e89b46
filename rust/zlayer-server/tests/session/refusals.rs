//! Servers that a worker must refuse, and servers that refuse the worker. Each error names the cause.

use std::io::Read;
use std::net::TcpListener;
use std::time::Duration;

use zlayer_client::session::SessionEvent;
use zlayer_net::refusal::SessionRefusal;

use crate::pki::{CLUSTER, Ca, Leaf};
use crate::ports::ReservedPort;
use crate::server::{Server, TLS_1_2, Tls};
use crate::worker::{NODE, Worker};

/// Start a worker of `ca` against a server, and wait for the given error.
fn expect_error(ca: &Ca, worker: &Leaf, tls: &Tls, error: &str) -> (Server, Worker) {
    let server = Server::start(tls);
    let worker = Worker::start(&[server.address()], ca, worker);
    worker.wait_state(error, |state| {
        state["last_error"].as_str().is_some_and(|text| text.ends_with(error))
    });
    let state = worker.state();
    assert_eq!(state["state"], "connecting");
    let named = state["last_error"].as_str().unwrap().starts_with(&server.address());
    assert!(named, "{state}");
    (server, worker)
}

/// Expect the error, and that the worker has not sent a report.
fn expect_silence(tls: &Tls, ca: &Ca, error: &str) {
    let (server, worker) = expect_error(ca, &ca.worker(NODE), tls, error);
    // The worker keeps dialling, with a backoff.
    server.state.wait("another try", |seen| seen.handshakes_failed + seen.clients.len() >= 3);
    assert_eq!(worker.state()["beats"], 0);
    assert!(server.state.seen().reports.is_empty());
}

#[test]
fn refuses_a_server_from_another_ca() {
    let (ca, other) = (Ca::new(), Ca::new());
    let tls = Tls { leaf: other.server(), ..Tls::good(&ca) };
    expect_silence(&tls, &ca, "the server's certificate is not signed by this cluster's CA");
}

#[test]
fn refuses_a_server_certificate_with_another_name() {
    let ca = Ca::new();
    for name in [&format!("join.{CLUSTER}.zlayer.internal"), "server.zl-other.zlayer.internal"] {
        let tls = Tls { leaf: ca.server_named(name, 2099), ..Tls::good(&ca) };
        expect_silence(&tls, &ca, "the server's certificate is not for a server of this cluster");
    }
}

#[test]
fn refuses_a_server_with_a_workers_certificate() {
    let ca = Ca::new();
    let tls = Tls { leaf: ca.worker(NODE), ..Tls::good(&ca) };
    let server = Server::start(&tls);
    let worker = Worker::start(&[server.address()], &ca, &ca.worker(NODE));
    worker.wait_state("refused", |state| {
        state["last_error"].as_str().is_some_and(|text| text.contains("the server's certificate"))
    });
    assert!(server.state.seen().reports.is_empty());
}

#[test]
fn refuses_an_expired_server_certificate() {
    let ca = Ca::new();
    let name = format!("server.{CLUSTER}.zlayer.internal");
    let tls = Tls { leaf: ca.server_named(&name, 2021), ..Tls::good(&ca) };
    expect_silence(&tls, &ca, "the server's certificate has expired");
}

#[test]
fn refuses_a_server_without_tls_1_3() {
    let ca = Ca::new();
    let tls = Tls { versions: TLS_1_2, ..Tls::good(&ca) };
    expect_silence(&tls, &ca, "the server offers no TLS 1.3");
}

#[test]
fn refuses_a_server_without_http_2() {
    let ca = Ca::new();
    for alpn in [vec![], vec![b"http/1.1".to_vec()]] {
        let tls = Tls { alpn, ..Tls::good(&ca) };
        expect_silence(&tls, &ca, "the server does not support HTTP/2");
    }
}

#[test]
fn refuses_a_plaintext_server() {
    let ca = Ca::new();
    let listener = TcpListener::bind("127.0.0.1:0").unwrap();
    let address = listener.local_addr().unwrap().to_string();
    let worker = Worker::start(&[address], &ca, &ca.worker(NODE));
    let (mut socket, _) = listener.accept().unwrap();
    let mut first = [0_u8; 3];
    socket.read_exact(&mut first).unwrap();
    assert_eq!(first[0], 22, "a TLS handshake record and nothing else");
    std::io::Write::write_all(&mut socket, b"HTTP/1.1 400 Bad Request\r\n\r\n").unwrap();
    worker.wait_state("named", |state| {
        state["last_error"]
            .as_str()
            .is_some_and(|text| text.ends_with("the server does not speak TLS"))
    });
}

#[test]
fn reports_a_failure_to_connect() {
    let ca = Ca::new();
    let port = ReservedPort::new();
    let address = port.address().to_string();
    let worker = Worker::start(&[address], &ca, &ca.worker(NODE));
    worker.wait_state("named", |state| {
        state["last_error"].as_str().is_some_and(|text| text.contains("can't connect: "))
    });
}

#[test]
fn reports_that_the_server_refused_its_certificate() {
    let ca = Ca::new();
    for (other, text) in [
        (
            Ca::named("other CA"),
            "the server refused this certificate: it is not signed by the server's CA",
        ),
        // This CA has the same name, so that only the signature differs.
        (Ca::new(), "the server refused this certificate"),
    ] {
        let tls = Tls { client_ca: other.pem.clone(), ..Tls::good(&ca) };
        expect_error(&ca, &ca.worker(NODE), &tls, text);
    }
}

#[test]
fn an_expired_certificate_is_reported_and_a_new_one_reconnects() {
    let ca = Ca::new();
    let expired = ca.worker_until(NODE, 2021);
    let text = "the server refused this certificate: it has expired";
    let (_server, mut worker) = expect_error(&ca, &expired, &Tls::good(&ca), text);
    let renewed = ca.worker(NODE);
    worker.session.set_identity(&renewed.cert, &renewed.key, &ca.pem).unwrap();
    worker.wait_connected();
}

#[test]
fn a_removed_worker_reports_its_removal_and_retries_slowly() {
    let ca = Ca::new();
    let server = Server::start(&Tls::good(&ca));
    let mut worker = Worker::start(&[server.address()], &ca, &ca.worker(NODE));
    worker.wait_connected();
    *server.state.refuse.lock().unwrap() = Some(SessionRefusal::Removed);
    let event = worker.wait("refused", |event| matches!(event, SessionEvent::Refused { .. }));
    let why = "this node was removed from the cluster".to_owned();
    assert_eq!(event, SessionEvent::Refused { why, removed: true, superseded: false });
    assert_eq!(worker.state()["state"], "removed");
    // Attempts are at least half of `slow_retry_ms` apart.
    let tried = std::time::Instant::now();
    let hellos = server.state.seen().hellos();
    server.state.wait("three more", |seen| seen.hellos() >= hellos + 3);
    assert!(tried.elapsed() >= Duration::from_millis(200), "{:?}", tried.elapsed());
    // The cluster accepts the worker again.
    *server.state.refuse.lock().unwrap() = None;
    worker.wait_connected();
    assert_eq!(worker.state()["state"], "connected");
}

#[test]
fn each_refusal_sets_the_session_state_and_last_error() {
    for (refusal, state) in [
        (SessionRefusal::Unknown, "removed"),
        (SessionRefusal::Superseded, "refused"),
        (SessionRefusal::Feature, "refused"),
        (SessionRefusal::Stopping, "connecting"),
        (SessionRefusal::Full, "connecting"),
    ] {
        let ca = Ca::new();
        let server = Server::start(&Tls::good(&ca));
        *server.state.refuse.lock().unwrap() = Some(refusal);
        let worker = Worker::start(&[server.address()], &ca, &ca.worker(NODE));
        let text = refusal.status().message().to_owned();
        worker.wait_state(&text, |found| {
            found["state"] == state
                && found["last_error"].as_str().is_some_and(|error| error.ends_with(&text))
        });
    }
}
