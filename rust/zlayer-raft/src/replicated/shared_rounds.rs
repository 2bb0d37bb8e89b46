//! Lets concurrent readers share one round of requests to the other servers. Hundreds of rounds would crowd out the
//! heartbeats.

use std::sync::{Arc, Mutex, PoisonError};
use std::time::Duration;

use tokio::sync::OnceCell;

use crate::error::ProposeError;

/// Maximum wait for the previous round, which may be waiting for a server that is gone.
const TURN_WAIT: Duration = Duration::from_millis(50);

type Answer = Result<(), ProposeError>;

#[derive(Default)]
pub(crate) struct SharedRounds {
    /// The shared result of the next round, which has not begun yet.
    next: Mutex<Option<Arc<OnceCell<Answer>>>>,
    turn: tokio::sync::Mutex<()>,
}

impl SharedRounds {
    /// Returns the result of a round that started after this call: either `round`, or another
    /// caller's.
    pub(crate) async fn join(&self, round: impl Future<Output = Answer>) -> Answer {
        let next = || self.next.lock().unwrap_or_else(PoisonError::into_inner);
        let answer = Arc::clone(next().get_or_insert_default());
        let own_round = async {
            let _turn = tokio::time::timeout(TURN_WAIT, self.turn.lock()).await;
            next().take_if(|next| Arc::ptr_eq(next, &answer));
            round.await
        };
        answer.get_or_init(|| own_round).await.clone()
    }
}

#[cfg(test)]
mod tests {
    use std::cell::Cell;

    use futures_util::future::join_all;

    use super::*;

    #[tokio::test]
    async fn callers_that_arrive_during_a_round_share_the_next() {
        let rounds = SharedRounds::default();
        let begun = Cell::new(0);
        let round = async || {
            let leader = begun.replace(begun.get() + 1);
            tokio::task::yield_now().await;
            Err(ProposeError::NotLeader { leader })
        };
        let answers = join_all((0..20).map(|_| rounds.join(round()))).await;
        let expected = (0..20).map(|caller| Err(ProposeError::NotLeader { leader: caller.min(1) }));
        assert_eq!(answers, expected.collect::<Vec<_>>());
    }

    #[tokio::test]
    async fn a_round_that_hangs_does_not_hold_up_the_next() {
        let rounds = SharedRounds::default();
        tokio::select! {
            biased;
            _ = rounds.join(std::future::pending()) => unreachable!(),
            answer = rounds.join(async { Ok(()) }) => assert_eq!(answer, Ok(())),
        }
    }
}
