//! Watches of a stand-in for etcd, whose messages are its own.

use std::convert::Infallible;
use std::future::ready;
use std::sync::atomic::{AtomicI64, Ordering};
use std::sync::{Arc, Mutex};
use std::task::{Context, Poll};

use futures_util::StreamExt;
use futures_util::future::BoxFuture;
use futures_util::stream::{self, BoxStream};
use http::{Request, Response};
use prost::Message;
use rcgen::ExtendedKeyUsagePurpose as Usage;
use serde_json::{Value, json};
use tokio::sync::broadcast;
use tonic::body::Body;
use tonic::codegen::{Service, http};
use tonic::server::{Grpc, StreamingService, UnaryService};
use tonic::{Status, Streaming};
use zlayer_wire::codec::SmallCodec;

use crate::peers::serve;
use crate::pki::Ca;
use crate::program::run;

const WATCHERS: u64 = 5;

#[derive(Clone, PartialEq, Message)]
struct Put {
    #[prost(bytes = "vec", tag = "1")]
    key: Vec<u8>,
    #[prost(bytes = "vec", tag = "2")]
    value: Vec<u8>,
}

#[derive(Clone, PartialEq, Message)]
struct Done {}

#[derive(Clone, PartialEq, Message)]
struct Create {
    #[prost(bytes = "vec", tag = "1")]
    key: Vec<u8>,
}

#[derive(Clone, PartialEq, Message)]
struct Ask {
    #[prost(message, optional, tag = "1")]
    create: Option<Create>,
}

#[derive(Clone, PartialEq, Message)]
struct Told {
    #[prost(int64, tag = "2")]
    watch_id: i64,
    #[prost(bool, tag = "3")]
    created: bool,
    #[prost(message, repeated, tag = "11")]
    events: Vec<Event>,
}

#[derive(Clone, PartialEq, Message)]
struct Event {
    #[prost(message, optional, tag = "2")]
    kv: Option<KeyValue>,
}

#[derive(Clone, PartialEq, Message)]
struct KeyValue {
    #[prost(bytes = "vec", tag = "1")]
    key: Vec<u8>,
    #[prost(int64, tag = "3")]
    mod_revision: i64,
    #[prost(bytes = "vec", tag = "5")]
    value: Vec<u8>,
}

/// Values, and who watches them.
#[derive(Clone)]
struct Values {
    revision: Arc<AtomicI64>,
    changes: broadcast::Sender<KeyValue>,
    /// Tells of some changes twice, and not at all of others.
    careless: bool,
}

impl Values {
    fn new(careless: bool) -> Self {
        Self { revision: Arc::default(), changes: broadcast::Sender::new(1_024), careless }
    }

    /// How often a watch tells of a change.
    fn times(&self, change: &KeyValue) -> usize {
        match change.key.as_slice() {
            b"bench/1" if self.careless => 2,
            b"bench/2" if self.careless => 0,
            _ => 1,
        }
    }
}

impl UnaryService<Put> for Values {
    type Response = Done;
    type Future = BoxFuture<'static, Result<tonic::Response<Done>, Status>>;

    fn call(&mut self, request: tonic::Request<Put>) -> Self::Future {
        let Put { key, value } = request.into_inner();
        let mod_revision = self.revision.fetch_add(1, Ordering::Relaxed) + 1;
        // An error: nobody watches.
        let _ = self.changes.send(KeyValue { key, mod_revision, value });
        Box::pin(ready(Ok(tonic::Response::new(Done {}))))
    }
}

impl StreamingService<Ask> for Values {
    type Response = Told;
    type ResponseStream = BoxStream<'static, Result<Told, Status>>;
    type Future = BoxFuture<'static, Result<tonic::Response<Self::ResponseStream>, Status>>;

    fn call(&mut self, request: tonic::Request<Streaming<Ask>>) -> Self::Future {
        let prefixes = Arc::<Mutex<Vec<Vec<u8>>>>::default();
        let known = Arc::clone(&prefixes);
        let created = request.into_inner().map(move |ask| {
            let mut prefixes = prefixes.lock().unwrap();
            prefixes.push(ask?.create.unwrap_or_default().key);
            Ok(Told { watch_id: prefixes.len() as i64 - 1, created: true, events: Vec::new() })
        });
        let values = self.clone();
        let changes = stream::unfold(self.changes.subscribe(), |mut changes| async {
            changes.recv().await.ok().map(|change| (change, changes))
        });
        let told = changes.flat_map(move |change| {
            let prefixes = known.lock().unwrap();
            let watch = prefixes.iter().position(|prefix| change.key.starts_with(prefix));
            let times = if watch.is_some() { values.times(&change) } else { 0 };
            let watch_id = watch.unwrap_or_default() as i64;
            let events = vec![Event { kv: Some(change) }];
            stream::iter(vec![Ok(Told { watch_id, created: false, events }); times])
        });
        let answers = stream::select(created, told).boxed();
        Box::pin(ready(Ok(tonic::Response::new(answers))))
    }
}

impl Service<Request<hyper::body::Incoming>> for Values {
    type Response = Response<Body>;
    type Error = Infallible;
    type Future = BoxFuture<'static, Result<Response<Body>, Infallible>>;

    fn poll_ready(&mut self, _: &mut Context<'_>) -> Poll<Result<(), Infallible>> {
        Poll::Ready(Ok(()))
    }

    fn call(&mut self, request: Request<hyper::body::Incoming>) -> Self::Future {
        let values = self.clone();
        Box::pin(async move {
            Ok(match request.uri().path() {
                "/etcdserverpb.KV/Put" => {
                    Grpc::new(SmallCodec::<Done, Put>::default()).unary(values, request).await
                }
                "/etcdserverpb.Watch/Watch" => {
                    Grpc::new(SmallCodec::<Told, Ask>::default()).streaming(values, request).await
                }
                path => Status::unimplemented(path.to_owned()).into_http(),
            })
        })
    }
}

/// Make ten changes of values and two of the others, and return the report.
fn watched(careless: bool) -> Value {
    let ca = Ca::new();
    let (runtime, address) = serve(&ca, Values::new(careless));
    let client = ca.leaf("client", Usage::ClientAuth);
    let report = run(&json!({
        "kind": "etcd_watches",
        "peer": {
            "server": [address.to_string()], "server_name": "localhost", "ca_pem": ca.pem,
            "cert_pem": client.cert_pem, "key_pem": client.key_pem, "connections": WATCHERS,
            "server_pid": std::process::id(), "threads": 1, "timeout_seconds": 20,
        },
        "changes": {
            "values_per_second": 100, "nodes_per_second": 20, "seconds": 0.1,
            // What is lost never comes; what is late on a busy machine does.
            "delivery_seconds": if careless { 5.0 } else { 20.0 },
            "server_pids": [std::process::id()],
        },
    }));
    runtime.shutdown_background();
    report.unwrap()
}

#[test]
fn every_change_reaches_every_watcher_once() {
    let report = watched(false);
    assert_eq!(report["watchers"], WATCHERS);
    for (kind, changes) in [("values", 10), ("nodes", 2)] {
        let seen = &report[kind];
        assert_eq!(seen["changes"], changes);
        assert_eq!(seen["deliveries"], changes * WATCHERS);
        assert_eq!((&seen["lost"], &seen["repeated"]), (&json!(0), &json!(0)));
        assert!(seen["p50_ms"].as_f64() > Some(0.0));
    }
    assert_eq!(report["resumed"], 0);
}

#[test]
fn what_is_lost_or_repeated_shows() {
    let seen = &watched(true)["values"];
    assert_eq!(seen["deliveries"], 9 * WATCHERS);
    assert_eq!((&seen["lost"], &seen["repeated"]), (&json!(WATCHERS), &json!(WATCHERS)));
}
