//! Migrates a log from an earlier feature level, with the commands of [`State::forced_raise`].

use std::time::Duration;

use futures_util::future::join_all;
use tokio::runtime::Builder;
use tokio::time::{sleep, timeout};
use zlayer_core::command::Outcome;
use zlayer_core::feature_level::{FeatureLevel, MIN_RUNNING};
use zlayer_core::state::State;
use zlayer_net::error::NodeError;
use zlayer_raft::{ControlLog, LeaderId};

/// Longest wait for the snapshot. The data is safe without one, so a slow or full disk must not
/// keep the server from serving.
const SNAPSHOT_LIMIT: Duration = Duration::from_secs(10);

/// Interval between checks whether the snapshot has been written.
const SNAPSHOT_CHECK: Duration = Duration::from_millis(5);

/// Migrate the log of a single server, or of a node in mode `static`, if it needs that. Blocks.
///
/// # Errors
/// The log can't be written.
pub(crate) fn migrate_alone(log: &dyn ControlLog, max: FeatureLevel) -> Result<(), NodeError> {
    let target = |state: &State| if state.is_feature_level_held() { MIN_RUNNING } else { max };
    let to = log.state().with_state(|state| state.needs_migration().then(|| target(state)));
    let leader = log.leadership().borrow().own;
    let Some((to, leader)) = to.zip(leader) else { return Ok(()) };
    let runtime = Builder::new_current_thread().enable_time().build();
    let runtime = runtime.map_err(|error| NodeError::io("start threads", error))?;
    let migrate = async {
        force_raise(log, leader, to).await?;
        wait_for_snapshot(log).await;
        Ok(())
    };
    // Use another thread, because the caller's may belong to a runtime.
    std::thread::scope(|scope| scope.spawn(move || runtime.block_on(migrate)).join())
        .unwrap_or_else(|panic| std::panic::resume_unwind(panic))
        .map_err(|error: String| NodeError::Log(format!("can't raise the feature level: {error}")))
}

/// Raise the level to `to`, in spite of a hold and of servers that have not announced that level.
pub(super) async fn force_raise(
    log: &dyn ControlLog,
    leader: LeaderId,
    to: FeatureLevel,
) -> Result<(), String> {
    // Propose all commands at once, so that they share a commit and a hold is not lost in between.
    let commands = log.state().with_state(|state| state.forced_raise(to));
    let proposals = commands.into_iter().map(|command| log.propose_if_leader(leader, command));
    for outcome in join_all(proposals).await {
        if let Outcome::Refused { refusal } = outcome.map_err(|error| error.to_string())? {
            return Err(refusal.to_string());
        }
    }
    tracing::info!(feature_level = to, "raised the feature level");
    Ok(())
}

/// Wait for the snapshot that the log writes after a migration.
pub(super) async fn wait_for_snapshot(log: &dyn ControlLog) {
    let written = async {
        while log.health().is_saving {
            sleep(SNAPSHOT_CHECK).await;
        }
    };
    let _ = timeout(SNAPSHOT_LIMIT, written).await;
}
