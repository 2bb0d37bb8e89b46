//! The answers to commands and requests, for another event loop to drain or a thread to wait for.

use std::collections::{HashMap, VecDeque};
use std::iter::once;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError, RwLock};

use futures_util::future::BoxFuture;
use tokio::runtime::Handle;
use zlayer_core::command::Outcome;
use zlayer_net::wake_fd::WakeFd;
use zlayer_raft::ProposeError;
use zlayer_requests::{AdminError, AdminResponse, ValueAnswer};

use crate::response_slot::Unstarted;
pub use crate::response_slot::{Completion, ResponseSlot, RuntimeLoan};

/// Counts requests in progress, and queues their answers.
#[derive(Debug)]
pub struct Completions {
    commands_max: usize,
    /// Wakes the event loop that drains the queue.
    wake: Arc<WakeFd>,
    queue: Mutex<Queue>,
    /// Whether a [`RuntimeLoan`] exists.
    is_lent: Arc<RwLock<bool>>,
}

#[derive(Debug, Default)]
struct Queue {
    in_progress: usize,
    done: VecDeque<Completion>,
    /// The tickets whose answers go to a waiting thread instead of into `done`.
    expected: HashMap<u64, Arc<ResponseSlot>>,
}

/// A request in progress. Dropping it without a result answers it with "stopped".
#[derive(Debug)]
pub struct PendingCompletion {
    completions: Arc<Completions>,
    ticket: u64,
    /// Whether it counts against `commands_max`.
    is_counted: bool,
    is_discarded: bool,
    result: Option<Result<AdminResponse, AdminError>>,
}

/// Writes in progress that are answered together, with one wake-up. Dropping it answers them with
/// "stopped".
#[derive(Debug)]
pub struct PendingWrites {
    completions: Arc<Completions>,
    tickets: Vec<u64>,
    results: Vec<Result<AdminResponse, AdminError>>,
}

fn stopped() -> Result<AdminResponse, AdminError> {
    Err(ProposeError::stopped(&"the server was stopped").into())
}

fn overloaded(ticket: u64) -> Completion {
    Completion { ticket, result: Err(ProposeError::Overloaded.into()) }
}

impl Completions {
    /// Create a queue for at most `commands_max` commands in flight, which signals `wake`.
    pub fn new(commands_max: usize, wake: Arc<WakeFd>) -> Arc<Self> {
        Arc::new(Self { commands_max, wake, queue: Mutex::default(), is_lent: Arc::default() })
    }

    fn queue(&self) -> MutexGuard<'_, Queue> {
        self.queue.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Deliver the answer of `ticket` to the returned slot instead of the queue. Call this before
    /// the request begins.
    pub fn expect(&self, ticket: u64) -> Arc<ResponseSlot> {
        Arc::clone(self.queue().expected.entry(ticket).or_default())
    }

    /// Undo [`Completions::expect`], for a caller that has stopped waiting. Its request goes on.
    pub fn forget(&self, ticket: u64) {
        let slot = self.queue().expected.remove(&ticket);
        if let Some(request) = slot.and_then(|slot| slot.take_unstarted()) {
            request.spawn();
        }
    }

    /// Let the threads that expect an answer begin their requests themselves, until the loan is
    /// dropped.
    pub fn lend_runtime(&self) -> RuntimeLoan {
        RuntimeLoan::new(&self.is_lent)
    }

    /// Start the work that answers `ticket`, on `runtime`. If a thread expects the answer, that
    /// thread's wait starts the work. Pass no ticket for work that answers several.
    pub fn start(&self, ticket: Option<u64>, runtime: &Handle, work: BoxFuture<'static, ()>) {
        let Some(slot) = ticket.and_then(|ticket| self.queue().expected.get(&ticket).cloned())
        else {
            return drop(runtime.spawn(work));
        };
        let is_lent = Arc::clone(&self.is_lent);
        slot.defer(Unstarted { work, runtime: runtime.clone(), is_lent });
    }

    /// Pass each answer to the thread that expects it, or else to the event loop.
    fn deliver(&self, mut queue: MutexGuard<'_, Queue>, answers: impl Iterator<Item = Completion>) {
        let mut is_queued = false;
        let mut expected = Vec::new();
        for answer in answers {
            if let Some(slot) = queue.expected.remove(&answer.ticket) {
                expected.push((slot, answer));
            } else {
                queue.done.push_back(answer);
                is_queued = true;
            }
        }
        // A woken thread may begin its next request at once, which needs the queue.
        drop(queue);
        for (slot, answer) in expected {
            slot.fill(answer);
        }
        if is_queued {
            self.wake.wake();
        }
    }

    /// Begin a request. `None` if too many are in progress; the request is then answered with
    /// "overloaded".
    pub fn begin(self: &Arc<Self>, ticket: u64) -> Option<PendingCompletion> {
        let mut queue = self.queue();
        if queue.in_progress >= self.commands_max {
            self.deliver(queue, once(overloaded(ticket)));
            return None;
        }
        queue.in_progress += 1;
        Some(self.pending(ticket, true))
    }

    /// Begin as many of these writes as there is room for, and return them. The others are answered
    /// with "overloaded".
    pub fn begin_all<T>(self: &Arc<Self>, mut requests: Vec<(u64, T)>) -> (PendingWrites, Vec<T>) {
        let mut queue = self.queue();
        let capacity = self.commands_max.saturating_sub(queue.in_progress);
        let refused = requests.split_off(capacity.min(requests.len()));
        queue.in_progress += requests.len();
        self.deliver(queue, refused.into_iter().map(|(ticket, _)| overloaded(ticket)));
        let (tickets, requests) = requests.into_iter().unzip();
        let completions = Arc::clone(self);
        (PendingWrites { completions, tickets, results: Vec::new() }, requests)
    }

    /// Begin a request that may wait indefinitely, and so does not count against `commands_max`.
    pub fn begin_uncounted(self: &Arc<Self>, ticket: u64) -> PendingCompletion {
        self.pending(ticket, false)
    }

    fn pending(self: &Arc<Self>, ticket: u64, is_counted: bool) -> PendingCompletion {
        let completions = Arc::clone(self);
        PendingCompletion { completions, ticket, is_counted, is_discarded: false, result: None }
    }

    /// Take at most `max` answers, oldest first, and whether more wait.
    pub fn take(&self, max: usize) -> (Vec<Completion>, bool) {
        let mut queue = self.queue();
        let count = queue.done.len().min(max);
        let taken = queue.done.drain(..count).collect();
        (taken, !queue.done.is_empty())
    }
}

impl PendingCompletion {
    /// Queue the answer.
    pub fn complete(mut self, result: Result<AdminResponse, AdminError>) {
        self.result = Some(result);
    }

    /// End the request without an answer.
    pub fn discard(mut self) {
        self.is_discarded = true;
    }
}

impl Drop for PendingCompletion {
    fn drop(&mut self) {
        let mut queue = self.completions.queue();
        queue.in_progress -= usize::from(self.is_counted);
        if !self.is_discarded {
            // This happens in `drop`, so that a request is answered even if its thread ends.
            let result = self.result.take().unwrap_or_else(stopped);
            self.completions.deliver(queue, once(Completion { ticket: self.ticket, result }));
        }
    }
}

impl PendingWrites {
    /// Return the ticket, if there is exactly one write.
    pub fn only_ticket(&self) -> Option<u64> {
        if let [ticket] = self.tickets[..] { Some(ticket) } else { None }
    }

    /// Split off the first `count` requests, to be answered separately.
    pub(crate) fn take_first(&mut self, count: usize) -> Self {
        let tickets = self.tickets.drain(..count.min(self.tickets.len())).collect();
        Self { completions: Arc::clone(&self.completions), tickets, results: Vec::new() }
    }

    /// Queue the answers, in the order of the requests. A write is answered with its revision.
    pub fn complete(mut self, results: Vec<Result<AdminResponse, AdminError>>) {
        self.results = results;
        for result in &mut self.results {
            match *result {
                Ok(AdminResponse::Outcome(Outcome::Written { revision })) => {
                    *result = Ok(ValueAnswer::Revision(revision).into());
                }
                Ok(AdminResponse::Outcome(Outcome::Deleted { count })) => {
                    *result = Ok(ValueAnswer::Deleted(count).into());
                }
                _ => {}
            }
        }
    }
}

impl Drop for PendingWrites {
    fn drop(&mut self) {
        if self.tickets.is_empty() {
            return;
        }
        let results = self.results.drain(..).chain(std::iter::repeat_with(stopped));
        let mut queue = self.completions.queue();
        queue.in_progress -= self.tickets.len();
        let answers = self.tickets.drain(..).zip(results);
        self.completions
            .deliver(queue, answers.map(|(ticket, result)| Completion { ticket, result }));
    }
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)] // A test fails by panicking.

    use std::thread::{self, ThreadId};
    use std::time::Duration;

    use super::*;

    /// Start a request under ticket 1; the receiver gets the thread that runs it.
    fn start(completions: &Arc<Completions>) -> tokio::sync::oneshot::Receiver<ThreadId> {
        let pending = completions.begin(1).unwrap();
        let (ran, thread) = tokio::sync::oneshot::channel();
        let work = async move {
            ran.send(thread::current().id()).unwrap();
            pending.complete(Ok(Outcome::Done.into()));
        };
        completions.start(Some(1), &Handle::current(), Box::pin(work));
        thread
    }

    #[tokio::test]
    async fn a_waiting_thread_runs_its_request_only_while_the_runtime_is_lent() {
        let completions = Completions::new(1, Arc::new(WakeFd::new().unwrap()));
        let loan = completions.lend_runtime();
        for loan in [Some(loan), None] {
            let slot = completions.expect(1);
            let ran = start(&completions);
            let waiting = thread::spawn(move || slot.wait(Duration::ZERO, true).is_some());
            let waiter = waiting.thread().id();
            assert_eq!(waiting.join().unwrap(), loan.is_some());
            assert_eq!(ran.await.unwrap() == waiter, loan.is_some());
        }
    }

    #[tokio::test]
    async fn a_request_runs_even_if_its_caller_never_waits() {
        let completions = Completions::new(1, Arc::new(WakeFd::new().unwrap()));
        let _slot = completions.expect(1);
        let ran = start(&completions);
        completions.forget(1);
        ran.await.unwrap();
    }

    #[test]
    fn each_write_of_a_batch_completes_once_and_only_the_excess_is_refused() {
        let completions = Completions::new(3, Arc::new(WakeFd::new().unwrap()));
        let (mut rest, begun) = completions.begin_all((1..=4).zip("abcd".chars()).collect());
        assert_eq!(begun, ['a', 'b', 'c']);
        rest.take_first(1).complete(vec![Ok(Outcome::Written { revision: 7 }.into())]);
        drop(rest);
        let (taken, _) = completions.take(9);
        let answers: Vec<_> =
            taken.into_iter().map(|completion| (completion.ticket, completion.result)).collect();
        let full = ProposeError::Overloaded.into();
        let written = ValueAnswer::Revision(7).into();
        assert_eq!(answers, [(4, Err(full)), (1, Ok(written)), (2, stopped()), (3, stopped())]);
        assert_eq!(completions.begin_all(vec![(5, ()); 3]).1.len(), 3, "all room is free again");
    }

    #[test]
    fn every_command_is_answered_once_and_in_order_of_completion() {
        let wake = Arc::new(WakeFd::new().unwrap());
        let completions = Completions::new(2, wake);
        let first = completions.begin(1).unwrap();
        let second = completions.begin(2).unwrap();
        assert!(completions.begin(3).is_none(), "two at once");
        second.complete(Ok(Outcome::Done.into()));
        drop(first);
        let (taken, more) = completions.take(2);
        assert!(more);
        assert_eq!(taken.iter().map(|c| c.ticket).collect::<Vec<_>>(), [3, 2]);
        assert_eq!(taken[0].result, Err(ProposeError::Overloaded.into()));
        let (taken, more) = completions.take(9);
        assert!(!more);
        assert!(matches!(taken[0].result, Err(AdminError::Log(ProposeError::Stopped { .. }))));
        assert!(completions.begin(4).is_some(), "two may be in progress again");
    }

    #[test]
    fn an_expected_answer_goes_to_its_slot_unless_the_caller_has_stopped_waiting() {
        let completions = Completions::new(1, Arc::new(WakeFd::new().unwrap()));
        let slots = [1, 2, 3].map(|ticket| completions.expect(ticket));
        let first = completions.begin(1).unwrap();
        assert!(completions.begin(2).is_none());
        assert!(slots[0].wait(Duration::ZERO, false).is_none());
        drop(first);
        completions.forget(3);
        drop(completions.begin(3));
        let results =
            slots.map(|slot| slot.wait(Duration::ZERO, false).map(|answer| answer.result));
        assert_eq!(results, [Some(stopped()), Some(overloaded(2).result), None]);
        assert_eq!(completions.take(9).0.iter().map(|c| c.ticket).collect::<Vec<_>>(), [3]);
    }

    #[test]
    fn an_uncounted_request_does_not_count() {
        let completions = Completions::new(1, Arc::new(WakeFd::new().unwrap()));
        let uncounted = completions.begin_uncounted(1);
        let command = completions.begin(2).unwrap();
        drop(uncounted);
        assert!(completions.begin(3).is_none(), "the command is still in progress");
        drop(command);
        assert!(completions.begin(4).is_some());
        let (taken, _) = completions.take(9);
        assert_eq!(taken.iter().map(|c| c.ticket).collect::<Vec<_>>(), [1, 3, 2, 4]);
    }
}
