//! Moves sessions to less loaded servers. The leader plans the moves each second, and sends them
//! with its heartbeat acks.

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

use arc_swap::ArcSwapOption;
use zlayer_core::record::{FIRST_WORKER_ID, NodeId};
use zlayer_core::servers::session_balance::SessionMoves;

/// The moves that are left for the current second.
#[derive(Debug)]
struct PlannedMoves {
    from: Vec<NodeId>,
    to: NodeId,
    left: AtomicU64,
}

/// Chooses the workers that are asked to move, on the leader.
#[derive(Debug, Default)]
pub struct SessionMover(ArcSwapOption<PlannedMoves>);

impl SessionMover {
    /// Replace the planned moves.
    pub fn plan(&self, moves: Option<SessionMoves>) {
        let planned = moves.map(|SessionMoves { from, to, count }| {
            Arc::new(PlannedMoves { from, to, left: AtomicU64::new(count) })
        });
        if let (None, Some(planned)) = (self.0.swap(planned.clone()), planned) {
            let PlannedMoves { from, to, .. } = &*planned;
            tracing::info!(?from, to, "asking workers to move to a less loaded server");
        }
    }

    /// Take a planned move for a node that is connected to `server`, and return the destination. A
    /// server that is also a node is never moved.
    pub fn take(&self, server: NodeId, node: NodeId) -> Option<NodeId> {
        let planned = self.0.load();
        let planned = planned.as_ref().filter(|planned| planned.from.contains(&server))?;
        if node < FIRST_WORKER_ID {
            return None;
        }
        let taken = planned
            .left
            .try_update(Ordering::Relaxed, Ordering::Relaxed, |left| left.checked_sub(1));
        taken.ok().map(|_| planned.to)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn moves_only_the_planned_number_of_workers_from_the_planned_servers() {
        let mover = SessionMover::default();
        assert_eq!(mover.take(1, 1_000), None);
        mover.plan(Some(SessionMoves { from: vec![1], to: 3, count: 2 }));
        assert_eq!(mover.take(2, 1_000), None);
        assert_eq!(mover.take(1, 1), None, "a server that is a node itself");
        assert_eq!([1_000, 1_001, 1_002].map(|node| mover.take(1, node)), [Some(3), Some(3), None]);
        mover.plan(Some(SessionMoves { from: vec![2], to: 3, count: 1 }));
        assert_eq!((mover.take(1, 1_000), mover.take(2, 1_000)), (None, Some(3)));
        mover.plan(None);
        assert_eq!(mover.take(2, 1_000), None);
    }
}
