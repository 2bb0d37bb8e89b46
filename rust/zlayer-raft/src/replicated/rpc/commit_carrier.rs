//! Piggybacks the commit position on the next entries, instead of sending it in a message of its
//! own.
//!
//! openraft sends a new commit position immediately. With a client that writes sequentially, each entry would cost two
//! messages and two responses per follower, and half of them would compete with the next entry for the processor.

use std::time::Duration;

use futures_core::Stream;
use futures_util::stream::Fuse;
use futures_util::{StreamExt, stream};
use openraft::raft::AppendEntriesRequest;
use tokio::time::{Instant, timeout};

use crate::replicated::types::Types;

type Request = AppendEntriesRequest<Types>;

/// Maximum time that a commit position waits for the next entries: a few commits on a good disk, and too short for a
/// follower's readers to notice.
const HOLD: Duration = Duration::from_millis(1);

/// Wait for further entries only if the last two requests with entries were at most this far apart.
const GAP_MAX: Duration = Duration::from_millis(2);

/// The requests of an append stream, and the interval between their entries.
struct CommitCarrier<S> {
    /// Fused, because the stream may end while a request is held back, and is then polled once more.
    requests: Fuse<S>,
    /// Time between the newest two requests with entries.
    gap: Duration,
    /// When the newest request with entries was sent.
    newest: Option<Instant>,
}

/// Drops each request that carries only the commit position, if the next request, which carries it too, follows
/// immediately.
pub(crate) fn carry_commits<S>(requests: S) -> impl Stream<Item = Request> + Send
where
    S: Stream<Item = Request> + Send + Unpin,
{
    let carrier = CommitCarrier { requests: requests.fuse(), gap: Duration::MAX, newest: None };
    stream::unfold(carrier, async |mut carrier| Some((carrier.next().await?, carrier)))
}

impl<S: Stream<Item = Request> + Unpin> CommitCarrier<S> {
    async fn next(&mut self) -> Option<Request> {
        let mut request = self.requests.next().await?;
        if request.entries.is_empty()
            && self.gap <= GAP_MAX
            && let Ok(Some(next)) = timeout(HOLD, self.requests.next()).await
        {
            request = next;
        }
        if !request.entries.is_empty() {
            let now = Instant::now();
            self.gap = self.newest.map_or(Duration::MAX, |newest| now - newest);
            self.newest = Some(now);
        }
        Some(request)
    }
}

#[cfg(test)]
mod tests {
    use openraft::entry::RaftEntry;

    use crate::replicated::types::{LogEntry, Vote, log_id};

    use super::*;

    /// Returns a request with `entries` entries after entry `prev`.
    fn request(prev: u64, entries: u64, committed: u64) -> Request {
        Request {
            vote: Vote::new_committed(1, 1),
            prev_log_id: Some(log_id(1, 1, prev)),
            entries: (prev + 1..=prev + entries)
                .map(|index| LogEntry::new_blank(log_id(1, 1, index)))
                .collect(),
            leader_commit: Some(log_id(1, 1, committed)),
        }
    }

    /// Feeds in these requests without delay. Returns the number of entries and the commit position
    /// of each request that is sent.
    async fn sent(gap: Duration, requests: Vec<Request>) -> Vec<(usize, u64)> {
        // Keep the stream open, as if more requests could follow.
        let requests = stream::iter(requests).chain(stream::pending());
        let mut carrier = CommitCarrier { requests: requests.fuse(), gap, newest: None };
        let mut sent = Vec::new();
        while let Ok(Some(request)) = timeout(5 * HOLD, carrier.next()).await {
            let committed = request.leader_commit.map_or(0, |id| id.index);
            sent.push((request.entries.len(), committed));
            // Reset the measured gap, to simulate entries that arrive at a constant rate.
            carrier.gap = gap;
        }
        sent
    }

    #[tokio::test]
    async fn the_commit_position_is_sent_with_the_next_entries() {
        let requests = vec![request(1, 0, 1), request(1, 2, 1), request(3, 0, 3)];
        // Nothing follows the last request, so it is sent on its own.
        assert_eq!(sent(Duration::ZERO, requests).await, [(2, 1), (0, 3)]);
    }

    #[tokio::test]
    async fn a_stream_may_end_while_the_commit_position_is_held() {
        // Like openraft's stream, this one must not be polled again after it has ended.
        let once = stream::unfold(Some(request(1, 0, 1)), async |next| Some((next?, None)));
        let requests = Box::pin(once).fuse();
        let mut carrier = CommitCarrier { requests, gap: Duration::ZERO, newest: None };
        assert!(carrier.next().await.is_some());
        assert!(carrier.next().await.is_none());
    }

    #[tokio::test]
    async fn the_commit_position_is_not_held_when_entries_are_rare() {
        let requests = vec![request(1, 0, 1), request(1, 2, 1), request(3, 0, 3)];
        assert_eq!(sent(Duration::MAX, requests).await, [(0, 1), (2, 1), (0, 3)]);
    }
}
