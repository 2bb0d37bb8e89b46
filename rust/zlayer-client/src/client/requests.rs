//! A client's requests other than writes, locks and watches.

use serde::Deserialize;
use zlayer_core::record::Value;
use zlayer_core::state::ValueRead;
use zlayer_requests::answers::client::{
    LockHolderDocument, LockLookup, NodeDocuments, UnlistedLanes,
};
use zlayer_requests::{AdminError, AdminResponse, ValueAnswer};
use zlayer_wire::v1;
use zlayer_wire::v1::get_replica_material_request::Wanted;

use super::calls::{Calls, Failed, Repeat, unless_unimplemented};
use super::{documents, snapshots};

/// A request to the cluster. As JSON: `{"get_value": {"key": …}}`.
#[derive(Debug, Clone, Deserialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
#[serde(rename_all = "snake_case", deny_unknown_fields)]
pub enum ClientRequest {
    /// Read a value. Answered by a list of it, which is empty if there is no such key.
    GetValue {
        /// The key.
        key: String,
        /// Answer at once, without the latest writes.
        #[serde(default)]
        stale: bool,
    },
    /// Read a page of values. Answered by a list of them.
    ListValues {
        /// Only keys with this prefix.
        prefix: String,
        /// Only keys after this one.
        after: String,
        /// As in `GetValue`.
        #[serde(default)]
        stale: bool,
    },
    /// Read all values with a prefix at one revision. Answered by a list of them, and the revision.
    SnapshotValues {
        /// Only keys with this prefix.
        prefix: String,
        /// As in `GetValue`.
        #[serde(default)]
        stale: bool,
    },
    /// Carry out any read of values. Answered as `SnapshotValues` is, or by a number.
    ReadValues {
        /// What to read.
        read: ValueRead,
        /// As in `GetValue`.
        #[serde(default)]
        stale: bool,
    },
    /// Read who holds a lock. Answered by a document.
    GetLock {
        /// Name of the lock.
        name: String,
    },
    /// Read a page of nodes. Answered by a document.
    ListNodes {
        /// Which ones.
        selector: String,
        /// Only ids above this.
        after_id: u64,
        /// As in `GetValue`.
        #[serde(default)]
        stale: bool,
    },
    /// Get private material of a replica that is assigned to this worker. Answered by its bytes.
    ReplicaMaterial {
        /// Fence of the replica.
        fence: u64,
        /// What is asked for.
        wanted: WantedMaterial,
    },
    /// Find the lanes of this worker that no run lists any more. Answered by a document.
    UnlistedLanes {
        /// Name of the job and fence of each.
        lanes: Vec<(String, u64)>,
    },
}

/// Private material of a replica.
#[derive(Debug, Clone, Deserialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
#[serde(rename_all = "snake_case")]
pub enum WantedMaterial {
    /// The value of the secret with this name.
    Secret(String),
    /// As `Secret`, for the version that will replace the replica, which the worker installs ahead.
    SuccessorSecret(String),
    /// A new identity for the replica.
    Identity,
    /// The outputs that the replica gets from its needs, skipping this many.
    Needs(u32),
    /// The folders that projects may use, after this one.
    AllowedPaths(String),
    /// The checkpoint of the lane's task with this sequence number.
    Checkpoint(u64),
    /// A page of the node's network map, given the map's digest and a byte offset. The fence is
    /// ignored.
    NetworkMap(u64, u32),
}

impl Calls {
    /// Carry out a request.
    pub(super) async fn answer(&self, request: ClientRequest) -> Result<AdminResponse, AdminError> {
        self.try_answer(request).await.unwrap_or_else(|failed| failed)
    }

    async fn get_lock(&self, name: String) -> Result<LockLookup, Failed> {
        let read = self.call(Repeat::Idempotent, |mut client| {
            let request = v1::GetLockRequest { name: name.clone() };
            async move { unless_unimplemented(client.get_lock(request).await) }
        });
        let response = read.await?;
        let is_supported = response.is_some();
        let holder = response.and_then(|response| response.holder).map(|holder| {
            let v1::LockHolder { owner, fence, since_ms, waiters, other_holders } = holder;
            LockHolderDocument { owner, fence, since_ms, waiters, holders: other_holders + 1 }
        });
        Ok(LockLookup { is_supported, holder })
    }

    async fn try_answer(
        &self,
        request: ClientRequest,
    ) -> Result<Result<AdminResponse, AdminError>, Failed> {
        let response = match request {
            ClientRequest::GetValue { key, stale } => {
                let read = self.call(Repeat::Idempotent, |mut client| {
                    let request = v1::GetValueRequest { key: key.clone(), stale };
                    async move { client.get_value(request).await }
                });
                documents::values(read.await?.value)
            }
            ClientRequest::ListValues { prefix, after, stale } => {
                let read = self.call(Repeat::Idempotent, |mut client| {
                    let prefix = prefix.clone();
                    let after = after.clone();
                    let request = v1::ListValuesRequest { prefix, after, limit: 0, stale };
                    async move { client.list_values(request).await }
                });
                documents::values(read.await?.values)
            }
            ClientRequest::SnapshotValues { prefix, stale } => {
                snapshots::read_prefix(self, prefix, stale).await?.into()
            }
            ClientRequest::ReadValues { read, stale } => {
                snapshots::read(self, read, stale).await?.into()
            }
            ClientRequest::GetLock { name } => AdminResponse::document(&self.get_lock(name).await?),
            ClientRequest::ReplicaMaterial { fence, wanted } => {
                let is_poll = matches!(wanted, WantedMaterial::NetworkMap(..));
                let repeat = if is_poll { Repeat::LongPoll } else { Repeat::Idempotent };
                let wanted = Some(match wanted {
                    WantedMaterial::NetworkMap(digest, offset) => {
                        Wanted::NetworkMap(v1::NetworkMapRequest { digest, offset })
                    }
                    WantedMaterial::Secret(name) => Wanted::Secret(name),
                    WantedMaterial::SuccessorSecret(name) => Wanted::SuccessorSecret(name),
                    WantedMaterial::Needs(skipped) => Wanted::Needs(skipped),
                    WantedMaterial::AllowedPaths(after) => Wanted::AllowedPaths(after),
                    WantedMaterial::Checkpoint(seq) => Wanted::Checkpoint(seq),
                    WantedMaterial::Identity => Wanted::Identity(true),
                });
                let read = self.call(repeat, |mut client| {
                    let request = v1::GetReplicaMaterialRequest { fence, wanted: wanted.clone() };
                    async move { client.get_replica_material(request).await }
                });
                ValueAnswer::Material(Value(read.await?.content)).into()
            }
            ClientRequest::UnlistedLanes { lanes } => {
                let lanes = lanes.into_iter().map(|(job, fence)| v1::EndedLane { job, fence });
                let request = v1::FindUnlistedLanesRequest { lanes: lanes.collect() };
                let read = self.call(Repeat::Idempotent, |mut client| {
                    let request = request.clone();
                    async move { client.find_unlisted_lanes(request).await }
                });
                let v1::FindUnlistedLanesResponse { unlisted, of_services } = read.await?;
                AdminResponse::document(&UnlistedLanes { unlisted, of_services })
            }
            ClientRequest::ListNodes { selector, after_id, stale } => {
                let read = self.call(Repeat::Idempotent, |mut client| {
                    let selector = selector.clone();
                    let request = v1::ListNodesRequest { selector, after_id, limit: 0, stale };
                    async move { client.list_nodes(request).await }
                });
                let v1::ListNodesResponse { nodes, revision } = read.await?;
                let items: Vec<_> = nodes.into_iter().map(documents::node).collect();
                AdminResponse::document(&NodeDocuments { items, revision })
            }
        };
        Ok(Ok(response))
    }
}
