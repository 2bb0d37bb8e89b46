//! Mode `static`: a cluster without consensus. Its nodes probe each other, and the live node with
//! the lowest id leads.
//!
//! ```text
//! probe (a task for each other node) ── GET /health ──> relay::static_rpc ── health: the response
//!   └─ a healthy response counts as a heartbeat ──> engine: leases, TTL ──> control state of this node ──> leader
//! ```
//!
//! Each node has its own control state, and decides independently which nodes are alive. Nodes with
//! the same view have the same leader.

mod admin_secrets;
pub mod cluster;
pub mod copying;
mod declaration;
mod departures;
pub mod desired;
pub mod health;
mod mode;
mod observations;
mod peer_lists;
mod probe;

use std::sync::Arc;

use tokio::runtime::Handle;
use zlayer_peers::{PeerNet, RequestHandler};
use zlayer_server_sessions::session::state::Sessions;
use zlayer_server_sessions::supervision;

use cluster::StaticCluster;
use copying::OnAdopted;

/// Start the tasks of a node in mode `static`. `rpc` handles the other nodes' requests.
pub fn begin(
    cluster: &Arc<StaticCluster>,
    net: &PeerNet,
    sessions: &Arc<Sessions>,
    rpc: Arc<dyn RequestHandler>,
    on_adopted: &OnAdopted,
) {
    let common = &sessions.common;
    let runtime: &Handle = &net.threads().others;
    // Set once: a server starts once.
    let _ = cluster.transport.set(net.transport());
    net.serve(rpc);
    if let Some(accepting) = net.take_accepting() {
        supervision::watch(runtime, common, "the port for the other nodes", accepting);
    }
    let declaring = declaration::run(Arc::clone(cluster), common.clone());
    supervision::supervise(runtime, common, "the declaration of the nodes", declaring);
    for (position, peer) in cluster.options.peers.iter().enumerate() {
        if peer.id != cluster.node_id {
            let on_adopted = Arc::clone(on_adopted);
            let probe = probe::PeerProbe::new(
                cluster,
                sessions,
                on_adopted,
                net.transport(),
                peer,
                position,
            );
            supervision::supervise(runtime, common, "the probes of a node", probe.run());
        }
    }
}
