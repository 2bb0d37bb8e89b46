//! Restoring a backup, either into a new cluster or into the cluster that it came from.

use std::sync::Arc;

use super::assignment_index::AssignmentIndex;
use super::control_state::State;
use super::key_index;
use super::secret_references::SecretReferences;
use super::value_changes::ValueChanges;
use crate::command::Refusal;
use crate::level_range::LevelRange;
use crate::record::{FIRST_WORKER_ID, LAST_SERVER_ID, Liveness, NodeId, Reason, ServerRecord};
use crate::resources::ServiceId;
use crate::service::calendar::missed_firing_until;
use crate::time::UnixMs;

/// Gap added to indexes, event revisions and fences on a resume, so that no number used after the
/// backup is reused. It covers 10,000 a second for three years, and is easy to read.
pub const RESUME_MARGIN: u64 = 1_000_000_000_000;

/// The gap for ids of nodes and clients, which users type. It covers one a second for three years.
pub const RESUME_MARGIN_NODES: u64 = 100_000_000;

/// The gap for server ids, of which there are 999. It covers a server a day for seven weeks, and
/// allows 19 restores.
pub const RESUME_MARGIN_SERVERS: u64 = 50;

/// The gap for run and release numbers, which users type. It covers one a minute for two years.
const RESUME_MARGIN_RUNS: u64 = 1_000_000;

// A `per_node` service uses a node's id as its 32-bit slot number, so node ids must fit for as many
// restores as server ids allow.
const _: () =
    assert!((LAST_SERVER_ID / RESUME_MARGIN_SERVERS + 1) * RESUME_MARGIN_NODES < u32::MAX as u64);

impl State {
    /// Convert this backup into a state from which the same cluster resumes with one of its
    /// servers. Everything after the backup is lost, so indexes, revisions, fences and ids jump far
    /// ahead, and none is reused. Other servers are removed. Locks stay with their holders, for
    /// whom a new leader waits a whole TTL; their queues are empty. Replicas stay on their nodes,
    /// and start once more under new fences; singletons wait
    /// ([`State::first_service_since_restore`]).
    ///
    /// # Errors
    /// [`Refusal::ServerNotFound`] or [`Refusal::ServerRemoved`]: the server is no member.
    pub fn resumed(mut self, server_id: NodeId, now: UnixMs) -> Result<Self, Refusal> {
        match self.server(server_id) {
            // A single server keeps no record of itself.
            None if self.servers().all(|server| server.removed) => {}
            None => return Err(Refusal::ServerNotFound { id: server_id }),
            Some(server) if server.removed => return Err(Refusal::ServerRemoved { id: server_id }),
            Some(_) => {}
        }
        self.digest.fold(&("resumed", server_id));
        self.applied_index += RESUME_MARGIN;
        self.next_node_id += RESUME_MARGIN_NODES;
        self.events.skip(RESUME_MARGIN);
        // A waiter may have acquired and lost the lock since the backup, so its fence may be lower
        // than one that was granted.
        self.clear_lock_waiters();
        self.locks_revision = self.applied_index;
        self.values.changes = ValueChanges::after(self.applied_index);
        self.restore_services(now);
        self.skip_release_numbers();
        self.correct_clock(now);
        let others = self.servers.keys().copied().filter(|id| *id != server_id);
        for id in others.collect::<Vec<_>>() {
            self.remove_server(id)?;
        }
        self.skip_server_ids(server_id);
        Ok(self)
    }

    /// Return the lowest id of any service created after the last restore; 0 if there was no
    /// restore.
    ///
    /// A singleton with a lower id may have moved to any node after the backup. So it has no replica until the nodes have
    /// stopped what ran before.
    pub fn first_service_since_restore(&self) -> ServiceId {
        self.next_service_id - self.next_service_id % RESUME_MARGIN
    }

    /// Skip the ids and fences that may have been issued since the backup, and assign the replicas
    /// again.
    fn restore_services(&mut self, now: UnixMs) {
        self.next_service_id += RESUME_MARGIN;
        self.last_fence += RESUME_MARGIN;
        Arc::make_mut(&mut self.address_book).skip();
        self.volumes.restore();
        self.restore_disks();
        // The replicas get new, higher fences below. Clear `fence_at_start`, or they would look
        // newer than their worker's process, as if they had never run.
        for node in self.nodes.values_mut().filter(|node| node.fence_at_start.is_some()) {
            Arc::make_mut(node).fence_at_start = None;
        }
        for service in self.services.values_mut() {
            let service = Arc::make_mut(service);
            service.restore(&mut self.last_fence, |node| self.nodes.contains_key(&node));
            service.revision = self.applied_index;
            // Count the scheduled runs since the backup as missed. The lost cluster may have
            // started them, and each scheduled time gets at most one run.
            if let Some(missed) = missed_firing_until(service, now) {
                service.fire(missed, false, now);
            }
            if let Some(job) = &mut service.job {
                job.lost_up_to = job.last_run.max(job.lost_up_to) + RESUME_MARGIN_RUNS;
            }
        }
        self.secret_references = SecretReferences::from_services(self.services.values());
        self.network_users = super::address_book::network_users(self.services.values());
        self.count_secrets();
        self.ledger = self.ledger.resumed(self.services.values(), self.now, now);
        // Raise the revision of every node, because any may have been assigned its first replica
        // since the backup.
        let revisions = self.nodes.keys().map(|id| (*id, self.applied_index)).collect();
        self.assignments = AssignmentIndex::restored(self.applied_index, revisions, &self.services);
    }

    /// Skip the numbers of the releases that may have been made since the backup.
    fn skip_release_numbers(&mut self) {
        for app in self.applications.values_mut().map(Arc::make_mut) {
            let newest = app.newest().map_or(0, |release| release.number);
            app.lost_up_to = newest.max(app.lost_up_to) + RESUME_MARGIN_RUNS;
        }
    }

    /// Record the next server ids as removed. Servers may have joined under these ids since the
    /// backup, and may still have valid certificates.
    fn skip_server_ids(&mut self, own_id: NodeId) {
        let last = self.servers.last_key_value().map_or(own_id, |(last, _)| own_id.max(*last));
        for id in last + 1..=LAST_SERVER_ID.min(last + RESUME_MARGIN_SERVERS) {
            let server = ServerRecord {
                id,
                name: format!("server-{id}"),
                raft_addr: "unknown".to_owned(),
                api_addr: String::new(),
                worker_addr: String::new(),
                worker_fallback_addr: String::new(),
                token_jti: String::new(),
                certificate: None,
                enrolled_ms: self.now,
                removed: true,
                levels: LevelRange::UNANNOUNCED,
                secret_hash: String::new(),
            };
            self.servers.insert(id, Arc::new(server));
        }
    }

    /// Convert this state to the first state of another cluster. Nodes are kept as Unreachable:
    /// their certificates are of the old cluster, so they must enrol again. Tokens, locks and
    /// servers are dropped. Replicas stay on the old workers, which are lost like any others. API
    /// tokens stay valid, for the programs that have them. Times after `now`, from a clock that was
    /// ahead, are clamped to `now`.
    #[must_use]
    pub fn restored(mut self, cluster_id: String, now: UnixMs) -> Self {
        self.digest.fold(&cluster_id);
        self.cluster_id = cluster_id;
        for node in self.nodes.values_mut() {
            if node.liveness != Liveness::Left {
                let node = Arc::make_mut(node);
                if node.liveness != Liveness::Unreachable {
                    node.since_ms = self.now;
                }
                node.liveness = Liveness::Unreachable;
                node.reason = Reason::NotReconnected;
                node.detail.clear();
                node.closed_by_peer = false;
                node.epoch += 1;
            }
        }
        self.nodes.retain(|id, _| *id >= FIRST_WORKER_ID);
        // No lease or lock carries over to the new cluster.
        for binding in self.values.bindings().cloned().collect::<Vec<_>>() {
            self.delete_bound(&binding);
        }
        self.peers_removed.clear();
        self.tokens.clear();
        self.clear_locks();
        // The new cluster has a CA of its own.
        self.ca_rotation = None;
        self.ca_certificate.clear();
        self.locks_revision = self.applied_index;
        self.lineages.clear();
        self.superseded.clear();
        self.restore_services(now);
        self.skip_release_numbers();
        for service in self.services.values_mut() {
            // No node of the new cluster has the output of former replicas.
            Arc::make_mut(service).former.clear();
        }
        self.correct_clock(now);
        for (id, server) in std::mem::take(&mut self.servers) {
            if let Some(certificate) = &server.certificate
                && let Some(key) = key_index::parse(&certificate.key_hash)
            {
                self.keys.release(key, id, certificate.not_after_ms);
            }
        }
        self
    }
}
