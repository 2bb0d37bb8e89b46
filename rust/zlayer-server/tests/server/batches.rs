//! Tests of `TransactBatch` as a third-party client calls it, and of the limits on one connection's
//! work.

use std::time::Duration;

use futures_util::future::join_all;
use tonic::Code;
use zlayer_client::session::{H2Client, H2ConnectionTask, Trust, dial};
use zlayer_core::record::NodeId;
use zlayer_wire::v1::coordination_service_client::CoordinationServiceClient;
use zlayer_wire::v1::transact_result::Result::Revision;
use zlayer_wire::v1::{TransactBatchRequest, TransactRequest, Write};

use crate::cluster::Cluster;
use crate::pki::CLUSTER;
use crate::worker::soon;

/// The limit on transactions per batch, and on concurrent calls per connection.
const MOST: usize = 128;

pub(crate) async fn connect(
    cluster: &Cluster,
    id: NodeId,
) -> (CoordinationServiceClient<H2Client>, H2ConnectionTask) {
    let (trust, leaf) =
        (Trust::of_servers(CLUSTER, &cluster.ca.pem).unwrap(), cluster.ca.worker(id));
    let identity = trust.client(&leaf.cert, &leaf.key).unwrap();
    let address = cluster.address().to_string();
    let dialling = dial(&address, &trust, &identity, Duration::from_secs(12));
    let (requests, connection) = soon("a dial", dialling).await.unwrap();
    (CoordinationServiceClient::with_origin(requests, trust.origin()), connection.spawn())
}

fn puts(count: usize) -> TransactBatchRequest {
    let write = Write { key: "k".into(), value: Some(Vec::new()), binding: None };
    let put = TransactRequest { conditions: Vec::new(), writes: vec![write] };
    TransactBatchRequest { transactions: vec![put; count] }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 1)]
async fn full_batches_on_all_streams_succeed_and_an_oversized_batch_is_refused() {
    let cluster = Cluster::with_clients();
    let (mut client, _connection) = connect(&cluster, cluster.client(&["kv:rw:"]).id).await;
    let too_many = client.transact_batch(puts(MOST + 1)).await.unwrap_err();
    assert_eq!(too_many.code(), Code::InvalidArgument, "{too_many}");
    let calls = (0..MOST).map(|_| {
        let mut client = client.clone();
        async move { client.transact_batch(puts(MOST)).await.unwrap().into_inner().results }
    });
    let results = soon("all batches", join_all(calls)).await.concat();
    let written = results.iter().filter(|one| matches!(one.result, Some(Revision(_))));
    assert_eq!(written.count(), MOST * MOST);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 1)]
async fn a_worker_without_grants_cannot_append_to_the_log() {
    let cluster = Cluster::with_clients();
    let (mut client, _connection) = connect(&cluster, cluster.enrol().0).await;
    let empty = TransactRequest::default();
    let before = client.transact(empty.clone()).await.unwrap().into_inner().revision;
    let mut batch = puts(MOST / 2);
    batch.transactions.resize(MOST, empty.clone());
    client.transact_batch(batch).await.unwrap();
    assert_eq!(client.transact(empty).await.unwrap().into_inner().revision, before);
}
