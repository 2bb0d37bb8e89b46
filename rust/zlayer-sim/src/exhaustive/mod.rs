//! Checks every short history of one service on a small cluster against the promises about stopping.
//!
//! ```text
//!   shape ──> world ── step ──> world ── wait ──> world ── wait ──> at rest ── faults end ──> whole?
//!                                 └─ step ──> …     └─ step ──> …      └─ step ──> …
//! ```
//!
//! A world has the core's `Planner` and `State`, and model machines that know what really runs. A step is an operator's action or a
//! fault. Every step is tried after every visible change, so also in the middle of an update. Waiting does not count as a step.
//!
//! `stops` and `rest` have the promises. They use the shape and the machines, never the planner's view or its reasons.
//!
//! The search is exhaustive within its model. Each duration has one value, entries commit at once, and a broken connection is noticed
//! at once; the seeded worlds vary those. `fingerprint` says which states count as equal.

mod actions;
mod breach;
mod copy;
mod fingerprint;
mod machine;
mod rest;
mod search;
mod shape;
mod step;
mod stops;
mod world;

pub use search::{Findings, replay};
pub use shape::Shape;
pub use step::History;
