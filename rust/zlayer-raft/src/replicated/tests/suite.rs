//! Runs openraft's storage test suite against this crate's storage.

use std::sync::Arc;

use openraft::StorageError;
use openraft::testing::log::{StoreBuilder, Suite};
use openraft::type_config::TypeConfigExt;
use tempfile::TempDir;

use crate::replicated::planted::PlantedRaftBug;
use crate::replicated::state_machine::adapter::StateMachine;
use crate::replicated::state_machine::core::StateMachineCore;
use crate::replicated::storage::load::load;
use crate::replicated::storage::log_store::LogStore;
use crate::replicated::tests::rig::Cluster;
use crate::replicated::types::Types;
use crate::{Environment, ReplicatedOptions};

/// Keeps the log's directory and the receiver of state copies alive.
struct Guard {
    _dir: TempDir,
    _copies: std::sync::Mutex<
        std::sync::mpsc::Receiver<crate::replicated::state_machine::core::StateCopy>,
    >,
}

struct Builder;

impl StoreBuilder<Types, LogStore, StateMachine, Guard> for Builder {
    async fn build(&self) -> Result<(Guard, LogStore, StateMachine), StorageError<Types>> {
        let dir = tempfile::tempdir().unwrap();
        let options =
            ReplicatedOptions { dir: dir.path().join("log"), ..Cluster::empty().options(1) };
        let loaded = load(&options, &Environment::default(), PlantedRaftBug::default()).unwrap();
        let bytes = options.limits.message_bytes;
        let store = LogStore::new(loaded.wal, loaded.log, bytes);
        let (state_machine, copies) = StateMachineCore::new(
            loaded.contents,
            loaded.snapshot_store,
            (u64::MAX, u64::MAX),
            PlantedRaftBug::default(),
            zlayer_core::feature_level::LevelRange::OWN,
        );
        let guard = Guard { _dir: dir, _copies: std::sync::Mutex::new(copies) };
        Ok((guard, store, StateMachine(Arc::new(state_machine))))
    }
}

#[test]
fn openrafts_suite_for_storages_passes() {
    Types::run(async { Suite::test_all(Builder).await.unwrap() });
}
