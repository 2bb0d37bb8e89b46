//! The worker's own end of a connection, against a real server.

use std::future::poll_fn;
use std::task::Poll;
use std::time::Duration;

use futures_util::future::join_all;
use zlayer_client::session::{H2Client, Link, LinkEvent, Transport, Trust, dial_for_calls};
use zlayer_core::command::Outcome;
use zlayer_core::record::TokenRole;
use zlayer_wire::v1::coordination_service_client::CoordinationServiceClient;
use zlayer_wire::v1::watch_assignments_response::Kind;
use zlayer_wire::v1::{
    GetValueRequest, ReportStatusRequest, TransactRequest, WatchValuesRequest, Write,
};

use crate::assignments::{Service, cluster_with_services};
use crate::cluster::Cluster;
use crate::pki::{CLUSTER, Leaf};
use crate::transports::{self, over_both};
use crate::worker::{hello, soon};

over_both!(
    a_watch_that_is_replaced_delivers_nothing_more,
    large_calls_share_the_sessions_connection,
    an_unread_watch_blocks_no_call_and_loses_no_change,
    calls_above_the_limit_wait_and_cancelled_calls_free_their_slots,
    a_request_above_the_limit_is_refused_and_the_connection_stays,
);

/// Enrol a worker that may write values.
fn writer(cluster: &Cluster) -> Leaf {
    cluster.wait_metric("feature_level", 3);
    let jti = format!("{:032x}", cluster.next_number());
    cluster.create_token(&jti, 1, TokenRole::Worker, vec!["kv:rw:".parse().unwrap()]);
    let Outcome::Redeemed { node_id, .. } = cluster.propose(cluster.redeem(jti)) else {
        panic!("the token does not admit")
    };
    cluster.ca.worker(node_id)
}

async fn open(cluster: &Cluster, leaf: &Leaf, transport: Transport) -> Link {
    let trust = Trust::of_servers(CLUSTER, &cluster.ca.pem).unwrap();
    let identity = trust.client(&leaf.cert, &leaf.key).unwrap();
    let address = cluster.address().to_string();
    let opening = Link::open(&address, &trust, &identity, Duration::from_secs(12), transport);
    let link = soon("a dial", opening).await.unwrap();
    assert_eq!(link.transport(), transport);
    link
}

async fn next(link: &mut Link) -> LinkEvent {
    soon("an event", poll_fn(|cx| link.poll_event(cx))).await
}

async fn beat(link: &mut Link, seq: u64) {
    let report = if seq == 1 { hello(7) } else { ReportStatusRequest::default() };
    link.send(ReportStatusRequest { seq, ..report });
    let event = next(link).await;
    assert!(matches!(&event, LinkEvent::Ack(ack) if ack.seq == seq), "{event:?}");
}

/// Make calls while the link is polled.
async fn beside<T>(link: &mut Link, calls: impl Future<Output = T>) -> T {
    tokio::select! {
        answers = calls => answers,
        event = next(link) => panic!("{event:?}"),
    }
}

fn client(cluster: &Cluster, link: &Link) -> CoordinationServiceClient<H2Client> {
    let origin = Trust::of_servers(CLUSTER, &cluster.ca.pem).unwrap().origin();
    CoordinationServiceClient::with_origin(link.requests(), origin)
}

/// Write a value of 64 KiB, and check that it is read back.
async fn put_and_get(mut client: CoordinationServiceClient<H2Client>, number: u8) {
    let (key, value) = (format!("k{number}"), vec![number; 64 << 10]);
    let write = Write { key: key.clone(), value: Some(value.clone()), binding: None };
    client.transact(TransactRequest { conditions: Vec::new(), writes: vec![write] }).await.unwrap();
    let read = client.get_value(GetValueRequest { key, stale: false }).await.unwrap();
    assert_eq!(read.into_inner().value.unwrap().value, value);
}

async fn a_watch_that_is_replaced_delivers_nothing_more() {
    const REPLICAS: usize = 8_000;
    let cluster = cluster_with_services();
    let (id, leaf) = cluster.enrol();
    Service::declare(&cluster, &vec![id; REPLICAS]);
    let mut link = open(&cluster, &leaf, transports::current()).await;
    for _ in 0..2 {
        // Some of the first snapshot may be on its way when the second one is asked for.
        link.watch(0);
        drop(poll_fn(|cx| Poll::Ready(link.poll_event(cx))).await);
        tokio::time::sleep(Duration::from_millis(50)).await;
        link.watch(0);
        let mut replicas = 0;
        loop {
            let LinkEvent::Assignments(part) = next(&mut link).await else { panic!("it ended") };
            replicas += match part.kind {
                Some(Kind::Snapshot(all)) => all.assignments.len(),
                Some(Kind::Delta(delta)) => delta.set.len(),
                _ => continue,
            };
            if !part.more {
                break;
            }
        }
        assert_eq!(replicas, REPLICAS);
    }
}

async fn large_calls_share_the_sessions_connection() {
    let cluster = cluster_with_services();
    let leaf = writer(&cluster);
    let mut link = open(&cluster, &leaf, transports::current()).await;
    beat(&mut link, 1).await;
    let client = client(&cluster, &link);
    beside(&mut link, join_all((0..20).map(|number| put_and_get(client.clone(), number)))).await;
    beat(&mut link, 2).await;
    assert_eq!(cluster.metric("connections_opened_total"), 1);
    let compact = u64::from(link.transport() == Transport::Compact);
    assert_eq!(cluster.metric("compact_connections_total"), compact);
    link.close().await;
    let late = soon("an error", client.clone().get_value(GetValueRequest::default())).await;
    assert!(late.is_err(), "the connection is closed");
}

async fn an_unread_watch_blocks_no_call_and_loses_no_change() {
    let cluster = cluster_with_services();
    let mut link = open(&cluster, &writer(&cluster), transports::current()).await;
    beat(&mut link, 1).await;
    let mut client = client(&cluster, &link);
    let mut watch =
        beside(&mut link, client.watch_values(WatchValuesRequest::default())).await.unwrap();
    for number in 0..10 {
        beside(&mut link, put_and_get(client.clone(), number)).await;
    }
    beat(&mut link, 2).await;
    let mut seen = Vec::new();
    while seen.len() < 10 {
        let news = beside(&mut link, watch.get_mut().message()).await.unwrap().unwrap();
        seen.extend(news.changes.into_iter().map(|change| change.value.unwrap().value[0]));
    }
    assert_eq!(seen, (0..10).collect::<Vec<_>>());
}

async fn calls_above_the_limit_wait_and_cancelled_calls_free_their_slots() {
    let cluster = Cluster::limited(|limits| limits.streams_max = 3);
    let mut link = open(&cluster, &writer(&cluster), transports::current()).await;
    beat(&mut link, 1).await;
    let mut client = client(&cluster, &link);
    for _ in 0..5 {
        beside(&mut link, client.watch_values(WatchValuesRequest::default())).await.unwrap();
    }
    beside(&mut link, join_all((0..10).map(|number| put_and_get(client.clone(), number)))).await;
}

async fn a_request_above_the_limit_is_refused_and_the_connection_stays() {
    let cluster = cluster_with_services();
    let mut link = open(&cluster, &writer(&cluster), transports::current()).await;
    beat(&mut link, 1).await;
    let mut client = client(&cluster, &link);
    let request = GetValueRequest { key: "k".repeat(2 << 20), stale: true };
    let status = beside(&mut link, client.get_value(request)).await.unwrap_err();
    assert_eq!(status.metadata().get("zlayer-reason").unwrap(), "too_large");
    assert!(!status.details().is_empty());
    beside(&mut link, put_and_get(client, 1)).await;
}

#[tokio::test]
async fn a_connection_for_calls_has_no_session_and_ends_with_its_last_caller() {
    let cluster = cluster_with_services();
    let (leaf, address) = (writer(&cluster), cluster.address().to_string());
    let trust = Trust::of_servers(CLUSTER, &cluster.ca.pem).unwrap();
    let identity = trust.client(&leaf.cert, &leaf.key).unwrap();
    let dialling = dial_for_calls(&address, &trust, &identity, Duration::from_secs(12));
    let (requests, mut connection) = dialling.await.unwrap();
    put_and_get(CoordinationServiceClient::with_origin(requests, trust.origin()), 1).await;
    assert_eq!(cluster.metric("compact_connections_total"), 1);
    assert_eq!(cluster.metric("connected_workers"), 0);
    soon("the end", connection.ended()).await;
}
