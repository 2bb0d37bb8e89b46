//! The adapter between openraft and the state machine: applies entries, responds, and handles
//! snapshots.

use std::io;
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::sync::Arc;

use futures_core::Stream;
use futures_util::TryStreamExt;
use openraft::storage::{EntryResponder, RaftStateMachine};
use openraft::{RaftSnapshotBuilder, Snapshot};
use tokio::task::{coop::consume_budget, spawn_blocking};

use crate::replicated::state_machine::core::{StateCopy, StateMachineCore};
use crate::replicated::storage::snapshot_store::SnapshotHandle;
use crate::replicated::types::{
    LogId, Membership, RaftLeaderId, SnapshotMeta, StoredMembership, Types,
};

type SnapshotOf = Snapshot<RaftLeaderId, Membership, SnapshotHandle>;

/// The state machine that openraft drives.
pub(crate) struct StateMachine(pub(crate) Arc<StateMachineCore>);

impl RaftStateMachine<Types> for StateMachine {
    type SnapshotData = SnapshotHandle;
    type SnapshotBuilder = SnapshotBuilder;

    async fn applied_state(&mut self) -> Result<(Option<LogId>, StoredMembership), io::Error> {
        let applied = self.0.applied();
        Ok((applied.last, applied.members.clone()))
    }

    async fn apply<S>(&mut self, mut entries: S) -> Result<(), io::Error>
    where
        S: Stream<Item = Result<EntryResponder<Types>, io::Error>> + Unpin + Send,
    {
        while let Some((entry, responder)) = entries.try_next().await? {
            let state_machine = &self.0;
            let applied = catch_unwind(AssertUnwindSafe(|| state_machine.apply(&entry)))
                .unwrap_or_else(|_| Err("the state machine panicked".into()));
            let outcome = applied.map_err(|reason| {
                let reason = format!("applying entry {}: {reason}", entry.log_id.index);
                io::Error::other(state_machine.failed.get_or_init(|| reason).clone())
            })?;
            if let Some(responder) = responder {
                responder.send(outcome);
            }
            // Yield now and then: a follower that catches up applies thousands of entries in a row, on the thread that
            // answers heartbeats.
            consume_budget().await;
        }
        Ok(())
    }

    async fn try_create_snapshot_builder(&mut self, force: bool) -> Option<SnapshotBuilder> {
        if force {
            return Some(self.get_snapshot_builder().await);
        }
        // The snapshot was saved before openraft asks for it, so that a failure to save one does not stop openraft.
        let newest = self.0.snapshot_store.newest()?;
        Some(SnapshotBuilder { state_machine: Arc::clone(&self.0), copy: None, meta: newest.meta })
    }

    async fn get_snapshot_builder(&mut self) -> SnapshotBuilder {
        let copy = self.0.copy();
        let meta = copy.applied.meta();
        SnapshotBuilder { state_machine: Arc::clone(&self.0), copy: Some(copy), meta }
    }

    async fn install_snapshot(
        &mut self,
        meta: &SnapshotMeta,
        snapshot: SnapshotHandle,
    ) -> Result<(), io::Error> {
        let state_machine = Arc::clone(&self.0);
        let meta = meta.clone();
        let installed = spawn_blocking(move || {
            let (body, contents) = snapshot.take(&state_machine.cluster_id)?;
            if contents.applied.meta() != meta {
                return Err(io::Error::other("the snapshot is not the one that was announced"));
            }
            state_machine
                .snapshot_store
                .save(meta, &|took| state_machine.pace(took), |writer| writer.write_all(&body))
                .map_err(|error| io::Error::other(error.to_string()))?;
            // The old state, which may be large, is also dropped here and not on an async worker.
            state_machine.replace(contents);
            Ok(())
        });
        installed.await.map_err(io::Error::other)?
    }

    async fn get_current_snapshot(&mut self) -> Result<Option<SnapshotOf>, io::Error> {
        let on_disk = &self.0.snapshot_store;
        Ok(on_disk.newest().map(|newest| Snapshot {
            meta: newest.meta,
            snapshot: SnapshotHandle::OnDisk {
                snapshot_store: Arc::clone(on_disk),
                index: newest.index,
            },
        }))
    }
}

/// Saves a snapshot, or returns one that was saved before.
pub(crate) struct SnapshotBuilder {
    state_machine: Arc<StateMachineCore>,
    copy: Option<StateCopy>,
    meta: SnapshotMeta,
}

impl RaftSnapshotBuilder<Types> for SnapshotBuilder {
    type SnapshotData = SnapshotHandle;

    async fn build_snapshot(&mut self) -> Result<SnapshotOf, io::Error> {
        if let Some(copy) = self.copy.take() {
            let state_machine = Arc::clone(&self.state_machine);
            spawn_blocking(move || copy.save(&state_machine)).await.map_err(io::Error::other)??;
        }
        let index = self.meta.last_log_id.map_or(0, |id| id.index);
        let snapshot = SnapshotHandle::OnDisk {
            snapshot_store: Arc::clone(&self.state_machine.snapshot_store),
            index,
        };
        Ok(Snapshot { meta: self.meta.clone(), snapshot })
    }
}
