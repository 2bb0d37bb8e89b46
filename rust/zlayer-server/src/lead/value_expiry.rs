//! Keeps a server's expiry clock in step with the cluster. On the leader, expires the keys that are
//! due, and records jumps of the cluster's time.

use std::time::Duration;

use zlayer_core::command::Outcome;
use zlayer_server_sessions::common::Common;

/// Interval between checks. A watch sees the deletion of a key that nobody reads within this time.
const CHECK_INTERVAL: Duration = Duration::from_millis(100);

/// Time since the server has caught up after which the clock starts although no majority has
/// confirmed the cluster's time. It is longer than the servers wait for each other's clocks.
const UNSET_CLOCK_WAIT: Duration = Duration::from_secs(12);

/// Start the expiry clock, and return the task that runs until the server stops. A single server
/// can expire keys as soon as this returns.
pub(crate) fn start(common: Common) -> impl Future<Output = ()> {
    let has_started = common.log.is_always_current() && common.cluster_clock.is_decided();
    if has_started {
        synchronize(&common);
    }
    async move {
        common.stopping.run_until_cancelled(check_regularly(&common, has_started)).await;
    }
}

async fn check_regularly(common: &Common, mut has_started: bool) {
    let mut checks = common.checks.every(CHECK_INTERVAL);
    let mut caught_up = None;
    while !has_started {
        checks.tick().await;
        // A state that has not caught up may lack a jump of the cluster's time.
        if caught_up.is_none() && common.log.read_barrier().await.is_ok() {
            caught_up = Some(common.clock.elapsed());
        }
        // The step from a guessed time would be recorded as a jump, and downtime would not count.
        has_started = caught_up.is_some_and(|since| {
            common.cluster_clock.is_confirmed() || common.clock.elapsed() > since + UNSET_CLOCK_WAIT
        });
    }
    loop {
        synchronize(common);
        expire_due_keys(common).await;
        checks.tick().await;
    }
}

fn synchronize(common: &Common) {
    let leader = common.log.leadership().borrow().leader;
    let is_follower = leader.is_some_and(|leader| leader != common.node_id);
    common.state.with_state(|state| common.expiry_clock.synchronize(state, is_follower));
}

/// Propose one entry at a time, so that other writes get their turn between them.
async fn expire_due_keys(common: &Common) {
    let Some(leader) = common.leadership().borrow().own else { return };
    let due_command = || common.state.with_state(|state| common.expiry_clock.due_command(state));
    while let Some(command) = due_command() {
        let outcome = common.log.propose_if_leader(leader, command).await;
        if outcome != Ok(Outcome::Done) {
            return tracing::debug!(?outcome, "due keys could not be expired; retrying");
        }
        // Keys that keep becoming due wait for the next check.
        if !common.state.with_state(zlayer_core::state::State::has_expired_values) {
            return;
        }
    }
}
