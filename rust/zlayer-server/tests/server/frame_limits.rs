//! Peers with a valid certificate that break the rules of the compact transport, send too much, or read too little.

use tokio::io::AsyncWriteExt;
use tokio::net::TcpStream;
use tokio_rustls::client::TlsStream;
use zlayer_net::refusal::SessionRefusal;
use zlayer_wire::Message;
use zlayer_wire::v1::ReportStatusRequest;

use crate::assignments::{Service, cluster_with_services};
use crate::cluster::Cluster;
use crate::framed::{
    self, ACK, ASSIGNMENTS, ASSIGNMENTS_PART, CALL_LIMIT, CANCEL, CREDIT, CREDIT_BYTES,
    LIST_SERVERS, REPORT, REQUEST, REQUEST_PART, RESPONSE, RESPONSE_END, SESSION_END, WATCH,
    WATCH_END, WATCH_LIMIT, frame, read_frame, status_in,
};
use crate::limits::Neighbour;
use crate::pki::Leaf;
use crate::worker::{refusal, soon};

/// A first report: `seq` 1 and a hello with an incarnation.
const HELLO: [u8; 6] = [8, 1, 0x1a, 2, 8, 7];

/// A connection whose frames the test writes.
struct Peer(TlsStream<TcpStream>);

impl Peer {
    async fn open(cluster: &Cluster, leaf: &Leaf) -> Self {
        Self(soon("TLS", framed::socket(cluster, leaf)).await.unwrap())
    }

    /// Send bytes; false if the server has closed the connection.
    async fn send(&mut self, bytes: &[u8]) -> bool {
        let sending = async { self.0.write_all(bytes).await.and(self.0.flush().await) };
        soon("room to write", sending).await.is_ok()
    }

    /// The next frame; `None` once the server has closed.
    async fn next(&mut self) -> Option<(u8, Vec<u8>)> {
        soon("a frame", read_frame(&mut self.0)).await.ok()
    }

    /// The payload of the next frame, which must be of this kind.
    async fn expect(&mut self, kind: u8) -> Vec<u8> {
        let (found, payload) = self.next().await.expect("the server closed");
        assert_eq!(found, kind, "{payload:?}");
        payload
    }

    async fn until_closed(mut self) {
        while self.next().await.is_some() {}
    }
}

/// Start a server that closes no idle connection during the test.
fn waiting_cluster(bytes_per_second: u32) -> Cluster {
    Cluster::limited(|limits| {
        limits.first_request_timeout_ms = 600_000;
        limits.bytes_per_second_per_worker = bytes_per_second;
        limits.beats_per_second_per_worker = 0;
    })
}

#[tokio::test(flavor = "multi_thread", worker_threads = 1)]
async fn s18_unreadable_messages_end_their_stream_with_a_named_reason() {
    let cluster = waiting_cluster(0);
    let (id, leaf) = cluster.enrol();
    let beyond = vec![0; cluster.options.limits.message_bytes_max + 1];
    for (kind, end) in [(REPORT, SESSION_END), (WATCH, WATCH_END)] {
        for (bytes, why) in [
            (frame(kind, &beyond), SessionRefusal::TooLarge),
            (vec![kind, 0xff, 0xff, 0xff, 0xff], SessionRefusal::TooLarge),
            (frame(kind, &[0x0d, 0, 0, 0, 0]), SessionRefusal::Malformed),
            (frame(kind, &[0x1a, 100, 8, 7]), SessionRefusal::Malformed),
        ] {
            let mut peer = Peer::open(&cluster, &leaf).await;
            assert!(peer.send(&bytes).await);
            if kind == WATCH {
                peer.expect(WATCH).await;
            }
            assert_eq!(refusal(&status_in(&peer.expect(end).await)), why, "kind {kind}");
        }
    }
    cluster.wait_event_kinds(id, &[""; 0]);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 1)]
async fn s18_frames_and_fields_of_a_later_release_are_ignored() {
    let cluster = waiting_cluster(0);
    let (id, leaf) = cluster.enrol();
    let mut peer = Peer::open(&cluster, &leaf).await;
    assert!(peer.send(&frame(0xbe, &vec![REPORT; 300_000])).await);
    // Send each byte in a separate TLS record.
    for byte in frame(REPORT, &[&HELLO[..], &[0xf8, 7, 1]].concat()) {
        assert!(peer.send(&[byte]).await);
    }
    peer.expect(ACK).await;
    cluster.wait_state(id, "Ready");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 1)]
async fn s20_frames_that_break_the_protocol_end_the_connection() {
    let cluster = waiting_cluster(0);
    let (_, leaf) = cluster.enrol();
    let of_servers = [
        ACK,
        SESSION_END,
        ASSIGNMENTS_PART,
        ASSIGNMENTS,
        WATCH_END,
        RESPONSE,
        CALL_LIMIT,
        WATCH_LIMIT,
    ];
    let calls = [
        vec![REQUEST, 0xff, 0, 0, 0],
        frame(REQUEST, &[0]),
        frame(REQUEST, b"1234no zero byte"),
        frame(REQUEST, b"1234no path\0"),
        (0..=128_u32).flat_map(|number| frame(REQUEST_PART, &number.to_be_bytes())).collect(),
    ];
    for bytes in of_servers.map(|kind| frame(kind, &[])).into_iter().chain(calls) {
        let mut peer = Peer::open(&cluster, &leaf).await;
        assert!(peer.send(&bytes).await);
        peer.until_closed().await;
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 1)]
async fn s20_floods_close_only_the_flooding_connection() {
    let cluster = waiting_cluster(4 * 1024);
    let (_, leaf) = cluster.enrol();
    let mut neighbour = Neighbour::of(&cluster).await;
    let floods = [
        (vec![], frame(0xbe, &[7; 100])),
        (vec![], frame(CREDIT, &[])),
        (vec![], frame(REQUEST_PART, &[1; 100])),
        (vec![], [list_servers(), frame(CANCEL, b"1234")].concat()),
        (vec![], frame(REPORT, &[0xff])),
        (vec![0xbe, 0xff, 0xff, 0xff, 0xff], vec![0; 100]),
    ];
    for ((first, more), closed) in floods.into_iter().zip(1..) {
        let mut peer = Peer::open(&cluster, &leaf).await;
        let (burst, mut sent) = (more.repeat(1_000), 0);
        peer.send(&first).await;
        while peer.send(&burst).await {
            sent += burst.len();
            assert!(sent < 64 << 20, "flood {closed}: 64 MiB were taken");
        }
        cluster.wait_metric("connections_closed_total", closed);
        neighbour.is_well(&cluster).await;
    }
}

/// Without the limit on the byte rate, so that the transport's own limit applies.
#[tokio::test(flavor = "multi_thread", worker_threads = 1)]
async fn s20_opening_too_many_watches_closes_the_connection() {
    let cluster = waiting_cluster(0);
    let (_, leaf) = cluster.enrol();
    let mut peer = Peer::open(&cluster, &leaf).await;
    peer.send(&frame(WATCH, &[]).repeat(2_000)).await;
    peer.until_closed().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 1)]
async fn s19_peers_without_a_session_or_watch_are_closed() {
    let cluster = Cluster::limited(|limits| limits.first_request_timeout_ms = 300);
    let (_, leaf) = cluster.enrol();
    for bytes in
        [&[][..], &[REPORT, 0, 0], &frame(REPORT, &HELLO)[..8], &frame(REQUEST_PART, b"1234")]
    {
        let mut peer = Peer::open(&cluster, &leaf).await;
        peer.send(bytes).await;
        peer.until_closed().await;
    }
    let mut peer = Peer::open(&cluster, &leaf).await;
    soon("the end", async {
        while peer.send(&frame(CREDIT, &[])).await {
            tokio::time::sleep(std::time::Duration::from_millis(20)).await;
        }
    })
    .await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 1)]
async fn heartbeats_are_answered_while_assignments_wait_for_credit() {
    let cluster = cluster_with_services();
    let (id, leaf) = cluster.enrol();
    // At ten or more bytes each, these assignments exceed the flow-control window.
    Service::declare(&cluster, &vec![id; 10_000]);
    let mut peer = Peer::open(&cluster, &leaf).await;
    assert!(peer.send(&frame(WATCH, &[])).await);
    peer.expect(WATCH).await;
    let mut received = 0;
    while received < 2 * CREDIT_BYTES {
        let (kind, part) = peer.next().await.unwrap();
        assert!(matches!(kind, ASSIGNMENTS_PART | ASSIGNMENTS) && part.len() <= 16 << 10);
        received += part.len();
    }
    let hello = ReportStatusRequest::decode(&HELLO[..]).unwrap();
    for report in [hello, ReportStatusRequest { seq: 2, ..ReportStatusRequest::default() }] {
        assert!(peer.send(&frame(REPORT, &report.encode_to_vec())).await);
        peer.expect(ACK).await;
    }
    assert!(peer.send(&frame(CREDIT, &[])).await);
    assert!(matches!(peer.next().await, Some((ASSIGNMENTS_PART | ASSIGNMENTS, _))));
}

#[tokio::test]
async fn watches_have_a_limit_apart_from_calls() {
    let cluster = Cluster::with_clients();
    let leaf = cluster.ca.worker(cluster.client(&["kv:r:"]).id);
    let mut peer = Peer::open(&cluster, &leaf).await;
    let path = b"/zlayer.cluster.v1.CoordinationService/WatchValues";
    let watch = |number: u32| frame(REQUEST, &[&number.to_be_bytes()[..], path, &[0; 6]].concat());
    assert!(peer.send(&(0..2_048).flat_map(watch).collect::<Vec<_>>()).await);
    assert!(peer.send(&list_servers()).await);
    let answered = (RESPONSE_END, b"1234grpc-status:0\n".to_vec());
    while peer.next().await.unwrap() != answered {}
    assert!(peer.send(&(2_048..=2_048 + 128).flat_map(watch).collect::<Vec<_>>()).await);
    peer.until_closed().await;
}

fn list_servers() -> Vec<u8> {
    frame(REQUEST, &[b"1234", LIST_SERVERS.as_bytes(), &[0; 6]].concat())
}

#[tokio::test]
async fn a_call_uses_the_documented_frames() {
    let cluster = waiting_cluster(0);
    let mut peer = Peer::open(&cluster, &cluster.enrol().1).await;
    peer.send(&list_servers()).await;
    assert_eq!(peer.expect(WATCH_LIMIT).await, 2_048_u32.to_be_bytes());
    assert_eq!(peer.expect(CALL_LIMIT).await, 128_u32.to_be_bytes());
    assert_eq!(peer.expect(RESPONSE).await, b"1234");
    assert!(peer.expect(RESPONSE).await.starts_with(b"1234\0"));
    assert_eq!(peer.expect(RESPONSE_END).await, b"1234grpc-status:0\n");
}
