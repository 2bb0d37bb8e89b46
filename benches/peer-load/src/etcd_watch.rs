//! The watches of our workers at etcd: a connection each, with a watch of values and one of what stands for nodes there. The
//! messages have etcd's public field numbers and only the needed fields; prost skips the others.

use std::sync::Arc;
use std::time::Duration;

use futures_util::stream::poll_fn;
use http::uri::PathAndQuery;
use prost::Message;
use tokio::sync::mpsc;
use tonic::client::Grpc;
use tonic::{Request, Streaming};
use zlayer_client::session::{H2Client, H2ConnectionTask, Identity, Trust, dial, parse_server};
use zlayer_load::LoadError;
use zlayer_load::driver::{
    Delivered, OpenPlan, Position, WatchReport, Watched, Watcher, drive, open_all, sent_ns, value,
};
use zlayer_wire::codec::SmallCodec;

use crate::etcd_options::EtcdWatchOptions;
use crate::etcd_put::{PutRequest, PutResponse};

/// Prefixes of the keys that are watched: values, and what stands for nodes.
const PREFIXES: [&str; 2] = ["bench/", "nodes/"];

const USER_TIMEOUT: Duration = Duration::from_secs(12);

#[derive(Clone, PartialEq, Message)]
struct WatchRequest {
    #[prost(message, optional, tag = "1")]
    create: Option<WatchCreateRequest>,
}

#[derive(Clone, PartialEq, Message)]
struct WatchCreateRequest {
    #[prost(bytes = "vec", tag = "1")]
    key: Vec<u8>,
    #[prost(bytes = "vec", tag = "2")]
    range_end: Vec<u8>,
    #[prost(int64, tag = "3")]
    start_revision: i64,
}

#[derive(Clone, PartialEq, Message)]
struct WatchResponse {
    #[prost(int64, tag = "2")]
    watch_id: i64,
    #[prost(bool, tag = "3")]
    created: bool,
    #[prost(bool, tag = "4")]
    canceled: bool,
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
    #[prost(int64, tag = "3")]
    mod_revision: i64,
    #[prost(bytes = "vec", tag = "5")]
    value: Vec<u8>,
}

/// Servers and identity of all connections.
struct Target {
    addresses: Vec<String>,
    trust: Trust,
    identity: Identity,
}

/// An open connection.
struct Connection {
    requests: H2Client,
    _task: H2ConnectionTask,
}

impl Target {
    async fn connect(&self, number: usize) -> Result<Arc<Connection>, String> {
        let address = &self.addresses[number % self.addresses.len()];
        let dialled = dial(address, &self.trust, &self.identity, USER_TIMEOUT).await;
        let (requests, connection) = dialled.map_err(|failure| failure.to_string())?;
        Ok(Arc::new(Connection { requests, _task: connection.spawn() }))
    }
}

/// Let connections watch while one more writes.
pub(crate) async fn watch(options: EtcdWatchOptions) -> Result<WatchReport, LoadError> {
    let EtcdWatchOptions { peer, changes } = options;
    let trust = peer.trust()?;
    let servers = peer.server.all().iter();
    let target = Arc::new(Target {
        addresses: servers.map(|server| parse_server(server)).collect::<Result<_, _>>()?,
        identity: trust.client(&peer.cert_pem, &peer.key_pem)?,
        trust,
    });
    let plan = OpenPlan {
        count: peer.connections,
        in_flight: peer.connect_in_flight,
        time: Duration::from_secs_f64(peer.timeout_seconds),
    };
    let dialled = Arc::clone(&target);
    let connections = open_all(plan, move |number| {
        let target = Arc::clone(&dialled);
        async move { target.connect(number).await }
    });
    let connections = connections.await?;
    let writer = target.connect(0).await.map_err(LoadError::Change)?;

    let deliveries = Watched::default();
    let positions = [&deliveries.values, &deliveries.nodes].map(|of| Position::new(of, 0));
    let (dialled, origin) = (Arc::clone(&target), target.trust.origin());
    let watcher = move |number: usize| EtcdWatcher {
        number,
        target: Arc::clone(&dialled),
        connection: Arc::clone(&connections[number]),
        positions: positions.clone(),
        streams: None,
    };
    let put = |prefix: &'static str| {
        let (writer, origin, bytes) = (Arc::clone(&writer), origin.clone(), changes.value_bytes);
        move |number: usize| {
            let mut client = Grpc::with_origin(writer.requests.clone(), origin.clone());
            let key = format!("{prefix}{number}").into_bytes();
            let request = Request::new(PutRequest { key, value: value(bytes) });
            async move {
                client.ready().await.map_err(|error| error.to_string())?;
                let path = PathAndQuery::from_static("/etcdserverpb.KV/Put");
                let codec = SmallCodec::<PutRequest, PutResponse>::default();
                let answer = client.unary(request, path, codec).await;
                answer.map(drop).map_err(|status| status.message().to_owned())
            }
        }
    };
    let [values, nodes] = PREFIXES;
    let driven = drive(plan, watcher, &deliveries, &changes, put(values), put(nodes)).await;
    driven.map(|(report, _)| report)
}

/// Both watches of one connection: one stream, as etcd's own client has it.
struct EtcdWatcher {
    number: usize,
    target: Arc<Target>,
    connection: Arc<Connection>,
    /// In the order of the prefixes, which is that of the watches' ids.
    positions: [Position; 2],
    /// Requests, which stay open as long as the answers, and these.
    streams: Option<(mpsc::Sender<WatchRequest>, Streaming<WatchResponse>)>,
}

impl EtcdWatcher {
    async fn open_stream(&mut self) -> Result<(), String> {
        let (asks, mut queue) = mpsc::channel(PREFIXES.len());
        for (prefix, position) in PREFIXES.iter().zip(&self.positions) {
            let key = prefix.as_bytes().to_vec();
            let mut range_end = key.clone();
            // The prefixes end with a slash: the next character ends their range.
            if let Some(last) = range_end.last_mut() {
                *last += 1;
            }
            let known = position.revision as i64;
            let start_revision = if known == 0 { 0 } else { known + 1 };
            let create = Some(WatchCreateRequest { key, range_end, start_revision });
            asks.try_send(WatchRequest { create }).map_err(|error| error.to_string())?;
        }
        let mut client =
            Grpc::with_origin(self.connection.requests.clone(), self.target.trust.origin());
        client.ready().await.map_err(|error| error.to_string())?;
        let answers = client.streaming(
            Request::new(poll_fn(move |cx| queue.poll_recv(cx))),
            PathAndQuery::from_static("/etcdserverpb.Watch/Watch"),
            SmallCodec::<WatchRequest, WatchResponse>::default(),
        );
        let answers = answers.await.map_err(|status| status.message().to_owned())?;
        let mut answers = answers.into_inner();
        let mut created = 0;
        while created < PREFIXES.len() {
            let answer = answers.message().await.map_err(|status| status.message().to_owned())?;
            let answer = answer.ok_or("the server ended the stream")?;
            created += usize::from(answer.created);
            self.take(&answer);
        }
        self.streams = Some((asks, answers));
        Ok(())
    }

    fn take(&mut self, answer: &WatchResponse) {
        let Some(position) = self.positions.get_mut(answer.watch_id as usize) else { return };
        let values = answer.events.iter().filter_map(|event| event.kv.as_ref());
        let changes = values.map(|value| Delivered {
            revision: value.mod_revision as u64,
            sent_ns: sent_ns(&value.value),
        });
        position.take(changes, false);
    }
}

impl Watcher for EtcdWatcher {
    async fn open(&mut self) -> Result<(), String> {
        let opened = self.open_stream().await;
        if opened.is_err() {
            // The next time on another connection.
            self.connection = self.target.connect(self.number).await?;
        }
        opened
    }

    async fn follow(&mut self) {
        loop {
            let Some((_, answers)) = &mut self.streams else { return };
            match answers.message().await {
                Ok(Some(answer)) if !answer.canceled => self.take(&answer),
                _ => return,
            }
        }
    }
}
