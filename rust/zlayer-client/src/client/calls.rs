//! Runs one call: waits for a connection, retries what was certainly not executed, and times out.

use std::pin::{Pin, pin};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use tokio::time::{Instant, sleep, timeout, timeout_at};
use tonic::{Code, Response, Status};
use zlayer_net::batcher::Batcher;
use zlayer_raft::ProposeError;
use zlayer_requests::{AdminError, AdminResponse};
use zlayer_wire::v1::{ListServersRequest, TransactRequest};

use crate::call_refusal;
use crate::session::channel::{Channel, Client, ConnectionNumber};

/// Time for which a call is retried. It covers several elections, as on a server.
pub(super) const CALL_TIMEOUT: Duration = Duration::from_secs(10);

/// Timeout for the response to a write. A server waits up to 5 s for a leader, and 12 s for the
/// leader's response.
const WRITE_TIMEOUT: Duration = Duration::from_secs(20);

/// Time between two tries.
pub(super) const RETRY_INTERVAL: Duration = Duration::from_millis(50);

/// Time without a response after which the server is probed for liveness. The interval then
/// doubles.
const PROBE_AFTER: Duration = Duration::from_secs(1);

/// Timeout of that probe, which needs no leader.
const PROBE_TIMEOUT: Duration = Duration::from_secs(1);

/// Replaces both of those times while the program closes, so that its locks are still released in
/// time, through another server.
const HURRIED_PROBE: Duration = Duration::from_millis(350);

/// Why a call has no response: a refusal of the cluster, or a failure.
pub(super) type Failed = Result<AdminResponse, AdminError>;

/// One attempt at a call. It stores its response elsewhere, so that the code which retries it is
/// compiled once, and not for each type of response.
type Attempt<'a> = Pin<&'a mut (dyn Future<Output = Result<(), Status>> + Send)>;

/// Whether a call may be retried when its outcome is unknown.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Repeat {
    /// Repeating the call has the same effect and response as making it once.
    Idempotent,
    /// As `Idempotent`, but the server withholds its response until something changes, so silence
    /// is not a sign of failure.
    LongPoll,
    /// A retry could execute the call twice.
    Never,
}

/// Makes calls on the current connection, with retries and batching.
#[derive(Clone)]
pub(super) struct Calls {
    pub(super) channel: Channel,
    /// Groups of transactions that wait to be sent in one batch.
    pub(super) transactions: Arc<Batcher<Queued, Vec<Option<Failed>>>>,
    is_hurried: Arc<AtomicBool>,
    /// The caller's own deadline, in place of [`CALL_TIMEOUT`].
    give_up: Option<Instant>,
}

/// Transactions for a batch, and the time until which they may be sent.
pub(super) type Queued = (Vec<TransactRequest>, Instant);

impl Calls {
    pub(super) fn new(channel: Channel) -> Self {
        Self { channel, transactions: Arc::default(), is_hurried: Arc::default(), give_up: None }
    }

    /// Return the same calls, which begin no attempt after `give_up`.
    pub(super) fn until(self, give_up: Instant) -> Self {
        Self { give_up: Some(give_up), ..self }
    }

    /// Return the deadline of a call that starts now.
    pub(super) fn deadline(&self) -> Instant {
        self.give_up.unwrap_or_else(|| Instant::now() + CALL_TIMEOUT)
    }

    /// Make later calls leave a silent server sooner.
    pub(super) fn hurry(&self) {
        self.is_hurried.store(true, Ordering::Relaxed);
    }

    /// Make a call, and retry it when it was certainly not executed.
    ///
    /// # Errors
    /// [`Failed`].
    pub(super) async fn call<T: Send, F>(
        &self,
        repeat: Repeat,
        make: impl Fn(Client) -> F,
    ) -> Result<T, Failed>
    where
        F: Future<Output = Result<Response<T>, Status>> + Send,
    {
        self.call_until(self.deadline(), repeat, make).await
    }

    /// As [`Calls::call`], for a call that began earlier.
    pub(super) async fn call_until<T: Send, F>(
        &self,
        give_up: Instant,
        repeat: Repeat,
        make: impl Fn(Client) -> F,
    ) -> Result<T, Failed>
    where
        F: Future<Output = Result<Response<T>, Status>> + Send,
    {
        loop {
            let (number, client) = self.connect(give_up).await?;
            let call = make(client.clone());
            let mut response = None;
            let attempt = async {
                response = Some(call.await?.into_inner());
                Ok(())
            };
            self.try_once(give_up, repeat, number, &client, pin!(attempt)).await?;
            if let Some(response) = response {
                return Ok(response);
            }
        }
    }

    /// Wait for a connection.
    async fn connect(&self, give_up: Instant) -> Result<(ConnectionNumber, Client), Failed> {
        match timeout_at(give_up, self.channel.connection()).await {
            Ok(Some(connection)) => Ok(connection),
            Ok(None) => Err(Err(ProposeError::stopped(&"the client was stopped").into())),
            Err(_) => Err(Err(ProposeError::NoLeader.into())),
        }
    }

    /// Run one attempt. Return `Ok` when it has succeeded, or when it is time for the next attempt.
    async fn try_once(
        &self,
        give_up: Instant,
        repeat: Repeat,
        number: ConnectionNumber,
        client: &Client,
        attempt: Attempt<'_>,
    ) -> Result<(), Failed> {
        let unknown = |reason: String| Err(ProposeError::Unknown { why: reason }.into());
        // A write can't be repeated, so its answer is awaited for as long as the server may take.
        let end = if repeat == Repeat::Never { Instant::now() + WRITE_TIMEOUT } else { give_up };
        let status = match timeout_at(end, self.wait(number, client, repeat, attempt)).await {
            Ok(Some(Ok(()))) => return Ok(()),
            Ok(Some(Err(status))) => status,
            Ok(None) => {
                drop(timeout(PROBE_TIMEOUT, self.channel.replaced(number)).await);
                return Ok(());
            }
            Err(_) if repeat == Repeat::Never => {
                return Err(unknown("no server answered in time".into()));
            }
            Err(_) => return Err(Err(ProposeError::NoLeader.into())),
        };
        if is_from_server(&status) {
            let reason = match call_refusal::read(&status) {
                Ok(Err(AdminError::Log(ProposeError::Unknown { why: reason })))
                    if repeat != Repeat::Never =>
                {
                    reason
                }
                Ok(answer) => return Err(answer),
                Err(reason) => reason,
            };
            tracing::debug!(why = reason, "a call is made again");
            self.channel.report_unusable(number);
        } else if repeat == Repeat::Never {
            // The connection ended before the answer.
            return Err(unknown(status.message().to_owned()));
        }
        if Instant::now() + RETRY_INTERVAL >= give_up {
            return Err(Err(ProposeError::NoLeader.into()));
        }
        sleep(RETRY_INTERVAL).await;
        Ok(())
    }

    /// Wait for a call's response, and meanwhile probe whether the server responds at all. `None`
    /// if it does not and the call may be retried.
    async fn wait(
        &self,
        number: ConnectionNumber,
        client: &Client,
        repeat: Repeat,
        mut call: Attempt<'_>,
    ) -> Option<Result<(), Status>> {
        if repeat == Repeat::LongPoll {
            return Some(call.await);
        }
        let is_hurried = self.is_hurried.load(Ordering::Relaxed);
        let mut wait = if is_hurried { HURRIED_PROBE } else { PROBE_AFTER };
        let probe_timeout = if is_hurried { HURRIED_PROBE } else { PROBE_TIMEOUT };
        loop {
            if let Ok(answer) = timeout(wait, call.as_mut()).await {
                return Some(answer);
            }
            let mut client = client.clone();
            let probe = timeout(probe_timeout, client.list_servers(ListServersRequest {}));
            let is_silent = tokio::select! {
                answer = call.as_mut() => return Some(answer),
                answer = probe => answer.is_err(),
            };
            if is_silent {
                self.channel.report_unusable(number);
                return match repeat {
                    Repeat::Idempotent | Repeat::LongPoll => None,
                    // The call can't be retried, so keep waiting: the old connection stays open for
                    // a while, and may still deliver the response.
                    Repeat::Never => Some(call.await),
                };
            }
            wait *= 2;
        }
    }
}

/// Turn the status of a server that is too old to know the call into the response `None`.
pub(super) fn unless_unimplemented<T>(
    result: Result<Response<T>, Status>,
) -> Result<Response<Option<T>>, Status> {
    match result {
        Err(status) if status.code() == Code::Unimplemented => Ok(Response::new(None)),
        result => result.map(|response| response.map(Some)),
    }
}

/// Whether the status came from a server. A status from a broken connection has no reason.
pub(super) fn is_from_server(status: &Status) -> bool {
    status.metadata().contains_key(zlayer_net::refusal::KEY)
}
