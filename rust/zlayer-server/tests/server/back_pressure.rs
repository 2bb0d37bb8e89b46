//! Tests that members that send too fast are throttled and stay connected. If a limit does close a
//! connection, the event names the limit.

use std::time::{Duration, Instant};

use futures_util::future::join_all;
use tonic::Code;
use zlayer_core::record::NodeId;
use zlayer_core::state::EventsQuery;
use zlayer_requests::options::ServerLimits;
use zlayer_wire::v1::{ReplicaReport, ReplicaStatus, ReportStatusRequest, TransactRequest, Write};

use crate::assignments::Service;
use crate::batches::connect;
use crate::cluster::Cluster;
use crate::transports::over_both;
use crate::worker::{Worker, soon};

over_both!(
    only_reports_of_assigned_replicas_are_exempt_from_the_byte_rate,
    replica_updates_are_throttled_to_the_report_rate,
    a_report_that_is_too_large_is_named_in_the_event,
);

/// A server with these limits that has reached the feature level of clients.
fn limited(change: impl FnOnce(&mut ServerLimits)) -> Cluster {
    let cluster = Cluster::limited(change);
    cluster.wait_metric("feature_level", 3);
    cluster
}

fn failing(replicas: u64) -> ReportStatusRequest {
    let one = |fence| ReplicaStatus { fence, detail: "x".repeat(200), ..ReplicaStatus::default() };
    let report =
        ReplicaReport { replicas: (1..=replicas).map(one).collect(), ..Default::default() };
    ReportStatusRequest { replicas: Some(report), ..ReportStatusRequest::default() }
}

fn put(bytes: usize) -> TransactRequest {
    let write = Write { key: "k".into(), value: Some(vec![7; bytes]), binding: None };
    TransactRequest { conditions: Vec::new(), writes: vec![write] }
}

fn wait_for_event_naming(cluster: &Cluster, id: NodeId, limit: &str) {
    cluster.wait_event_kinds(id, &["joined", "suspect"]);
    let events = cluster.node.events_json(&EventsQuery::all());
    let events = String::from_utf8(events).unwrap();
    assert!(events.contains(limit), "{limit}: {events}");
}

async fn only_reports_of_assigned_replicas_are_exempt_from_the_byte_rate() {
    let cluster = limited(|limits| {
        limits.bytes_per_second_per_worker = 4 * 1024;
        limits.beats_per_second_per_worker = 0;
    });
    let ((id, leaf), (idle, of_idle)) = (cluster.enrol(), cluster.enrol());
    Service::declare(&cluster, &[id; 300]);
    let (_worker, mut session) = Worker::join(&cluster, &leaf).await;
    for _ in 0..30 {
        session.ask(failing(300)).await.unwrap();
    }
    assert_eq!(cluster.metric("connections_closed_total"), 0);
    let (_worker, mut session) = Worker::join(&cluster, &of_idle).await;
    cluster.wait_event_kinds(idle, &["joined"]);
    session.ask(failing(600)).await.unwrap_err();
    wait_for_event_naming(&cluster, idle, "bytes_per_second_per_worker");
}

async fn replica_updates_are_throttled_to_the_report_rate() {
    let cluster = limited(|limits| limits.beats_per_second_per_worker = 5);
    let (id, leaf) = cluster.enrol();
    let (_worker, mut session) = Worker::join(&cluster, &leaf).await;
    let began = Instant::now();
    for _ in 0..24 {
        session.ask(failing(1)).await.unwrap();
    }
    assert!(began.elapsed() >= Duration::from_secs(2), "half of the burst, then five a second");
    cluster.wait_event_kinds(id, &["joined"]);
    while session.beat().await.is_ok() {}
    wait_for_event_naming(&cluster, id, "beats_per_second_per_worker");
}

async fn a_report_that_is_too_large_is_named_in_the_event() {
    let cluster = limited(|_| {});
    let (id, leaf) = cluster.enrol();
    let (_worker, mut session) = Worker::join(&cluster, &leaf).await;
    cluster.wait_event_kinds(id, &["joined"]);
    session.ask(failing(2_000)).await.unwrap_err();
    wait_for_event_naming(&cluster, id, "message_bytes_max");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 1)]
async fn large_writes_on_a_new_connection_all_succeed() {
    let cluster = limited(|_| {});
    let (client, _connection) = connect(&cluster, cluster.client(&["kv:rw:"]).id).await;
    let calls = (0..100).map(|_| {
        let mut client = client.clone();
        async move { client.transact(put(64 << 10)).await.unwrap() }
    });
    soon("all writes", join_all(calls)).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 1)]
async fn calls_beyond_the_byte_rate_are_delayed_without_closing_the_connection() {
    let cluster = limited(|limits| limits.bytes_per_second_per_worker = 16 << 10);
    let (mut client, _connection) = connect(&cluster, cluster.enrol().0).await;
    let began = Instant::now();
    // Send ten seconds' worth of bytes. The first eight seconds' worth are answered without a
    // delay.
    for _ in 0..40 {
        assert_eq!(client.transact(put(4 << 10)).await.unwrap_err().code(), Code::PermissionDenied);
    }
    assert!(began.elapsed() >= Duration::from_secs(1));
    assert_eq!(cluster.metric("connections_closed_total"), 0);
}
