//! A worker's session of which the test sends each report.

use std::time::Duration;

use futures_util::stream::unfold;
use tokio::runtime::Runtime;
use tokio::sync::mpsc::{UnboundedSender, unbounded_channel};
use tokio::time::timeout;
use tonic::{Status, Streaming};
use zlayer_client::session::{Trust, dial};
use zlayer_wire::v1::control_plane_service_client::ControlPlaneServiceClient;
use zlayer_wire::v1::{Hello, ReportStatusRequest, ReportStatusResponse};

use crate::fleet::{Fleet, PATIENCE};
use crate::pki::{CLUSTER, Leaf};

/// One connection with one report stream.
pub(crate) struct RawSession {
    runtime: Runtime,
    reports: UnboundedSender<ReportStatusRequest>,
    acks: Streaming<ReportStatusResponse>,
    seq: u64,
    /// The incarnation that the session's hello carries.
    pub(crate) incarnation: u64,
}

impl RawSession {
    /// Connect to the server at this position, and open a stream.
    pub(crate) fn open(fleet: &Fleet, at: usize, leaf: &Leaf) -> Self {
        Self::try_open(fleet, at, leaf).unwrap()
    }

    /// As [`RawSession::open`], at a server that may refuse the stream.
    pub(crate) fn try_open(fleet: &Fleet, at: usize, leaf: &Leaf) -> Result<Self, Status> {
        let runtime =
            tokio::runtime::Builder::new_multi_thread().worker_threads(1).enable_all().build();
        let runtime = runtime.unwrap();
        let trust = Trust::of_servers(CLUSTER, &fleet.ca.pem).unwrap();
        let identity = trust.client(&leaf.cert, &leaf.key).unwrap();
        let address = fleet.address(at).to_string();
        let opened = runtime.block_on(async {
            let (requests, carrier) =
                dial(&address, &trust, &identity, Duration::from_secs(12)).await.unwrap();
            tokio::spawn(carrier);
            let mut client = ControlPlaneServiceClient::with_origin(requests, trust.origin());
            let (reports, queue) = unbounded_channel();
            let queue = unfold(queue, async |mut queue| Some((queue.recv().await?, queue)));
            client.report_status(queue).await.map(|acks| (reports, acks.into_inner()))
        });
        opened.map(|(reports, acks)| Self { runtime, reports, acks, seq: 0, incarnation: 7 })
    }

    /// Send a report; the first one has a hello.
    pub(crate) fn send(&mut self, leaving: bool) {
        self.seq += 1;
        let hello =
            (self.seq == 1).then(|| Hello { incarnation: self.incarnation, ..Hello::default() });
        let report =
            ReportStatusRequest { seq: self.seq, hello, leaving, ..ReportStatusRequest::default() };
        // The stream may have ended; the next answer says so.
        let _ = self.reports.send(report);
    }

    /// Await the next answer; `None` at the end of the stream.
    pub(crate) fn next(&mut self) -> Result<Option<ReportStatusResponse>, Status> {
        let next = async { timeout(PATIENCE, self.acks.message()).await.expect("no answer") };
        self.runtime.block_on(next)
    }
}
