//! A worker whose every step the test controls.

use std::time::Duration;

use futures_util::stream::{Stream, unfold};
use tokio::sync::mpsc::{UnboundedSender, unbounded_channel};
use tokio::sync::watch;
use tokio::task::JoinHandle;
use tokio::time::timeout;
use tonic::{Code, Response, Status, Streaming};
use zlayer_client::session::{Failure, FailureKind, H2Client, Transport, Trust, dial};
use zlayer_net::refusal::SessionRefusal;
use zlayer_wire::v1::control_plane_service_client::ControlPlaneServiceClient;
use zlayer_wire::v1::{
    Hello, ReportStatusRequest, ReportStatusResponse, WatchAssignmentsRequest,
    WatchAssignmentsResponse,
};

use crate::cluster::{Cluster, PATIENCE};
use crate::framed::{self, Framed};
use crate::pki::{CLUSTER, Leaf};
use crate::transports;

/// A connection of a worker. Dropping it closes the socket.
pub(crate) struct Worker {
    client: Client,
    carrier: JoinHandle<()>,
    /// How the connection ended, once it has.
    ended: watch::Receiver<Option<Failure>>,
}

enum Client {
    Grpc(ControlPlaneServiceClient<H2Client>),
    Compact(Box<Framed>),
}

impl Drop for Worker {
    fn drop(&mut self) {
        self.carrier.abort();
    }
}

/// A report stream.
#[derive(Debug)]
pub(crate) struct Session {
    reports: UnboundedSender<ReportStatusRequest>,
    acks: Streaming<ReportStatusResponse>,
    seq: u64,
}

pub(crate) fn hello(incarnation: u64) -> ReportStatusRequest {
    let hello = Hello { incarnation, version: "0".into(), ..Hello::default() };
    ReportStatusRequest { hello: Some(hello), ..ReportStatusRequest::default() }
}

/// The refusal named in a status; checks that the status has the code of that refusal.
pub(crate) fn refusal(status: &Status) -> SessionRefusal {
    let refusal = SessionRefusal::of(status).unwrap_or_else(|| panic!("{status:?}"));
    assert_eq!(status.code(), refusal.status().code());
    refusal
}

/// Await a future within the time limit of the tests.
pub(crate) async fn soon<T>(what: &str, future: impl Future<Output = T>) -> T {
    timeout(PATIENCE, future).await.unwrap_or_else(|_| panic!("{what}: nothing came"))
}

impl Worker {
    pub(crate) async fn dial(cluster: &Cluster, leaf: &Leaf) -> Result<Self, Failure> {
        Self::dial_over(cluster, leaf, transports::current()).await
    }

    async fn dial_over(
        cluster: &Cluster,
        leaf: &Leaf,
        transport: Transport,
    ) -> Result<Self, Failure> {
        let (end, ended) = watch::channel(None);
        if transport == Transport::Compact {
            let socket = soon("a dial", framed::socket(cluster, leaf)).await.map_err(|error| {
                Failure { kind: FailureKind::Lost, why: error.to_string(), by_server: false }
            })?;
            let (framed, carrier) = Framed::start(socket);
            let client = Client::Compact(Box::new(framed));
            return Ok(Self { client, carrier: tokio::spawn(carrier), ended });
        }
        let trust = Trust::of_servers(CLUSTER, &cluster.ca.pem).unwrap();
        let identity = trust.client(&leaf.cert, &leaf.key).unwrap();
        let address = cluster.address().to_string();
        let dialling = dial(&address, &trust, &identity, Duration::from_secs(12));
        let (requests, carrier) = soon("a dial", dialling).await?;
        let client = Client::Grpc(ControlPlaneServiceClient::with_origin(requests, trust.origin()));
        let carrier = tokio::spawn(async move {
            let _ = end.send(Some(carrier.await));
        });
        Ok(Self { client, carrier, ended })
    }

    /// Await the answer to a call, or the end of the connection: a call made just then may never be answered.
    async fn answer<T>(
        &self,
        what: &str,
        call: impl Future<Output = Result<Response<Streaming<T>>, Status>>,
    ) -> Result<Streaming<T>, Status> {
        let mut ended = self.ended.clone();
        tokio::select! {
            biased;
            answer = soon(what, call) => answer.map(Response::into_inner),
            failure = ended.wait_for(Option::is_some) => {
                let why = failure.ok().and_then(|failure| failure.clone());
                Err(Status::unavailable(why.map_or_else(String::new, |failure| failure.why)))
            }
        }
    }

    /// Connect, open a session and send its hello.
    pub(crate) async fn join(cluster: &Cluster, leaf: &Leaf) -> (Self, Session) {
        Self::join_over(cluster, leaf, transports::current()).await
    }

    pub(crate) async fn join_over(
        cluster: &Cluster,
        leaf: &Leaf,
        transport: Transport,
    ) -> (Self, Session) {
        let worker = Self::dial_over(cluster, leaf, transport).await.unwrap();
        let mut session = worker.open().await.unwrap();
        session.ask(hello(7)).await.unwrap();
        (worker, session)
    }

    /// Open a report stream, without a report.
    pub(crate) async fn open(&self) -> Result<Session, Status> {
        let (reports, queue) = unbounded_channel();
        let queue = unfold(queue, async |mut queue| Some((queue.recv().await?, queue)));
        let acks = self.report(queue).await?;
        Ok(Session { reports, acks, seq: 0 })
    }

    pub(crate) async fn report(
        &self,
        reports: impl Stream<Item = ReportStatusRequest> + Send + 'static,
    ) -> Result<Streaming<ReportStatusResponse>, Status> {
        match &self.client {
            Client::Grpc(client) => {
                self.answer("a report stream", client.clone().report_status(reports)).await
            }
            Client::Compact(framed) => soon("a session", framed.report(reports)).await,
        }
    }

    pub(crate) async fn watch(
        &self,
        last_revision: u64,
    ) -> Result<Streaming<WatchAssignmentsResponse>, Status> {
        let request = WatchAssignmentsRequest { last_revision };
        match &self.client {
            Client::Grpc(client) => {
                self.answer("a watch", client.clone().watch_assignments(request)).await
            }
            Client::Compact(framed) => soon("a watch", framed.watch(request)).await,
        }
    }

    /// The refusal by which the server answers requests on this connection.
    pub(crate) async fn refused(&self) -> SessionRefusal {
        let status = match self.open().await {
            Ok(mut session) => session.ask(hello(7)).await.unwrap_err(),
            Err(status) => status,
        };
        refusal(&status)
    }
}

impl Session {
    /// Send a report.
    pub(crate) fn send(&mut self, report: ReportStatusRequest) {
        self.seq += 1;
        // If the stream has ended, the test sees that in the next response.
        let _ = self.reports.send(ReportStatusRequest { seq: self.seq, ..report });
    }

    /// Await the next ack, or the status that ends the stream.
    pub(crate) async fn next(&mut self) -> Result<ReportStatusResponse, Status> {
        match soon("an ack", self.acks.message()).await {
            Ok(Some(ack)) => Ok(ack),
            Ok(None) => Err(Status::new(Code::Ok, "the stream ended")),
            Err(status) => Err(status),
        }
    }

    /// Send a report and await its ack.
    pub(crate) async fn ask(
        &mut self,
        report: ReportStatusRequest,
    ) -> Result<ReportStatusResponse, Status> {
        self.send(report);
        let ack = self.next().await?;
        assert_eq!(ack.seq, self.seq);
        Ok(ack)
    }

    pub(crate) async fn beat(&mut self) -> Result<ReportStatusResponse, Status> {
        self.ask(ReportStatusRequest::default()).await
    }

    pub(crate) async fn leave(&mut self) -> Result<ReportStatusResponse, Status> {
        self.ask(ReportStatusRequest { leaving: true, ..ReportStatusRequest::default() }).await
    }
}
