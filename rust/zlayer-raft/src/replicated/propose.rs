//! Proposals: a command enters openraft's queue immediately, and its result says what is known of
//! its outcome.
//!
//! Small writes of values that are proposed while the engine's thread is busy share one entry.

use std::future::ready;
use std::sync::atomic::Ordering;
use std::sync::{Arc, PoisonError};

use futures_util::FutureExt;
use openraft::errors::ClientWriteError;
use openraft::raft::ClientWriteResult;
use tokio::task::unconstrained;
use zlayer_core::command::batch::batches;
use zlayer_core::command::{Command, Entry, Outcome, Refusal};

use crate::control_log::ProposeFuture;
use crate::error::ProposeError;
use crate::leadership::LeaderId;
use crate::replicated::encoded_entry::EncodedEntry;
use crate::replicated::engine::{Engine, Proposed};
use crate::replicated::log_limit::FullLog;
use crate::replicated::pending::{AnswerReceiver, Slot};
use crate::replicated::types::{ProposalReply, RaftLeaderId, Types};
use crate::spoken_levels;

/// Largest write that is batched, by [`Command::write_bytes`]. A larger write gains little from sharing an entry, and
/// should not be encoded on the thread that sends heartbeats.
const GATHERED_BYTES_MAX: usize = 4 * 1024;

impl Engine {
    /// Proposes a command. With `only_as`, the proposal is conditional on this server having that
    /// leadership.
    pub(crate) fn submit(
        self: &Arc<Self>,
        command: Command,
        only_as: Option<LeaderId>,
    ) -> ProposeFuture<Outcome> {
        let view = &self.state_machine.view;
        if let Some(refusal) =
            spoken_levels::refuse(self.levels, self.peer_client.id, view, &command)
        {
            // Only the leader may reject the command: a follower's state may be stale.
            let leadership = *self.leadership.borrow();
            return answered(match leadership.own {
                Some(_) => Ok(Outcome::Refused { refusal }),
                None => Err(ProposeError::not_leader(leadership.leader)),
            });
        }
        let admitted = match command.write_bytes() {
            Some(bytes) if only_as.is_none() && self.may_gather(bytes) => {
                self.gather(command, bytes)
            }
            _ => {
                // Proposals enter the log in the order in which they were made.
                self.send_gathered();
                let encoded = match self.encode(command) {
                    Ok(encoded) => encoded,
                    Err(reason) => return answered(Ok(refused(reason))),
                };
                self.admit(encoded.bytes().len()).map(|(slot, answer)| {
                    self.send(encoded, only_as, vec![slot]);
                    answer
                })
            }
        };
        let trace = Arc::clone(self.store.trace());
        let engine = Arc::downgrade(self);
        Box::pin(async move {
            let Ok((answer, answered_at)) = admitted?.await else {
                return Err(ProposeError::stopped(&"nobody answered"));
            };
            trace.record_hand_over(answered_at.elapsed());
            // openraft does not say why it has ended.
            if matches!(answer, Err(ProposeError::Stopped { .. }))
                && let Some(cause) = engine.upgrade().and_then(|engine| engine.failure())
            {
                return Err(ProposeError::stopped(&cause));
            }
            answer
        })
    }

    /// Whether a write of this size may share an entry. With no other proposal pending, it goes straight to openraft.
    fn may_gather(&self, bytes: usize) -> bool {
        bytes <= GATHERED_BYTES_MAX && self.pending.waiting() > 0
    }

    /// Queues a write until the engine's thread runs next. This adds no delay: openraft's queue waits for that thread
    /// too.
    fn gather(
        self: &Arc<Self>,
        command: Command,
        bytes: usize,
    ) -> Result<AnswerReceiver, ProposeError> {
        let (slot, answer) = self.admit(bytes)?;
        let mut gathered = self.gathered.lock().unwrap_or_else(PoisonError::into_inner);
        gathered.push((command, slot));
        let is_first = gathered.len() == 1;
        drop(gathered);
        if is_first {
            let engine = Arc::clone(self);
            self.handle.spawn(async move { engine.send_gathered() });
        }
        Ok(answer)
    }

    /// Proposes the queued writes, in as few entries as possible.
    fn send_gathered(&self) {
        // Locked until they are in openraft's queue, so that no later proposal overtakes them.
        let mut gathered = self.gathered.lock().unwrap_or_else(PoisonError::into_inner);
        let (commands, slots): (Vec<_>, Vec<_>) = gathered.drain(..).unzip();
        let mut slots = slots.into_iter();
        for writes in batches(commands) {
            let slots: Vec<_> = slots.by_ref().take(writes.len()).collect();
            let command = match <[Command; 1]>::try_from(writes) {
                Ok([only]) => only,
                Err(writes) => Command::Batch { writes },
            };
            match self.encode(command) {
                Ok(encoded) => self.send(encoded, None, slots),
                Err(reason) => finish(&slots, Ok(refused(reason))),
            }
        }
    }

    /// Timestamps and encodes a command.
    fn encode(&self, command: Command) -> Result<EncodedEntry, String> {
        let encoded = EncodedEntry::new(Entry { stamp_ms: (self.clock)(), command })?;
        let bytes = encoded.bytes().len();
        let max = self.entry_bytes_max;
        if bytes > max {
            return Err(format!("a command of {bytes} bytes exceeds the limit of {max}"));
        }
        Ok(encoded)
    }

    /// Registers a proposal of `bytes` bytes, if the log accepts proposals.
    fn admit(&self, bytes: usize) -> Result<(Arc<Slot>, AnswerReceiver), ProposeError> {
        if self.is_closing.load(Ordering::Acquire) {
            return Err(ProposeError::stopped(&"the log was shut down"));
        }
        if let Some(FullLog { bytes, max }) = self.log_limit.exceeded() {
            return Err(ProposeError::LogFull { bytes, max });
        }
        self.pending.begin(bytes as u64)
    }

    /// Passes an entry to openraft, immediately or once the leadership is no longer in doubt.
    fn send(&self, encoded: EncodedEntry, only_as: Option<LeaderId>, slots: Vec<Arc<Slot>>) {
        if let Some(entry) =
            self.held.pass(Proposed { encoded, only_as, slots }, self.is_in_doubt())
        {
            self.write(entry);
        }
    }

    /// Hands the entries that were held back to openraft.
    pub(crate) fn release_held(&self) {
        self.held.release(|entry| self.write(entry));
    }

    /// Puts an entry into openraft's queue. Its result goes to the proposals that it contains.
    fn write(&self, Proposed { encoded, only_as, slots }: Proposed) {
        let slots = Arc::new(slots);
        let reply = ProposalReply::new({
            let slots = Arc::clone(&slots);
            let trace = Arc::clone(self.store.trace());
            move |result: Option<ClientWriteResult<Types>>| {
                if let Some(Ok(response)) = &result {
                    for slot in slots.iter() {
                        trace.applied(response.log_id.index, slot.began());
                    }
                }
                finish(&slots, outcome_of(result));
            }
        });
        let raft = self.raft.clone();
        // The first poll puts it into openraft's queue, unless tokio's cooperative budget interferes.
        let mut write = Box::pin(unconstrained(async move {
            let mut write = raft.write(encoded).responder(reply);
            if let Some(LeaderId { term, node }) = only_as {
                write = write.with_leader(RaftLeaderId { term, node_id: node });
            }
            write.await
        }));
        match write.as_mut().now_or_never() {
            Some(Ok(())) => {}
            Some(Err(error)) => finish(&slots, Err(ProposeError::stopped(&error))),
            // The queue is full, or openraft is ending. The future must be polled to its end: dropping it while it
            // waits for openraft to end makes all other such futures fail.
            None => drop(self.handle.spawn(async move {
                if let Err(error) = write.await {
                    finish(&slots, Err(ProposeError::stopped(&error)));
                }
            })),
        }
    }
}

/// Completes the proposals of one entry: each with its own outcome, or all with the entry's
/// failure.
fn finish(slots: &[Arc<Slot>], answer: Result<Outcome, ProposeError>) {
    match (slots, answer) {
        ([only], answer) => only.finish(answer),
        (_, Ok(Outcome::Batch { outcomes })) => {
            for (slot, outcome) in slots.iter().zip(outcomes) {
                slot.finish(Ok(outcome));
            }
        }
        (_, answer) => {
            for slot in slots {
                slot.finish(answer.clone());
            }
        }
    }
}

pub(crate) fn answered<T: Send + 'static>(result: Result<T, ProposeError>) -> ProposeFuture<T> {
    Box::pin(ready(result))
}

/// Returns the outcome of a command that does not enter the log.
fn refused(reason: String) -> Outcome {
    Outcome::Refused { refusal: Refusal::Invalid { field: "command".into(), why: reason } }
}

fn outcome_of(result: Option<ClientWriteResult<Types>>) -> Result<Outcome, ProposeError> {
    match result {
        Some(Ok(response)) => Ok(response.data),
        Some(Err(ClientWriteError::ForwardToLeader(forward))) => {
            Err(ProposeError::not_leader(forward.leader_id))
        }
        Some(Err(ClientWriteError::LogEntryDiscarded(_))) => {
            Err(ProposeError::Unknown { why: "the leader has changed".into() })
        }
        Some(Err(error)) => Err(ProposeError::Unknown { why: error.to_string() }),
        None => Err(ProposeError::stopped(&"the engine ended before it was answered")),
    }
}
