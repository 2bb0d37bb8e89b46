//! Client-side watches, which are read part by part and resume when their stream ends.

use std::collections::HashMap;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use serde::Deserialize;
use tokio::sync::{Mutex as AsyncMutex, OwnedSemaphorePermit};
use tokio::time::sleep;
use tokio_util::sync::CancellationToken;
use tonic::{Request, Status, Streaming};
use zlayer_core::command::{Outcome, Refusal};
use zlayer_net::frames::WATCHES_MAX;
use zlayer_raft::ProposeError;
use zlayer_requests::{AdminError, AdminResponse};
use zlayer_wire::v1;

use super::calls::{Calls, Failed, is_from_server};
use super::documents;
use crate::call_refusal;
use crate::session::LongWatch;

/// Time before a watch that broke is opened again.
const RETRY_INTERVAL: Duration = Duration::from_millis(100);

/// What to watch. As JSON: `{"values": {"prefix": …, "after": …}}`.
#[derive(Debug, Clone, PartialEq, Eq, Deserialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
#[serde(rename_all = "snake_case", deny_unknown_fields)]
pub enum Watched {
    /// Values whose keys begin with a prefix.
    Values {
        /// The prefix.
        prefix: String,
        /// Revision up to which all changes are known.
        after: u64,
    },
    /// Events.
    Events {
        /// Revision up to which all events are known.
        after: u64,
    },
    /// Services with their replicas. The watch restarts from the beginning after each interruption.
    Services {
        /// Names of the services; none for all.
        names: Vec<String>,
        /// The caller only reads the current state, and then closes the watch.
        #[serde(default)]
        is_brief: bool,
    },
}

impl Watched {
    /// Whether the watch stays open. Otherwise it counts as a short call, not as a watch.
    fn is_long(&self) -> bool {
        !matches!(self, Self::Services { is_brief: true, .. })
    }

    fn request<T>(&self, message: T) -> Request<T> {
        let mut request = Request::new(message);
        if self.is_long() {
            request.extensions_mut().insert(LongWatch);
        }
        request
    }
}

/// The open stream of a watch.
enum OpenStream {
    Values(Streaming<v1::WatchValuesResponse>),
    Events(Streaming<v1::WatchEventsResponse>),
    Services(Streaming<v1::WatchServicesResponse>),
}

/// The open stream of a watch, and the position that it has reached.
#[derive(Default)]
struct Progress {
    open: Option<OpenStream>,
    /// The latest revision that came with a mark, and that mark: the server's checksum at that
    /// revision.
    marked: (u64, u64),
    /// Counts the watch against the client's limit.
    permit: Option<OwnedSemaphorePermit>,
}

impl Progress {
    /// Return the mark that came with a revision; 0 if none did.
    fn mark_at(&self, revision: u64) -> u64 {
        if self.marked.0 == revision { self.marked.1 } else { 0 }
    }
}

/// One watch of the caller.
#[derive(Default)]
pub(super) struct Watch {
    progress: AsyncMutex<Progress>,
    /// Cancelled when the caller closes the watch.
    closed: CancellationToken,
}

/// The watches of one client, by the caller's number.
#[derive(Default)]
pub(super) struct Watches(Mutex<HashMap<u64, Arc<Watch>>>);

impl Watches {
    fn all(&self) -> MutexGuard<'_, HashMap<u64, Arc<Watch>>> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Return the watch with this number, a new one if there is none.
    pub(super) fn get(&self, number: u64) -> Arc<Watch> {
        Arc::clone(self.all().entry(number).or_default())
    }

    /// End a watch, also while it waits; its stream is closed.
    pub(super) fn close(&self, number: u64) {
        if let Some(watch) = self.all().remove(&number) {
            watch.closed.cancel();
        }
    }
}

impl Watch {
    /// As [`Watch::next_part`]; `None` once the watch was closed.
    pub(super) async fn next(
        &self,
        calls: &Calls,
        watched: Watched,
    ) -> Option<Result<AdminResponse, AdminError>> {
        self.closed.run_until_cancelled(self.next_part(calls, watched)).await
    }

    /// Wait for the next part of a watch. The stream stays open between two calls; if it has ended,
    /// it is reopened at the position in `watched`.
    async fn next_part(
        &self,
        calls: &Calls,
        watched: Watched,
    ) -> Result<AdminResponse, AdminError> {
        let progress = &mut *self.progress.lock().await;
        if watched.is_long() && progress.permit.is_none() {
            let Some(permit) = calls.channel.admit_watch() else {
                let what = "watches of one client".into();
                let refusal = Refusal::LimitReached { what, limit: WATCHES_MAX as u64 };
                return Ok(Outcome::Refused { refusal }.into());
            };
            progress.permit = Some(permit);
        }
        let after = match watched {
            Watched::Values { after, .. } | Watched::Events { after } => after,
            Watched::Services { .. } => 0,
        };
        let mut reopened = false;
        loop {
            let mark = progress.mark_at(after);
            let next = match progress.open.as_mut() {
                None => match begin(calls, &watched, mark).await {
                    Ok(stream) => {
                        progress.open = Some(stream);
                        reopened = true;
                        continue;
                    }
                    Err(status) => Err(status),
                },
                Some(OpenStream::Values(stream)) => match stream.message().await {
                    Ok(Some(response)) => {
                        if !response.more {
                            progress.marked = (response.revision, response.mark);
                        }
                        if response.changes.is_empty()
                            && !response.reset
                            && response.revision == after
                        {
                            continue; // It had only the mark.
                        }
                        Ok(Some(documents::value_changes(response, reopened)))
                    }
                    ended => ended.map(|_| None),
                },
                Some(OpenStream::Events(stream)) => match stream.message().await {
                    Ok(Some(response)) => {
                        progress.marked = (response.revision, response.mark);
                        if response.events.is_empty()
                            && response.lost == 0
                            && response.revision == after
                        {
                            continue; // It had only the mark.
                        }
                        Ok(Some(documents::events(response)))
                    }
                    ended => ended.map(|_| None),
                },
                Some(OpenStream::Services(stream)) => {
                    stream.message().await.map(|response| response.map(documents::service_changes))
                }
            };
            progress.open = match next {
                Ok(Some(response)) => return Ok(response),
                Ok(None) => None,
                Err(status) => match refusal(calls, &status) {
                    Some(answer) => return answer,
                    None => None,
                },
            };
            sleep(RETRY_INTERVAL).await;
        }
    }
}

/// Return the refusal in a status, if it is permanent; `None` if the watch should be reopened.
fn refusal(calls: &Calls, status: &Status) -> Option<Failed> {
    if !is_from_server(status) {
        return None;
    }
    let answer = call_refusal::read(status).ok();
    if answer.is_none() {
        calls.channel.report_unusable(calls.channel.number());
    }
    answer.filter(|answer| !matches!(answer, Err(AdminError::Log(ProposeError::Overloaded))))
}

async fn begin(calls: &Calls, watched: &Watched, mark: u64) -> Result<OpenStream, Status> {
    let Some((_, mut client)) = calls.channel.connection().await else {
        return Err(call_refusal::status_from_error(&ProposeError::stopped(&"the client").into()));
    };
    match watched.clone() {
        Watched::Values { prefix, after } => {
            let request =
                v1::WatchValuesRequest { prefix, after_revision: after, after_mark: Some(mark) };
            client
                .watch_values(watched.request(request))
                .await
                .map(|stream| OpenStream::Values(stream.into_inner()))
        }
        Watched::Events { after } => {
            let request = v1::WatchEventsRequest {
                after_revision: after,
                classes: Vec::new(),
                after_mark: Some(mark),
            };
            client
                .watch_events(watched.request(request))
                .await
                .map(|stream| OpenStream::Events(stream.into_inner()))
        }
        Watched::Services { names, .. } => {
            let request = v1::WatchServicesRequest { names };
            client
                .watch_services(watched.request(request))
                .await
                .map(|stream| OpenStream::Services(stream.into_inner()))
        }
    }
}
