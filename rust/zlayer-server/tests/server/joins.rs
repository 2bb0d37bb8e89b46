//! Connections to the Enrollment service: when they are accepted, and within which limits.

use std::io::{Read, Write};
use std::net::TcpStream;
use std::os::unix::net::{UnixListener, UnixStream};
use std::time::{Duration, Instant};

use zlayer_core::command::{Command, Outcome};
use zlayer_core::record::Labels;
use zlayer_core::time::UnixMs;
use zlayer_net::clock::Clock;
use zlayer_requests::options::ServerLimits;

use crate::cluster::{Cluster, PATIENCE};
use crate::tls::{answer, client, connect, connect_from, join_name, with_client_hello};
use crate::worker::Worker;

fn hello(cluster: &Cluster) -> Vec<u8> {
    with_client_hello(client(&cluster.ca.pem, None, &join_name())).1
}

/// Whether a connection is spliced to the service. No service listens, so the server counts it as unavailable.
fn is_open(cluster: &Cluster) -> bool {
    let (through, closed) = ("join_connections_total", "refused_connections_total_join_closed");
    let before = (cluster.metric(through), cluster.metric(closed));
    let mut stream = connect(cluster.address());
    stream.write_all(&hello(cluster)).unwrap();
    answer(&mut stream);
    cluster
        .wait("a decision", |cluster| (cluster.metric(through), cluster.metric(closed)) != before);
    cluster.metric(through) > before.0
}

fn wait_open(cluster: &Cluster, open: bool) {
    cluster.wait("the join name", |cluster| is_open(cluster) == open);
}

#[test]
fn a_client_can_renew_where_there_is_neither_a_node_nor_a_token() {
    let cluster = Cluster::with_clients();
    let _client = cluster.client(&[]);
    // Wait for some ticks, in which the server rechecks whether to accept enrolment connections.
    let ticks = cluster.metric("ticks_total");
    cluster.wait_metric("ticks_total", ticks + 20);
    assert!(is_open(&cluster), "its token is used up");
}

#[test]
fn s21_the_join_name_is_served_only_while_enrolment_or_renewal_is_possible() {
    let cluster = Cluster::limited(|limits| {
        limits.splices_per_second = 0;
        limits.splices_per_second_per_source = 0;
    });
    assert!(!is_open(&cluster), "neither token nor node");
    // A token that expires.
    let jti = format!("{:032x}", cluster.next_number());
    let brief = Command::CreateToken {
        jti: jti.clone(),
        name: String::new(),
        expires_ms: UnixMs(Clock::unix().0 + 2_000),
        role: zlayer_core::record::TokenRole::Worker,
        uses_max: 1,
        labels: Labels::new(),
        labels_allowed: Vec::new(),
        grants: Vec::new(),
    };
    assert_eq!(cluster.propose(brief), Outcome::Done);
    wait_open(&cluster, true);
    wait_open(&cluster, false);
    // A token that is revoked.
    let jti = cluster.token();
    wait_open(&cluster, true);
    assert_eq!(cluster.propose(Command::RevokeToken { jti }), Outcome::Done);
    wait_open(&cluster, false);
    // A token that is used up. Connections are still accepted, because its node may renew its
    // certificate.
    let (id, _) = cluster.enrol();
    wait_open(&cluster, true);
    cluster.remove(id);
    wait_open(&cluster, false);
    cluster.token();
    wait_open(&cluster, true);
}

/// A server whose join name is open, with the test as its Enrollment service.
fn open_join(set: impl FnOnce(&mut ServerLimits)) -> (Cluster, UnixListener) {
    let cluster = Cluster::limited(|limits| {
        limits.splices_per_second = 0;
        limits.splices_per_second_per_source = 0;
        set(limits);
    });
    cluster.token();
    wait_open(&cluster, true);
    cluster.wait("nothing passes", |cluster| cluster.metric("open_joins") == 0);
    let service = UnixListener::bind(&cluster.options.join_socket).unwrap();
    (cluster, service)
}

/// Open a connection that is spliced to the service.
fn through(cluster: &Cluster, service: &UnixListener, source: [u8; 4]) -> (TcpStream, UnixStream) {
    let mut outer = connect_from(source, cluster.address());
    let hello = hello(cluster);
    outer.write_all(&hello).unwrap();
    let (mut inner, _) = service.accept().unwrap();
    inner.set_read_timeout(Some(PATIENCE)).unwrap();
    inner.set_write_timeout(Some(PATIENCE)).unwrap();
    inner.read_exact(&mut vec![0; hello.len()]).unwrap();
    (outer, inner)
}

const HERE: [u8; 4] = [127, 0, 0, 1];
const THERE: [u8; 4] = [127, 0, 0, 2];

#[test]
fn join_connections_are_limited_per_source_and_in_total() {
    let (cluster, service) = open_join(|limits| {
        limits.splices_per_source_max = 2;
        limits.splices_max = 3;
    });
    let (mut first, _inner) = through(&cluster, &service, HERE);
    let (mut second, _inner) = through(&cluster, &service, HERE);
    let third = through(&cluster, &service, HERE);
    assert_eq!(answer(&mut first), b"", "the oldest of the source goes");
    cluster.wait_metric("refused_connections_total_join_source_limit", 1);
    let fourth = through(&cluster, &service, THERE);
    let fifth = through(&cluster, &service, [127, 0, 0, 3]);
    assert_eq!(answer(&mut second), b"", "the oldest of the greediest source goes");
    cluster.wait_metric("refused_connections_total_join_port_limit", 1);
    for (mut outer, mut inner) in [third, fourth, fifth] {
        inner.write_all(b"x").unwrap();
        outer.read_exact(&mut [0; 1]).unwrap();
    }
    // The end of a connection is counted by its own task.
    cluster.wait_metric("joins_ended_total_limit", 2);
    assert_eq!(cluster.metric("joins_ended_total_limit"), 2);
}

#[test]
fn s21_new_join_connections_are_limited_by_rate() {
    let cluster = Cluster::limited(|limits| limits.splices_per_second_per_source = 5);
    cluster.token();
    let refused = || cluster.metric("refused_connections_total_join_rate");
    let (began, mut tried) = (Instant::now(), 0);
    cluster.wait("the rate is reached", |cluster| {
        let mut stream = connect(cluster.address());
        stream.write_all(&hello(cluster)).unwrap();
        answer(&mut stream);
        refused() > 0
    });
    // Another source address has its own rate limit.
    let passed = cluster.metric("join_connections_total");
    let mut stream = connect_from(THERE, cluster.address());
    stream.write_all(&hello(&cluster)).unwrap();
    answer(&mut stream);
    cluster.wait_metric("join_connections_total", passed + 1);
    // The sustained rate is five connections per second, after a burst of five.
    while began.elapsed() < Duration::from_millis(1_500) {
        let mut stream = connect(cluster.address());
        stream.write_all(&hello(&cluster)).unwrap();
        answer(&mut stream);
        tried += 1;
    }
    let (passed, most) =
        (cluster.metric("join_connections_total"), began.elapsed().as_secs() * 5 + 12);
    assert!(passed <= most, "{passed} of {tried} passed");
}

#[test]
fn s21_the_total_join_rate_limit_applies_across_sources() {
    let cluster = Cluster::limited(|limits| limits.splices_per_second = 3);
    cluster.token();
    cluster.wait("the rate is reached", |cluster| {
        let last = (cluster.next_number() % 250 + 1) as u8;
        let mut stream = connect_from([127, 0, 0, last], cluster.address());
        stream.write_all(&hello(cluster)).unwrap();
        answer(&mut stream);
        cluster.metric("refused_connections_total_join_rate") > 0
    });
}

#[test]
fn a_join_connection_has_a_byte_limit_in_both_directions() {
    let (cluster, service) = open_join(|limits| limits.splice_bytes_max = 10_000);
    // From the client to the service. The hello counts towards the limit.
    let (mut outer, mut inner) = through(&cluster, &service, HERE);
    let _ = outer.write_all(&vec![7; 20_000]);
    let heard = answer(&mut inner);
    assert!(heard.len() <= 10_000 - hello(&cluster).len(), "{}", heard.len());
    answer(&mut outer);
    cluster.wait_metric("joins_ended_total_bytes", 1);
    // From the service to the client.
    let (mut outer, mut inner) = through(&cluster, &service, HERE);
    let _ = inner.write_all(&vec![7; 20_000]);
    assert!(answer(&mut outer).len() <= 10_000);
    cluster.wait_metric("joins_ended_total_bytes", 2);
    // Exactly the limit is allowed in each direction.
    let (mut outer, mut inner) = through(&cluster, &service, HERE);
    inner.write_all(&[7; 10_000]).unwrap();
    outer.read_exact(&mut [0; 10_000]).unwrap();
    let up = 10_000 - hello(&cluster).len();
    outer.write_all(&vec![7; up]).unwrap();
    inner.read_exact(&mut vec![0; up]).unwrap();
    assert_eq!(cluster.metric("joins_ended_total_bytes"), 2);
}

#[test]
fn s19_a_join_connection_that_falls_silent_is_closed() {
    let idle = Duration::from_secs(1);
    let (cluster, service) = open_join(|limits| limits.splice_idle_ms = idle.as_millis() as u64);
    let (mut outer, mut inner) = through(&cluster, &service, HERE);
    // Traffic in either direction resets the idle timeout.
    let began = Instant::now();
    while began.elapsed() < 2 * idle {
        std::thread::sleep(Duration::from_millis(20));
        outer.write_all(b"x").unwrap();
        inner.read_exact(&mut [0; 1]).unwrap();
        std::thread::sleep(Duration::from_millis(20));
        inner.write_all(b"y").unwrap();
        outer.read_exact(&mut [0; 1]).unwrap();
    }
    assert_eq!(cluster.metric("joins_ended_total_idle"), 0);
    assert_eq!((answer(&mut outer).len(), answer(&mut inner).len()), (0, 0));
    cluster.wait_metric("joins_ended_total_idle", 1);
}

#[test]
fn s19_a_busy_join_connection_is_closed_at_its_time_limit() {
    let (cluster, service) = open_join(|limits| limits.splice_total_ms = 400);
    let (mut outer, _inner) = through(&cluster, &service, HERE);
    while outer.write_all(b"x").is_ok() {
        std::thread::sleep(Duration::from_millis(5));
    }
    cluster.wait_metric("joins_ended_total_total", 1);
}

#[test]
fn a_stuck_or_missing_enrollment_service_leaks_no_connections() {
    let (cluster, service) = open_join(|limits| {
        limits.splice_total_ms = 300;
        limits.splice_bytes_max = 64 << 20;
    });
    let (mut outer, inner) = through(&cluster, &service, HERE);
    // The service does not read. Send more than the socket buffers hold.
    let _ = outer.write_all(&vec![0; 32 << 20]);
    cluster.wait_metric("joins_ended_total_total", 1);
    drop(inner);
    // The service closes the connection.
    let (mut outer, inner) = through(&cluster, &service, HERE);
    drop(inner);
    assert_eq!(answer(&mut outer), b"");
    // The service is not listening.
    drop(service);
    std::fs::remove_file(&cluster.options.join_socket).unwrap();
    let unavailable = cluster.metric("joins_ended_total_unavailable");
    let mut outer = connect(cluster.address());
    outer.write_all(&hello(&cluster)).unwrap();
    assert_eq!(answer(&mut outer), b"");
    cluster.wait_metric("joins_ended_total_unavailable", unavailable + 1);
    cluster.wait("nothing is left", |cluster| cluster.metric("open_joins") == 0);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 1)]
async fn s21_a_flood_of_joins_does_not_displace_workers() {
    let (cluster, service) = open_join(|limits| {
        limits.handshakes_max = 4;
        limits.handshakes_per_source_max = 4;
        limits.connections_max = 4;
    });
    let (id, leaf) = cluster.enrol();
    let splices_max = cluster.options.limits.splices_per_source_max;
    let _joining: Vec<_> = (0..=splices_max).map(|_| through(&cluster, &service, HERE)).collect();
    cluster.wait_metric("refused_connections_total_join_source_limit", 1);
    let (_worker, mut session) = Worker::join(&cluster, &leaf).await;
    session.beat().await.unwrap();
    cluster.wait_state(id, "Ready");
    assert_eq!(cluster.metric("open_joins"), splices_max as u64);
}

#[test]
fn s21_hundreds_of_idle_joins_do_not_block_enrolment() {
    let (cluster, service) = open_join(|_| {});
    let mut idle = Vec::new();
    for (last, count) in [(1, 600), (2, 64), (3, 64), (4, 64)] {
        idle.extend((0..count).map(|_| through(&cluster, &service, [127, 0, 0, last])));
    }
    for last in [1, 2, 9] {
        let (mut outer, mut inner) = through(&cluster, &service, [127, 0, 0, last]);
        outer.write_all(b"call").unwrap();
        inner.read_exact(&mut [0; 4]).unwrap();
        inner.write_all(b"answer").unwrap();
        outer.read_exact(&mut [0; 6]).unwrap();
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 1)]
async fn s21_renewals_from_a_workers_address_do_not_compete_with_unknown_sources() {
    let (cluster, service) = open_join(|limits| limits.splices_max = 2);
    let (_, leaf) = cluster.enrol();
    let (_worker, _session) = Worker::join(&cluster, &leaf).await;
    let (mut renewing, mut inner) = through(&cluster, &service, HERE);
    let strangers: Vec<_> =
        (1..=9).map(|last| through(&cluster, &service, [127, 0, 1, last])).collect();
    cluster.wait_metric("refused_connections_total_join_port_limit", 7);
    inner.write_all(b"x").unwrap();
    renewing.read_exact(&mut [0; 1]).unwrap();
    drop(strangers);
}
