//! Batches calls of one kind into one message while several are in flight.
//!
//! A call costs both ends more than the small write that it carries. With few calls in flight, each
//! item is sent immediately and alone, so that batching adds no latency.

use std::sync::{Arc, Mutex, PoisonError};
use std::time::Duration;

use tokio::sync::{OwnedSemaphorePermit, Semaphore, mpsc, oneshot};
use tokio::time::timeout;

/// Maximum number of items in one batch, on both ends of the wire.
pub const ITEMS_MAX: usize = 128;

/// Maximum bytes of the items in one batch: a quarter of the smallest message size limit.
pub const BYTES_MAX: usize = 64 * 1024;

/// Number of calls in flight above which further items are batched: one being written, one being
/// committed, and one being read.
const CALLS_MAX: usize = 3;

/// Maximum time that a batch waits for an earlier call, so that a hung call blocks no others. It
/// covers several commits.
const WAIT_MAX: Duration = Duration::from_millis(5);

/// An item, and the sender of its response. A response of `None` means that the item was not
/// executed.
type Waiting<T, A> = (T, oneshot::Sender<Option<A>>);

/// A batch that still accepts items. Its task closes the queue when it sends them.
struct OpenBatch<T, A> {
    queue: mpsc::UnboundedSender<Waiting<T, A>>,
    items: usize,
    bytes: usize,
}

/// Batches items of type `T`, each of which gets a response of type `A`.
pub struct Batcher<T, A> {
    calls: Arc<Semaphore>,
    open: Mutex<Option<OpenBatch<T, A>>>,
}

/// The result of submitting an item.
#[derive(Debug)]
pub enum Batched<A> {
    /// The item was not sent: the caller makes its own call, and holds the permit during it.
    Alone(Option<OwnedSemaphorePermit>),
    /// The item was sent in a batch, and this is its response.
    Answered(A),
    /// The batch's task ended without a response. The item may have been sent.
    Lost,
}

impl<T, A> Default for Batcher<T, A> {
    fn default() -> Self {
        Self { calls: Arc::new(Semaphore::new(CALLS_MAX)), open: Mutex::default() }
    }
}

impl<T: Clone + Send + 'static, A: Send + 'static> Batcher<T, A> {
    /// Send an item of `bytes` bytes in a batch, if enough calls are in flight.
    ///
    /// `send` is used if the item begins a batch. It returns an answer for each item, in their
    /// order: `None` for one that was certainly not carried out. It runs on a task of its own, so
    /// that cancelling one caller does not cancel the others.
    pub async fn submit<F>(
        &self,
        item: &T,
        bytes: usize,
        send: impl FnOnce(Vec<T>) -> F + Send + 'static,
    ) -> Batched<A>
    where
        F: Future<Output = Vec<Option<A>>> + Send + 'static,
    {
        self.submit_group(item, (1, bytes), send).await
    }

    /// As [`Batcher::submit`], for an item that counts as several on the wire.
    pub async fn submit_group<F>(
        &self,
        item: &T,
        (count, bytes): (usize, usize),
        send: impl FnOnce(Vec<T>) -> F + Send + 'static,
    ) -> Batched<A>
    where
        F: Future<Output = Vec<Option<A>>> + Send + 'static,
    {
        let permit = Arc::clone(&self.calls).try_acquire_owned().ok();
        if permit.is_some() || bytes > BYTES_MAX {
            return Batched::Alone(permit);
        }
        let (answer, answered) = oneshot::channel();
        if let Some(queue) = self.join((item.clone(), answer), count, bytes) {
            tokio::spawn(send_batch(Arc::clone(&self.calls), queue, send));
        }
        match answered.await {
            Ok(Some(answer)) => Batched::Answered(answer),
            Ok(None) => Batched::Alone(None),
            Err(_) => Batched::Lost,
        }
    }

    /// Put an item into the open batch, or into a new one, whose queue is returned.
    fn join(
        &self,
        mut waiting: Waiting<T, A>,
        count: usize,
        bytes: usize,
    ) -> Option<mpsc::UnboundedReceiver<Waiting<T, A>>> {
        let mut open = self.open.lock().unwrap_or_else(PoisonError::into_inner);
        if let Some(batch) = open.as_mut()
            && batch.items + count <= ITEMS_MAX
            && batch.bytes + bytes <= BYTES_MAX
        {
            batch.items += count;
            batch.bytes += bytes;
            waiting = batch.queue.send(waiting).err()?.0;
        }
        let (queue, receiver) = mpsc::unbounded_channel();
        // This can't fail: the receiver is still in scope.
        let _ = queue.send(waiting);
        *open = Some(OpenBatch { queue, items: count, bytes });
        Some(receiver)
    }
}

/// Wait until an earlier call ends, send the items that are queued by then, and distribute the
/// responses.
async fn send_batch<T, A, F: Future<Output = Vec<Option<A>>>>(
    calls: Arc<Semaphore>,
    mut queue: mpsc::UnboundedReceiver<Waiting<T, A>>,
    send: impl FnOnce(Vec<T>) -> F,
) {
    let _permit = timeout(WAIT_MAX, calls.acquire()).await;
    queue.close();
    let mut waiting = Vec::new();
    while queue.recv_many(&mut waiting, ITEMS_MAX).await > 0 {}
    waiting.retain(|(_, answer)| !answer.is_closed());
    let (items, mut senders): (Vec<_>, Vec<_>) = waiting.into_iter().unzip();
    let all_gone = async {
        for sender in &mut senders {
            sender.closed().await;
        }
    };
    let answers = tokio::select! {
        biased;
        // Don't send a batch that is waiting for a connection once all its callers have given up.
        () = all_gone => return,
        answers = send(items) => answers,
    };
    // An item that the other end has left without an answer is lost.
    for (sender, answer) in senders.into_iter().zip(answers) {
        let _ = sender.send(answer);
    }
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)] // A test fails by panicking.

    use futures_util::FutureExt;
    use futures_util::future::join_all;
    use tokio::time::Instant;

    use super::*;

    type Sizes = Batcher<u32, usize>;

    /// Submit a number; the response is the size of its batch. The number 0 stands for an item that
    /// is not executed.
    async fn submit(batcher: &Sizes, item: u32, bytes: usize) -> Batched<usize> {
        let send = |items: Vec<u32>| async move {
            items.iter().map(|item| (*item != 0).then_some(items.len())).collect()
        };
        batcher.submit(&item, bytes, send).await
    }

    /// Return a batcher that already has `CALLS_MAX` calls in flight, and those calls.
    async fn busy() -> (Sizes, Vec<Batched<usize>>) {
        let batcher = Sizes::default();
        let calls = join_all((0..CALLS_MAX).map(|_| submit(&batcher, 1, 1))).await;
        assert!(calls.iter().all(|call| matches!(call, Batched::Alone(Some(_)))), "{calls:?}");
        (batcher, calls)
    }

    fn sizes(results: Vec<Batched<usize>>) -> Vec<Option<usize>> {
        let size = |result| match result {
            Batched::Answered(size) => Some(size),
            Batched::Alone(_) => None,
            Batched::Lost => panic!("lost"),
        };
        results.into_iter().map(size).collect()
    }

    #[tokio::test(start_paused = true)]
    async fn a_batch_is_sent_as_soon_as_an_earlier_call_ends() {
        let (batcher, mut calls) = busy().await;
        let began = Instant::now();
        let results = join_all([1, 0, 2].map(|item| submit(&batcher, item, 1)));
        let (results, ()) = tokio::join!(results, async { drop(calls.pop()) });
        assert_eq!(sizes(results), [Some(3), None, Some(3)]);
        assert_eq!(began.elapsed(), Duration::ZERO);
    }

    #[tokio::test(start_paused = true)]
    async fn hung_calls_delay_a_batch_by_at_most_the_wait_limit() {
        let (batcher, _calls) = busy().await;
        let began = Instant::now();
        assert_eq!(sizes(vec![submit(&batcher, 1, 1).await]), [Some(1)]);
        assert_eq!(began.elapsed(), WAIT_MAX);
    }

    #[tokio::test(start_paused = true)]
    async fn a_batch_has_limits_of_items_and_of_bytes() {
        let (batcher, _calls) = busy().await;
        let many = sizes(join_all((0..=ITEMS_MAX).map(|_| submit(&batcher, 1, 1))).await);
        assert_eq!(many[ITEMS_MAX - 1..], [Some(ITEMS_MAX), Some(1)]);
        let bytes = [BYTES_MAX - 1, 1, 1, BYTES_MAX + 1];
        let large = join_all(bytes.map(|bytes| submit(&batcher, 1, bytes))).await;
        assert_eq!(sizes(large), [Some(2), Some(2), Some(1), None]);
    }

    #[tokio::test(start_paused = true)]
    async fn a_group_counts_as_all_of_its_items() {
        let (batcher, _calls) = busy().await;
        let send = |items: Vec<u32>| async move { vec![Some(items.len()); items.len()] };
        let groups = [ITEMS_MAX - 2, 2, 1].map(|count| batcher.submit_group(&1, (count, 1), send));
        assert_eq!(sizes(join_all(groups).await), [Some(2), Some(2), Some(1)]);
    }

    #[tokio::test(start_paused = true)]
    async fn a_cancelled_item_is_not_sent_and_does_not_cancel_its_batch() {
        let (batcher, _calls) = busy().await;
        assert!(submit(&batcher, 1, 1).now_or_never().is_none(), "it begins the batch");
        assert_eq!(sizes(vec![submit(&batcher, 2, 1).await]), [Some(1)]);
    }

    #[tokio::test(start_paused = true)]
    async fn a_batch_is_cancelled_when_its_last_caller_is() {
        let (batcher, _calls) = busy().await;
        let (held, released) = oneshot::channel::<()>();
        let hang = |_| async move {
            let _held = held;
            std::future::pending().await
        };
        assert!(timeout(2 * WAIT_MAX, batcher.submit(&1, 1, hang)).await.is_err());
        assert!(timeout(WAIT_MAX, released).await.is_ok(), "it goes on");
    }

    #[tokio::test(start_paused = true)]
    async fn an_item_without_an_answer_is_lost_and_not_sent_again() {
        let (batcher, _calls) = busy().await;
        let unanswered = batcher.submit(&1, 1, |_| async { Vec::new() }).await;
        assert!(matches!(unanswered, Batched::Lost), "{unanswered:?}");
    }
}
