//! The background thread that saves snapshots.

use std::io;
use std::sync::Arc;
use std::sync::mpsc::{Receiver, RecvTimeoutError};
use std::thread::{Builder, JoinHandle};
use std::time::Duration;

use tokio::sync::mpsc::UnboundedSender;

use crate::replicated::state_machine::core::{StateCopy, StateMachineCore};

/// The first and the longest delay between attempts to save a snapshot; the delay doubles each time. A full disk may
/// have space again within seconds, and each attempt writes a whole snapshot.
const PAUSE_MIN: Duration = Duration::from_secs(1);
const PAUSE_MAX: Duration = Duration::from_secs(60);

/// Starts the thread, which runs until the state machine is closed. A failure leaves the log and the older snapshots as
/// they are, and is tried again after a pause; the log in memory grows up to its limit meanwhile.
pub(crate) fn start(
    state_machine: Arc<StateMachineCore>,
    copies: Receiver<StateCopy>,
    saved: UnboundedSender<()>,
) -> io::Result<JoinHandle<()>> {
    Builder::new().name("zlayer-snapshot".into()).spawn(move || {
        while let Ok(copy) = copies.recv() {
            let index = copy.index();
            let mut pause = PAUSE_MIN;
            while let Err(error) = copy.save(&state_machine) {
                if state_machine.is_closed() {
                    return;
                }
                tracing::error!(
                    index,
                    %error,
                    again_in_s = pause.as_secs(),
                    "the snapshot could not be saved; the log keeps growing, up to its limit"
                );
                // No new copy arrives until this one is saved, so this is a sleep that ends early when the state
                // machine is closed.
                if matches!(copies.recv_timeout(pause), Err(RecvTimeoutError::Disconnected)) {
                    return;
                }
                pause = PAUSE_MAX.min(2 * pause);
            }
            tracing::info!(index, "snapshot saved");
            // The engine may have ended meanwhile.
            let _ = saved.send(());
            state_machine.end_snapshot();
        }
    })
}
