//! The requests of a stream of appends that wait for their answers, and the time at which openraft believes it sent them.
//!
//! An answer confirms the leader as of the time of its request. openraft finds that request by the last entry that the
//! answer names, and takes the newest one. But a request that only says what is committed names the same entry as the one
//! before it. An answer that was delayed for seconds would so confirm a leader that has been replaced, and its reads would be
//! stale. Therefore no request is dated later than the oldest one that is still unanswered.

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

    /// Notes a request, before it goes to the transport.
    pub(crate) fn note_request(&self) {
        self.times().push_back(RunningInstant::now());
    }

    /// Notes the answer to the oldest request, after openraft has taken it in.
    pub(crate) fn note_answer(&self) {
        self.times().pop_front();
    }

    /// Returns when the oldest unanswered request was sent.
    pub(crate) fn oldest(&self) -> Option<RunningInstant> {
        self.times().front().copied()
    }

    /// Returns openraft's requests, each dated no later than the oldest unanswered one. openraft dates a request while it
    /// is polled for it.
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
