//! S19: floods of connections without a certificate, which must not disturb connected workers.

use std::io::{Read, Write};
use std::net::TcpStream;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use tokio::task::JoinHandle;
use zlayer_client::session::Transport;

use crate::cluster::Cluster;
use crate::tls::{
    answer, client, connect, connect_from, finish_handshake, join_name, server_name,
    with_client_hello,
};
use crate::worker::{Session, Worker};

/// Established workers of both transports that beat until they are asked to stop.
struct Fleet {
    stop: Arc<AtomicBool>,
    ids: Vec<u64>,
    beating: Vec<JoinHandle<(u64, Worker, Session)>>,
}

impl Fleet {
    async fn of(cluster: &Cluster, workers: usize) -> Self {
        let mut fleet = Self { stop: Arc::default(), ids: vec![], beating: vec![] };
        for transport in [Transport::Compact, Transport::Grpc].into_iter().cycle().take(workers) {
            let (id, leaf) = cluster.enrol();
            let (worker, mut session) = Worker::join_over(cluster, &leaf, transport).await;
            let stop = Arc::clone(&fleet.stop);
            fleet.ids.push(id);
            fleet.beating.push(tokio::spawn(async move {
                let mut beats = 0;
                while !stop.load(Ordering::SeqCst) {
                    session.beat().await.unwrap();
                    beats += 1;
                    tokio::time::sleep(Duration::from_millis(20)).await;
                }
                (beats, worker, session)
            }));
        }
        fleet
    }

    /// Check that every beat was answered and no node became suspect.
    async fn assert_undisturbed(self, cluster: &Cluster) {
        self.stop.store(true, Ordering::SeqCst);
        let mut open = Vec::new();
        for (id, beating) in self.ids.into_iter().zip(self.beating) {
            let (beats, worker, session) = beating.await.unwrap();
            assert!(beats > 0);
            cluster.wait_event_kinds(id, &["joined"]);
            open.push((worker, session));
        }
        assert_eq!(cluster.metric("suspects_total"), 0);
    }
}

fn busy_cluster() -> Cluster {
    Cluster::limited(|limits| {
        limits.handshakes_max = 12;
        limits.handshakes_per_source_max = 8;
        // Use long timeouts, so that no handshake slot is freed during the test.
        limits.first_byte_timeout_ms = 60_000;
        limits.handshake_timeout_ms = 60_000;
        limits.beats_per_second_per_worker = 0;
    })
}

/// Whether a handshake from this address succeeds.
fn can_handshake(cluster: &Cluster, leaf: &crate::pki::Leaf, last: u8) -> bool {
    // Build the hello before connecting: a legitimate client sends it without a delay.
    let (mut client, hello) =
        with_client_hello(client(&cluster.ca.pem, Some(leaf), &server_name()));
    let mut stream = connect_from([127, 0, 0, last], cluster.address());
    if stream.write_all(&hello).is_err() {
        return false;
    }
    finish_handshake(&mut client, &mut stream).is_ok()
}

fn is_closed(mut stream: &TcpStream) -> bool {
    stream.set_nonblocking(true).unwrap();
    let read = stream.read(&mut [0; 1]);
    stream.set_nonblocking(false).unwrap();
    match read {
        Ok(n) => n == 0,
        Err(error) => error.kind() != std::io::ErrorKind::WouldBlock,
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 1)]
async fn s19_unfinished_handshakes_of_one_source_are_shed_while_heartbeats_continue() {
    let cluster = busy_cluster();
    let (_, leaf) = cluster.enrol();
    let fleet = Fleet::of(&cluster, 5).await;
    let hellos = [
        vec![],
        with_client_hello(client(&cluster.ca.pem, None, &server_name())).1,
        with_client_hello(client(&cluster.ca.pem, None, &server_name())).1[..50].to_vec(),
        with_client_hello(client(&cluster.ca.pem, None, &join_name())).1[..50].to_vec(),
    ];
    for words in hellos {
        cluster.wait("nobody is half in", |cluster| cluster.metric("handshakes_in_flight") == 0);
        let shed = cluster.metric("refused_connections_total_source_limit");
        let flood: Vec<TcpStream> = (0..100)
            .map(|_| {
                let mut stream = connect(cluster.address());
                // The server may have closed it by now.
                let _ = stream.write_all(&words);
                stream
            })
            .collect();
        cluster.wait_metric("refused_connections_total_source_limit", shed + 92);
        assert!(cluster.metric("handshakes_in_flight") <= 8);
        assert!(can_handshake(&cluster, &leaf, 1), "the source of the flood");
        assert!(can_handshake(&cluster, &leaf, 2), "another source");
        cluster.wait("those beyond the limit are closed", |_| {
            flood.iter().filter(|stream| is_closed(stream)).count() >= 92
        });
        drop(flood);
        cluster.wait("the flood is over", |cluster| cluster.metric("handshakes_in_flight") == 0);
        assert!(can_handshake(&cluster, &leaf, 1), "after the flood");
    }
    fleet.assert_undisturbed(&cluster).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 1)]
async fn s19_a_source_with_many_workers_gets_more_handshakes_without_evicting_others() {
    let cluster = busy_cluster();
    let fleet = Fleet::of(&cluster, 8).await;
    let from = |last, count| -> Vec<TcpStream> {
        (0..count).map(|_| connect_from([127, 0, 0, last], cluster.address())).collect()
    };
    let others = from(2, 8);
    let returning = from(1, 24);
    cluster.wait("all have a place", |cluster| cluster.metric("handshakes_in_flight") == 32);
    assert!(!returning.iter().any(is_closed));

    let _flood = from(1, 100);
    cluster.wait_metric("refused_connections_total_source_limit", 100);
    assert!(cluster.metric("handshakes_in_flight") <= 32);
    assert!(!others.iter().any(is_closed));
    fleet.assert_undisturbed(&cluster).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 1)]
async fn s19_garbage_and_half_hellos_by_the_thousand_do_not_stop_the_fleet() {
    let cluster = busy_cluster();
    let fleet = Fleet::of(&cluster, 5).await;
    let hello = with_client_hello(client(&cluster.ca.pem, None, &server_name())).1;
    for n in 0..1_000_usize {
        let mut stream = connect(cluster.address());
        let words = match n % 3 {
            0 => &b"GET / HTTP/1.1\r\n\r\n"[..],
            1 => &hello,
            _ => &hello[..n % hello.len()],
        };
        let _ = stream.write_all(words);
    }
    cluster.wait_metric("accepted_connections_total", 1_005);
    cluster.wait("all are gone", |cluster| cluster.metric("handshakes_in_flight") == 0);
    fleet.assert_undisturbed(&cluster).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 1)]
async fn s10_certificates_of_another_ca_by_the_hundred_do_not_stop_the_fleet() {
    let cluster = busy_cluster();
    let fleet = Fleet::of(&cluster, 5).await;
    let wrong = crate::pki::Ca::named("other CA").worker(1_000);
    for _ in 0..200 {
        let mut stream = connect(cluster.address());
        let mut client = client(&cluster.ca.pem, Some(&wrong), &server_name());
        let _ = finish_handshake(&mut client, &mut stream);
        answer(&mut stream);
    }
    cluster.wait_metric("handshakes_failed_total_tls", 200);
    fleet.assert_undisturbed(&cluster).await;
}

/// Pause between two dials of a flood, which limits it to a few thousand per second.
const PACE: Duration = Duration::from_millis(1);

/// Silent sockets that are dialled anew whenever the server closes them, until this is dropped.
struct Flood {
    stop: Arc<AtomicBool>,
    dialling: Option<std::thread::JoinHandle<()>>,
}

impl Flood {
    /// For each entry of `counts`, keep that many sockets open from a separate source address. Each
    /// socket sends `words` and nothing else.
    fn of(cluster: &Cluster, words: &[u8], counts: &[usize]) -> Self {
        let (address, words, stop) =
            (cluster.address(), words.to_vec(), Arc::<AtomicBool>::default());
        let dial = move |last: u8| {
            let mut stream = connect_from([127, 0, 0, last], address);
            let _ = stream.write_all(&words);
            (last, stream)
        };
        let sources = (1..).zip(counts.iter().copied());
        let mut open: Vec<_> =
            sources.flat_map(|(last, count)| std::iter::repeat_n(last, count)).map(&dial).collect();
        let stopped = Arc::clone(&stop);
        let dialling = std::thread::spawn(move || {
            while !stopped.load(Ordering::SeqCst) {
                for socket in &mut open {
                    if is_closed(&socket.1) {
                        *socket = dial(socket.0);
                        std::thread::sleep(PACE);
                    }
                }
                std::thread::sleep(Duration::from_millis(20));
            }
        });
        Self { stop, dialling: Some(dialling) }
    }
}

impl Drop for Flood {
    fn drop(&mut self) {
        self.stop.store(true, Ordering::SeqCst);
        let _ = self.dialling.take().unwrap().join();
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 1)]
async fn s19_valid_peers_connect_despite_hundreds_of_silent_sockets() {
    let cluster = Cluster::limited(|limits| limits.beats_per_second_per_worker = 0);
    let (_, leaf) = cluster.enrol();
    let fleet = Fleet::of(&cluster, 5).await;
    let hello = with_client_hello(client(&cluster.ca.pem, None, &server_name())).1;
    for words in [&hello[..0], &hello[..50]] {
        let flood = Flood::of(&cluster, words, &[600, 64, 64, 64]);
        cluster.wait_metric("refused_connections_total_source_limit", 300);
        // Every handshake succeeds, both from the flood's addresses and from another address.
        for round in 0..15 {
            for last in [1, 2, 9] {
                assert!(can_handshake(&cluster, &leaf, last), "round {round}, 127.0.0.{last}");
            }
        }
        drop(flood);
    }
    fleet.assert_undisturbed(&cluster).await;
}

#[test]
fn s19_a_full_port_closes_the_oldest_connection_of_the_busiest_source() {
    let cluster = busy_cluster();
    let (_, leaf) = cluster.enrol();
    let _silent: Vec<_> = [1, 1, 1, 1, 1, 1, 2, 2, 3, 3, 4, 4]
        .map(|last| connect_from([127, 0, 0, last], cluster.address()))
        .into();
    cluster.wait("all are admitted", |cluster| cluster.metric("handshakes_in_flight") == 12);
    for last in 1..=6 {
        assert!(can_handshake(&cluster, &leaf, last), "127.0.0.{last}");
    }
    assert!(cluster.metric("refused_connections_total_port_limit") >= 1);
    assert_eq!(cluster.metric("refused_connections_total_source_limit"), 0);
}

#[test]
fn s19_a_connection_without_a_first_byte_is_closed_early() {
    let cluster = Cluster::limited(|limits| {
        limits.first_byte_timeout_ms = 2_000;
        limits.handshake_timeout_ms = 60_000;
    });
    let hello = with_client_hello(client(&cluster.ca.pem, None, &server_name())).1;
    let mut begun = connect(cluster.address());
    begun.write_all(&hello[..50]).unwrap();
    answer(&mut connect(cluster.address()));
    cluster.wait_metric("handshakes_failed_total_no_request", 1);
    // Wait, because a failed handshake is counted before its slot is freed.
    cluster.wait("one is left", |cluster| cluster.metric("handshakes_in_flight") == 1);
    assert!(!is_closed(&begun), "the one that has begun stays");
}
