//! Workers that watch values and nodes on the connections of their sessions, as a program on each of them would; or on
//! connections without a session, as clients do.

use std::sync::Arc;
use std::time::Duration;

use tokio::sync::watch;
use tonic::Streaming;
use zlayer_client::session::{H2Client, H2ConnectionTask, dial};
use zlayer_wire::v1::coordination_service_client::CoordinationServiceClient;
use zlayer_wire::v1::{
    ListNodesRequest, TransactRequest, WatchEventsRequest, WatchEventsResponse, WatchValuesRequest,
    WatchValuesResponse, Write,
};

use super::workers::Swarm;
use crate::clock::monotonic_ns;
use crate::connect::OpenPlan;
use crate::deliveries::{Delivered, Position, sent_ns, value};
use crate::error::LoadError;
use crate::options::WatchOptions;
use crate::session_counts::Connection;
use crate::watch_driver::{Watched, Watcher, drive};
use crate::watch_report::WatchReport;

/// Prefix of the values that are watched.
const PREFIX: &str = "bench/";

/// Kind of the event of a node that joins.
const JOINED: &str = "joined";

/// As a worker's session has it by default.
const USER_TIMEOUT: Duration = Duration::from_secs(12);

type Client = CoordinationServiceClient<H2Client>;

/// Let workers watch while one of them writes values and others join.
pub(crate) async fn watch(options: WatchOptions) -> Result<WatchReport, LoadError> {
    let WatchOptions { swarm, changes, as_clients } = options;
    let (swarm, _) = Swarm::enrol(*swarm).await?;
    let swarm = Arc::new(swarm);
    let watching = swarm.workers.len() - changes.nodes();
    let mut sessions =
        if as_clients { Vec::new() } else { swarm.connect(&swarm.workers[..watching]).await? };
    let (mut writer, _connection) = swarm.dial_as(0).await.map_err(LoadError::Change)?;
    let page = ListNodesRequest { limit: 1, ..ListNodesRequest::default() };
    let nodes = writer.list_nodes(page).await;
    let nodes = nodes.map_err(|status| LoadError::Change(status.message().to_owned()))?;

    let deliveries = Watched::default();
    let connections: Vec<_> = sessions.iter().map(|session| session.connection.clone()).collect();
    let values = Position::new(&deliveries.values, 0);
    let nodes = Position::new(&deliveries.nodes, nodes.into_inner().revision);
    let dialling = Arc::clone(&swarm);
    let watcher = move |number: usize| WorkerWatcher {
        route: match connections.get(number) {
            Some(connection) => Route::Session(connection.clone()),
            None => Route::Own { swarm: Arc::clone(&dialling), number, task: None },
        },
        values: values.clone(),
        nodes: nodes.clone(),
        streams: None,
    };
    let put_value = |number| {
        let (mut writer, value) = (writer.clone(), value(changes.value_bytes));
        let write = Write { key: format!("{PREFIX}{number}"), value: Some(value), binding: None };
        let request = TransactRequest { conditions: Vec::new(), writes: vec![write] };
        async move {
            let written = writer.transact(request).await;
            written.map(drop).map_err(|status| status.message().to_owned())
        }
    };
    let change_node = |number| {
        let swarm = Arc::clone(&swarm);
        async move {
            // The event of its joining has the incarnation, and so tells when it was sent.
            let session = swarm.start_session(&swarm.workers[watching + number], monotonic_ns());
            session.await.ok_or_else(|| "no session can be started".to_owned())
        }
    };
    let plan = OpenPlan {
        count: watching,
        in_flight: swarm.options.connect_in_flight,
        time: Duration::from_secs_f64(swarm.options.timeout_seconds),
    };
    let (report, joined) =
        drive(plan, watcher, &deliveries, &changes, put_value, change_node).await?;
    swarm.counts.note_ending();
    sessions.extend(joined);
    swarm.end_all(sessions).await;
    Ok(report)
}

impl Swarm {
    /// Open a connection without a session, as the worker with this number. The servers take turns.
    async fn dial_as(&self, number: usize) -> Result<(Client, H2ConnectionTask), String> {
        let (address, worker) =
            (&self.addresses[number % self.addresses.len()], &self.workers[number]);
        let dialled = dial(address, &self.trust, &worker.identity, USER_TIMEOUT).await;
        let (requests, connection) = dialled.map_err(|failure| failure.to_string())?;
        Ok((Client::with_origin(requests, self.trust.origin()), connection.spawn()))
    }
}

/// The connection that a worker watches on.
enum Route {
    /// That of its session.
    Session(watch::Receiver<Connection>),
    /// One that is dialled whenever the watches are opened.
    Own { swarm: Arc<Swarm>, number: usize, task: Option<H2ConnectionTask> },
}

impl Route {
    async fn client(&mut self) -> Result<Client, String> {
        match self {
            Self::Session(connection) => {
                let present = connection.wait_for(Option::is_some).await;
                let present = present.map_err(|_| "the session has ended")?.clone();
                let (requests, origin) = present.ok_or("there is no connection")?;
                Ok(Client::with_origin(requests, origin))
            }
            Self::Own { swarm, number, task } => {
                let (client, connection) = swarm.dial_as(*number).await?;
                *task = Some(connection);
                Ok(client)
            }
        }
    }
}

/// Both watches of one worker.
struct WorkerWatcher {
    route: Route,
    values: Position,
    nodes: Position,
    streams: Option<(Streaming<WatchValuesResponse>, Streaming<WatchEventsResponse>)>,
}

impl Watcher for WorkerWatcher {
    async fn open(&mut self) -> Result<(), String> {
        let mut client = self.route.client().await?;
        let of_values = WatchValuesRequest {
            prefix: PREFIX.into(),
            after_revision: self.values.revision,
            after_mark: None,
        };
        let of_nodes = WatchEventsRequest {
            after_revision: self.nodes.revision,
            classes: Vec::new(),
            after_mark: None,
        };
        let values = client.watch_values(of_values).await;
        let values = values.map_err(|status| status.message().to_owned())?;
        let nodes = client.watch_events(of_nodes).await;
        let nodes = nodes.map_err(|status| status.message().to_owned())?;
        self.streams = Some((values.into_inner(), nodes.into_inner()));
        Ok(())
    }

    async fn follow(&mut self) {
        let Some((values, nodes)) = &mut self.streams else { return };
        loop {
            tokio::select! {
                news = values.message() => match news {
                    Ok(Some(news)) => take_values(&mut self.values, &news),
                    _ => return,
                },
                news = nodes.message() => match news {
                    Ok(Some(news)) => take_events(&mut self.nodes, &news),
                    _ => return,
                },
            }
        }
    }
}

fn take_values(position: &mut Position, news: &WatchValuesResponse) {
    let values = news.changes.iter().filter_map(|change| change.value.as_ref());
    let changes =
        values.map(|value| Delivered { revision: value.revision, sent_ns: sent_ns(&value.value) });
    position.take(changes, news.reset);
    if !news.more {
        position.revision = news.revision;
    }
}

fn take_events(position: &mut Position, news: &WatchEventsResponse) {
    let joined = news.events.iter().filter(|event| event.kind == JOINED);
    let changes = joined.map(|event| Delivered {
        revision: event.revision,
        sent_ns: event.node.as_ref().map_or(0, |node| node.incarnation),
    });
    position.take(changes, false);
    position.revision = news.revision;
}
