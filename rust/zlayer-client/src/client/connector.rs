//! A client's own connection: opened when a call needs it, and closed by the server when it is
//! idle.

use std::pin::pin;
use std::time::Duration;

use tokio::sync::watch;
use tokio::time::{sleep, timeout};

use super::calls::{Calls, Repeat};
use crate::session::channel::ChannelSlot;
use crate::session::{
    H2Client, H2ConnectionTask, Identity, Jitter, Servers, Trust, dial_for_calls,
};
use zlayer_net::task::boxed;
use zlayer_wire::v1::{ListServersRequest, ListServersResponse};

/// Time limit of one dial.
const DIAL_TIMEOUT: Duration = Duration::from_secs(5);

/// Upper end of the wait after the first failed dial of all servers, milliseconds. Doubles with
/// each further round.
const BACKOFF_MS: u64 = 100;

/// Maximum wait after failed dials, in milliseconds. It is short, since a user is waiting.
const BACKOFF_MAX_MS: u64 = 2_000;

/// Time for the calls on a replaced connection to finish: as long as a commit may take.
pub(super) const DRAIN_TIMEOUT: Duration = Duration::from_secs(12);

/// `TCP_USER_TIMEOUT`: the time after which the kernel drops the connection to a silent server.
const USER_TIMEOUT: Duration = Duration::from_secs(12);

/// Interval between the first two requests for the server list. A newly formed cluster soon
/// announces all its servers.
const ASK_FIRST: Duration = Duration::from_secs(1);

/// Interval between later requests for the server list. A CA rotation waits this long for a client
/// to learn of it.
const ASK_INTERVAL: Duration = Duration::from_secs(5);

/// Keeps one connection to one of the servers.
pub(super) struct Connector {
    pub(super) servers: Servers,
    /// The configured servers; never empty.
    pub(super) configured: watch::Receiver<Vec<String>>,
    /// Used to request the list of servers on each new connection.
    pub(super) calls: Calls,
    /// The servers that the cluster has announced, for the owner to store for the next start.
    pub(super) learned: watch::Sender<Vec<String>>,
    /// The time within which the cluster wants a new certificate, milliseconds. Changes once for
    /// each connection.
    pub(super) renewal: watch::Sender<u64>,
    pub(super) identity: watch::Receiver<(Trust, Identity)>,
    pub(super) slot: ChannelSlot,
    pub(super) jitter: Jitter,
    /// Why there is no connection, as a human-readable message.
    pub(super) error: watch::Sender<String>,
}

impl Connector {
    /// Run for ever.
    pub(super) async fn run(mut self) {
        loop {
            tokio::select! {
                () = self.slot.wanted() => {}
                // Connect right away: a CA rotation waits until the new certificate has been
                // presented.
                Ok(()) = self.identity.changed() => {}
            }
            while self.keep_connection().await {}
        }
    }

    /// Open a connection, and serve it until it ends or is replaced. Return whether to dial again
    /// immediately, without waiting for a call.
    async fn keep_connection(&mut self) -> bool {
        let (requests, origin, mut connection) = self.dial().await;
        self.slot.put(Some((requests, origin)));
        let calls = self.calls.clone();
        let mut wait = Duration::ZERO;
        let mut is_renewing = false;
        let mut listing = pin!(ask_servers(&calls, wait));
        let replaced = loop {
            tokio::select! {
                // The server closed the connection because it was idle or too old.
                () = connection.ended() => break false,
                Ok(()) = self.identity.changed() => break true,
                () = self.slot.unusable() => {
                    self.servers.leave(&self.servers.next(), &mut self.jitter);
                    break true;
                }
                response = &mut listing => {
                    wait = (wait * 2).clamp(ASK_FIRST, ASK_INTERVAL);
                    listing.set(ask_servers(&calls, wait));
                    if let Some(within_ms) = response.renew_within_ms.filter(|_| !is_renewing) {
                        is_renewing = true;
                        self.renewal.send_replace(within_ms);
                    }
                    if let Some(learned) = self.servers.learn(&response.addresses) {
                        self.learned.send_replace(learned);
                    }
                }
            }
        };
        self.slot.put(None);
        if replaced {
            tokio::spawn(boxed(async move {
                drop(timeout(DRAIN_TIMEOUT, connection.ended()).await);
            }));
        }
        replaced
    }

    /// Dial one server after the other until one answers.
    async fn dial(&mut self) -> (H2Client, http::Uri, H2ConnectionTask) {
        let mut dials = 0;
        loop {
            if self.configured.has_changed().unwrap_or(false) {
                let configured = self.configured.borrow_and_update();
                self.servers = Servers::new(&configured, &self.learned.borrow(), |_| 0);
            }
            let server = self.servers.next();
            let (trust, identity) = self.identity.borrow_and_update().clone();
            let dialling = dial_for_calls(&server, &trust, &identity, USER_TIMEOUT);
            let why = match timeout(DIAL_TIMEOUT, dialling).await {
                Ok(Ok((requests, connection))) => {
                    return (requests, trust.origin(), connection);
                }
                Ok(Err(failure)) => failure.why,
                Err(_) => "no answer in time".to_owned(),
            };
            tracing::debug!(%server, why, "a server can't be reached");
            self.error.send_replace(format!("{server}: {why}"));
            if dials == 0 {
                self.servers.leave(&server, &mut self.jitter);
            } else {
                self.servers.advance();
            }
            dials += 1;
            if dials % self.servers.count() == 0 {
                let rounds = (dials / self.servers.count()).min(10);
                let max_ms = BACKOFF_MAX_MS.min(BACKOFF_MS << rounds);
                sleep(Duration::from_millis(self.jitter.upto(max_ms))).await;
            }
        }
    }
}

/// After `wait`, ask the current server for the list of servers. The list is empty if the call
/// fails.
async fn ask_servers(calls: &Calls, wait: Duration) -> ListServersResponse {
    sleep(wait).await;
    let request = calls.call(Repeat::Idempotent, |mut client| async move {
        client.list_servers(ListServersRequest {}).await
    });
    request.await.unwrap_or_default()
}
