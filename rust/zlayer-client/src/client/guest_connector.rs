//! A guest's connection to the process that serves its data folder. It is always kept open, because
//! its end tells the guest to take over.

use std::path::{Path, PathBuf};
use std::time::Duration;

use tokio::sync::watch;
use tokio::time::{Instant, sleep, timeout};
use zlayer_net::task::boxed;

use super::connector::DRAIN_TIMEOUT;
use crate::session::channel::ChannelSlot;
use crate::session::{H2Client, H2ConnectionTask, dial_as_guest};

/// Shortest wait between two dials.
const RETRY_MIN: Duration = Duration::from_millis(2);

/// Longest wait between two dials.
const RETRY_MAX: Duration = Duration::from_millis(250);

/// Keep a connection to the socket at `path` for ever, and publish whether there is one.
pub(super) async fn keep_connected(
    path: PathBuf,
    mut slot: ChannelSlot,
    is_connected: watch::Sender<bool>,
) {
    loop {
        let (requests, mut connection) = dial_until_served(&path).await;
        slot.put(Some((requests, http::Uri::from_static("http://localhost"))));
        is_connected.send_replace(true);
        let is_open = tokio::select! {
            () = connection.ended() => false,
            () = slot.unusable() => true,
        };
        slot.put(None);
        is_connected.send_replace(false);
        if is_open {
            tokio::spawn(boxed(async move {
                drop(timeout(DRAIN_TIMEOUT, connection.ended()).await);
            }));
        }
    }
}

/// Dial until a server answers. The waits lengthen a pause of the server by a sixteenth at most.
async fn dial_until_served(path: &Path) -> (H2Client, H2ConnectionTask) {
    let began = Instant::now();
    loop {
        if let Ok(connection) = dial_as_guest(path).await {
            return connection;
        }
        sleep((began.elapsed() / 16).clamp(RETRY_MIN, RETRY_MAX)).await;
    }
}
