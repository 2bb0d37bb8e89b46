//! Invariants of mode `static`, one per file. The invariant `convergence` of services checks what
//! runs at the end.

pub(super) mod agreement;
pub(super) mod obedience;
pub(super) mod same_leader;
