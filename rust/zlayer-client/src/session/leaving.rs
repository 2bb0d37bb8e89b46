//! What a worker does before it leaves: it releases its locks, and gives up early if no server
//! answers.

use std::sync::{Arc, Mutex, MutexGuard, PoisonError, Weak};
use std::time::Duration;

use futures_util::StreamExt;
use futures_util::stream::FuturesUnordered;
use tokio::time::{Instant, sleep, sleep_until, timeout_at};
use zlayer_net::tls::CALLS_ALPN;

use super::control::Control;
use super::dial::dial_tls;
use super::identity::{Identity, Trust};
use crate::locks::{CLOSE_PATIENCE, LockClient};

/// Time after which a worker that has not left yet checks whether any server answers.
const CHECK_AFTER: Duration = Duration::from_millis(300);

/// Time without a response after which a leaving worker releases its locks through another server.
/// Its next heartbeat would notice the silence only after [`CLOSE_PATIENCE`] has passed.
pub(super) const SILENT_AFTER: Duration = Duration::from_millis(700);

/// The lock clients that use a session's connection.
#[derive(Default)]
pub(super) struct LockClients(Mutex<Vec<Weak<LockClient>>>);

impl LockClients {
    fn all(&self) -> MutexGuard<'_, Vec<Weak<LockClient>>> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Add a client, and forget those that were dropped.
    pub(super) fn add(&self, client: &Arc<LockClient>) {
        let mut all = self.all();
        all.retain(|client| client.strong_count() > 0);
        all.push(Arc::downgrade(client));
    }

    /// Close all clients, as [`LockClient::close`] does.
    pub(super) fn close(&self, patience: Duration) -> bool {
        let clients: Vec<_> = self.all().iter().filter_map(Weak::upgrade).collect();
        for client in &clients {
            client.begin_closing();
        }
        clients.iter().all(|client| client.close(patience))
    }
}

/// Stop the session after [`CLOSE_PATIENCE`], unless a server has completed a handshake by then.
/// All servers are dialled, because the session's own may be the only one that is silent.
pub(super) async fn stop_if_no_server_answers(
    control: Control,
    servers: Vec<String>,
    (trust, identity): (Trust, Identity),
) {
    let end = Instant::now() + CLOSE_PATIENCE;
    sleep(CHECK_AFTER).await;
    let mut dials: FuturesUnordered<_> = servers
        .iter()
        .map(|server| dial_tls(server, &trust, &identity, CLOSE_PATIENCE, &[CALLS_ALPN, b"h2"]))
        .collect();
    while let Ok(Some(dialled)) = timeout_at(end, dials.next()).await {
        if dialled.is_ok() {
            return;
        }
    }
    sleep_until(end).await;
    control.stop();
}
