//! Tracks the in-flight requests of an append stream, so that a late response can't confirm the
//! leader for too long.
//!
//! A response confirms the leader as of the time of its request. openraft finds that request by the
//! last entry that the response names, and takes the newest match. But a request that carries only
//! the commit position names the same entry as the previous request. A response that was delayed
//! for seconds would thus confirm a leader that has been replaced, and its reads would be stale.
//! Therefore no request is dated later than the oldest request in flight.

use std::collections::VecDeque;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

use futures_core::Stream;
use futures_util::{StreamExt, stream};
use openraft::Instant as _;

use crate::replicated::running_instant::RunningInstant;

/// The times at which the unanswered requests of one stream were sent, oldest first. Clones share them.
#[derive(Debug, Clone, Default)]
pub(crate) struct Unanswered(Arc<Mutex<VecDeque<RunningInstant>>>);

impl Unanswered {
    fn times(&self) -> MutexGuard<'_, VecDeque<RunningInstant>> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Records a request, before it is passed to the transport.
    pub(crate) fn record_request(&self) {
        self.times().push_back(RunningInstant::now());
    }

    /// Records the response to the oldest request, after openraft has processed it.
    pub(crate) fn record_answer(&self) {
        self.times().pop_front();
    }

    /// Returns when the oldest unanswered request was sent.
    pub(crate) fn oldest(&self) -> Option<RunningInstant> {
        self.times().front().copied()
    }

    /// Returns openraft's requests, each dated no later than the oldest request in flight. openraft
    /// timestamps a request while its stream is being polled.
    pub(crate) fn backdate<S: Stream + Unpin>(
        &self,
        mut requests: S,
    ) -> impl Stream<Item = S::Item> + Unpin + use<S> {
        let unanswered = self.clone();
        stream::poll_fn(move |cx| {
            RunningInstant::as_of(unanswered.oldest(), || requests.poll_next_unpin(cx))
        })
    }
}
