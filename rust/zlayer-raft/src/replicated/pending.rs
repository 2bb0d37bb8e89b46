//! Pending proposals: counted, limited, and failed after a timeout.

use std::collections::VecDeque;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, Mutex, PoisonError};
use std::time::{Duration, Instant};

use tokio::sync::oneshot;
use zlayer_core::command::Outcome;
use zlayer_wal::Latency;

use crate::error::ProposeError;

type Answer = Result<Outcome, ProposeError>;

/// Receives the result of a proposal, and the time at which it was sent.
pub(crate) type AnswerReceiver = oneshot::Receiver<(Answer, Instant)>;

/// The proposals that are waiting for their result.
pub(crate) struct PendingProposals {
    slots: Mutex<VecDeque<Arc<Slot>>>,
    counts: Arc<ProposalCounts>,
    records_max: u64,
    bytes_max: u64,
}

#[derive(Default)]
struct ProposalCounts {
    records: AtomicU64,
    bytes: AtomicU64,
    latency: Latency,
}

/// A proposal that is waiting for its result.
pub(crate) struct Slot {
    answer: Mutex<Option<oneshot::Sender<(Answer, Instant)>>>,
    counts: Arc<ProposalCounts>,
    began: Instant,
    bytes: u64,
}

impl Slot {
    /// Completes the proposal. Later calls have no effect.
    pub(crate) fn finish(&self, answer: Answer) {
        let sender = self.answer.lock().unwrap_or_else(PoisonError::into_inner).take();
        let Some(sender) = sender else { return };
        self.counts.records.fetch_sub(1, Ordering::AcqRel);
        self.counts.bytes.fetch_sub(self.bytes, Ordering::AcqRel);
        if answer.is_ok() {
            self.counts.latency.add(self.began.elapsed());
        }
        // The proposer may have gone; the command is committed regardless.
        let _ = sender.send((answer, Instant::now()));
    }

    /// Returns when the command was proposed.
    pub(crate) fn began(&self) -> Instant {
        self.began
    }

    fn is_finished(&self) -> bool {
        self.answer.lock().unwrap_or_else(PoisonError::into_inner).is_none()
    }
}

impl PendingProposals {
    pub(crate) fn new(records_max: u64, bytes_max: u64) -> Self {
        Self { slots: Mutex::default(), counts: Arc::default(), records_max, bytes_max }
    }

    /// Adds a proposal of `bytes` bytes.
    ///
    /// # Errors
    /// [`ProposeError::Overloaded`] if too many proposals or bytes are pending.
    pub(crate) fn begin(&self, bytes: u64) -> Result<(Arc<Slot>, AnswerReceiver), ProposeError> {
        let counts = &self.counts;
        let records = counts.records.fetch_add(1, Ordering::AcqRel);
        let waiting = counts.bytes.fetch_add(bytes, Ordering::AcqRel);
        if records >= self.records_max || waiting + bytes > self.bytes_max {
            counts.records.fetch_sub(1, Ordering::AcqRel);
            counts.bytes.fetch_sub(bytes, Ordering::AcqRel);
            return Err(ProposeError::Overloaded);
        }
        let (sender, receiver) = oneshot::channel();
        let slot = Arc::new(Slot {
            answer: Mutex::new(Some(sender)),
            counts: Arc::clone(counts),
            began: Instant::now(),
            bytes,
        });
        self.slots.lock().unwrap_or_else(PoisonError::into_inner).push_back(Arc::clone(&slot));
        Ok((slot, receiver))
    }

    /// Removes the finished proposals and fails those that have waited longer than `limit`.
    pub(crate) fn sweep(&self, limit: Duration) {
        let mut slots = self.slots.lock().unwrap_or_else(PoisonError::into_inner);
        while let Some(first) = slots.front() {
            if !first.is_finished() {
                if first.began.elapsed() < limit {
                    break;
                }
                let reason = format!("no answer within {} s", limit.as_secs_f32());
                first.finish(Err(ProposeError::Unknown { why: reason }));
            }
            slots.pop_front();
        }
    }

    /// Returns when the oldest unfinished proposal began.
    pub(crate) fn oldest_began(&self) -> Option<Instant> {
        let slots = self.slots.lock().unwrap_or_else(PoisonError::into_inner);
        slots.iter().find(|slot| !slot.is_finished()).map(|slot| slot.began)
    }

    pub(crate) fn waiting(&self) -> u64 {
        self.counts.records.load(Ordering::Acquire)
    }

    /// Returns the latencies from each proposal to its result.
    pub(crate) fn latency(&self) -> &Latency {
        &self.counts.latency
    }
}
