//! Queues claims. A claim is a worker's hello from a machine other than the one recorded for its
//! node. The hello is not used until the server has decided whether that machine may use the node's
//! identity.

use std::net::{IpAddr, SocketAddr};
use std::sync::{Mutex, PoisonError};
use std::time::Duration;

use tokio::sync::{Notify, oneshot};
use tokio::time::{Instant, sleep};
use zlayer_core::node::machine::Machine;
use zlayer_core::record::NodeId;
use zlayer_net::refusal::Refused;
use zlayer_wire::v1::watch_assignments_response::Kind;
use zlayer_wire::v1::{BeatRequest, Hello};

use super::connection::Connection;
use super::registry::Registry;

/// Timeout for a worker to send a requested heartbeat. A machine that has rebooted behind a proxy
/// has to wait this long.
pub const BEAT_LIMIT: Duration = Duration::from_secs(1);

/// Interval between checks for the requested heartbeat.
const BEAT_POLL_INTERVAL: Duration = Duration::from_millis(10);

/// A machine's claim to be a certain node.
#[derive(Debug, Clone, Copy)]
pub struct Claim {
    /// The id that is claimed.
    pub node_id: NodeId,
    /// The id of the worker's process.
    pub incarnation: u64,
    /// The machine that the worker runs on.
    pub machine: Machine,
    /// The address from which the worker connected.
    pub address: IpAddr,
}

impl Claim {
    /// Read the claim from a hello; `None` if the hello does not identify a machine.
    pub(crate) fn from_hello(hello: &Hello, connection: &Connection) -> Option<Self> {
        let named = hello.machine.as_ref()?;
        if named.boot_id.is_empty() && named.data_folder.is_empty() {
            return None;
        }
        let source = connection.address.ip().to_canonical();
        let address = hello.local_address.parse::<SocketAddr>().map_or(source, |local| local.ip());
        // Use both: machines behind one proxy share the source address, and containers on different
        // hosts may share their local address.
        let both = format!("{address} {source}");
        let machine = Machine::new(&named.machine_id, &named.boot_id, &named.data_folder, &both);
        Some(Self { node_id: connection.node_id, incarnation: hello.incarnation, machine, address })
    }
}

/// Whether the session of a claim may be opened.
pub type Ruling = Result<(), Refused>;

/// The claims that are waiting to be judged. Bounded by the rate limit on each node's reports.
#[derive(Default)]
pub struct Claims {
    waiting: Mutex<Vec<(Claim, oneshot::Sender<Ruling>)>>,
    notify: Notify,
}

impl Claims {
    /// Queue a claim, and return the receiver of its ruling.
    pub(crate) fn submit(&self, claim: Claim) -> oneshot::Receiver<Ruling> {
        let (reply, ruling) = oneshot::channel();
        self.waiting.lock().unwrap_or_else(PoisonError::into_inner).push((claim, reply));
        self.notify.notify_one();
        ruling
    }

    /// Wait for claims, and take them.
    pub async fn take(&self) -> Vec<(Claim, oneshot::Sender<Ruling>)> {
        self.notify.notified().await;
        std::mem::take(&mut *self.waiting.lock().unwrap_or_else(PoisonError::into_inner))
    }
}

/// Whether a node has a session here whose worker responds. TCP can't show that, because a proxy
/// keeps responding for a dead host.
pub async fn is_session_responsive(registry: &Registry, node_id: NodeId) -> bool {
    let Some(connection) =
        registry.in_session(node_id).filter(|connection| connection.was_answered())
    else {
        return false;
    };
    let before = connection.reports();
    let limit = Instant::now() + BEAT_LIMIT;
    connection.ask(Kind::Beat(BeatRequest {}));
    while connection.reports() == before && connection.session().is_some() && Instant::now() < limit
    {
        sleep(BEAT_POLL_INTERVAL).await;
    }
    connection.reports() != before && connection.session().is_some()
}
