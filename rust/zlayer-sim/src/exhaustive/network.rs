//! Model of a machine's part in a private network: the addresses that it knows, and its tunnel.

use zlayer_core::record::NodeId;
use zlayer_core::record::network_report::NetworkReport;

/// What a machine's kernel does with private traffic. It keeps doing so while the worker is away.
#[derive(Debug, Clone, Default)]
pub(crate) struct Hub {
    /// Fence of the client, if it runs here: a second service in the same network.
    pub(super) client: Option<u64>,
    /// The hub has the addresses of the replicas up to this fence.
    pub(super) known_fence: u64,
    /// A firewall drops the tunnel's packets.
    pub(super) is_blocked: bool,
    /// The machine has no power.
    pub(super) is_off: bool,
    /// The peers that do not answer pings; `None` while the machine has no replica in the network.
    pub(super) silent_peers: Option<Vec<NodeId>>,
}

impl Hub {
    /// Whether packets pass between this hub and that of another machine.
    pub(super) fn connects_to(&self, other: &Self) -> bool {
        [self, other].iter().all(|hub| !hub.is_blocked && !hub.is_off)
    }

    pub(super) fn report(&self) -> Option<Box<NetworkReport>> {
        let silent = self.silent_peers.clone()?;
        Some(Box::new(NetworkReport {
            newest_fence: self.known_fence,
            unconfirmed: Vec::new(),
            silent,
        }))
    }
}
