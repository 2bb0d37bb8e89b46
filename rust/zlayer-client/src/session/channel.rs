//! Shares the current connection between the task that keeps it open and the callers that use it.

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use tokio::sync::{Notify, OwnedSemaphorePermit, Semaphore, watch};
use zlayer_net::frames::WATCHES_MAX;

pub(crate) use super::coordination_client::Client;
use super::h2_client::H2Client;

/// Number of a connection, counted from 1.
pub(crate) type ConnectionNumber = u64;

/// Makes calls on the present connection. Cheap to clone.
#[derive(Clone)]
pub(crate) struct Channel {
    current: watch::Receiver<Option<(ConnectionNumber, Client)>>,
    /// Notified when a call needs a connection.
    wanted: Arc<Notify>,
    /// The last connection whose server was reported as currently unusable.
    unusable: Arc<watch::Sender<ConnectionNumber>>,
    /// Permits for watches, which keep theirs from one connection to the next.
    watches: Arc<Semaphore>,
}

/// The owner's end, which publishes the current connection.
pub(crate) struct ChannelSlot {
    number: ConnectionNumber,
    current: watch::Sender<Option<(ConnectionNumber, Client)>>,
    wanted: Arc<Notify>,
    unusable: Arc<watch::Sender<ConnectionNumber>>,
}

/// Make both ends.
pub(crate) fn channel_slot() -> (ChannelSlot, Channel) {
    let (sender, current) = watch::channel(None);
    let wanted = Arc::new(Notify::new());
    let unusable = Arc::new(watch::Sender::new(0));
    let channel = Channel {
        current,
        wanted: Arc::clone(&wanted),
        unusable: Arc::clone(&unusable),
        watches: Arc::new(Semaphore::new(WATCHES_MAX)),
    };
    (ChannelSlot { number: 0, current: sender, wanted, unusable }, channel)
}

impl ChannelSlot {
    /// Publish the connection that calls use from now on; `None` if there is none.
    pub(crate) fn put(&mut self, connection: Option<(H2Client, http::Uri)>) {
        self.number += u64::from(connection.is_some());
        let client = connection.map(|(requests, origin)| Client::new(requests, origin));
        self.current.send_replace(client.map(|client| (self.number, client)));
    }

    /// Wait until a call needs a connection.
    pub(crate) async fn wanted(&self) {
        self.wanted.notified().await;
    }

    /// Wait until a call reports the current connection's server as unusable.
    pub(crate) async fn unusable(&self) {
        let mut unusable = self.unusable.subscribe();
        // This can't fail: `self` holds the sender.
        let _ = unusable.wait_for(|unusable| *unusable == self.number).await;
    }
}

impl Drop for ChannelSlot {
    fn drop(&mut self) {
        // The client owns the direct connections, which must not outlive the shared one.
        self.put(None);
    }
}

impl Channel {
    /// Wait for a connection; `None` once the connection's owner is gone.
    pub(crate) async fn connection(&self) -> Option<(ConnectionNumber, Client)> {
        if let Some(connection) = self.current.borrow().clone() {
            return Some(connection);
        }
        let mut current = self.current.clone();
        loop {
            if let Some(connection) = current.borrow_and_update().clone() {
                return Some(connection);
            }
            self.wanted.notify_one();
            current.changed().await.ok()?;
        }
    }

    /// Make a call that may be repeated on an idle direct connection, and block for at most `limit`.
    /// Returns the response's body if there is such a connection, and the call has succeeded.
    pub(crate) fn try_directly(&self, request: &[u8], limit: Duration) -> Option<Bytes> {
        let pool = self.current.borrow().as_ref()?.1.direct_pool()?;
        pool.try_call(request, limit)
    }

    /// Wait until a different connection has replaced connection `number`.
    pub(crate) async fn replaced(&self, number: ConnectionNumber) {
        let is_other = |current: &Option<(ConnectionNumber, Client)>| {
            current.as_ref().is_some_and(|(connected, _)| *connected != number)
        };
        // An error means that the client has shut down.
        let _ = self.current.clone().wait_for(is_other).await;
    }

    /// Count a watch until the permit is dropped; `None` if there are [`WATCHES_MAX`] already.
    pub(crate) fn admit_watch(&self) -> Option<OwnedSemaphorePermit> {
        Arc::clone(&self.watches).try_acquire_owned().ok()
    }

    /// Number of the present connection; 0 without one.
    pub(crate) fn number(&self) -> ConnectionNumber {
        self.current.borrow().as_ref().map_or(0, |(number, _)| *number)
    }

    /// Report this connection's server as currently unusable. A worker's session ignores this, and
    /// keeps its server.
    pub(crate) fn report_unusable(&self, number: ConnectionNumber) {
        self.unusable.send_if_modified(|unusable| {
            let is_newer = *unusable < number;
            *unusable = number.max(*unusable);
            is_newer
        });
    }
}
