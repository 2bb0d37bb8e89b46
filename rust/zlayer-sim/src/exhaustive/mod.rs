//! Checks the histories of a small cluster for outages that nobody asked for.
//!
//! ```text
//!   shape ──> world ── step ──> world ── wait ──> world ── wait ──> at rest ── repairs ──> recovered?
//!                                 └─ step ──> …     └─ step ──> …      └─ step ──> …
//! ```
//!
//! A world has the real planner and control state (`leader`), and model machines that know what really runs (`machine`, `process`).
//! One service is under test. A second service and a job, the *rivals*, can compete with it for memory.
//!
//! A step is an operator's action or a fault. `search` tries every step after every visible change, so also in the middle of an
//! update, and `seeded` draws longer histories at random. Waiting does not count as a step.
//!
//! `promises` judges a world by what a client sees: the processes on the machines, the operator's own requests, and the output of
//! `service ls` (`status`). It has no access to the planner or to the log.
//!
//! The search is exhaustive within its model. Each duration has one value, entries commit at once, and a broken connection is noticed
//! at once; the other simulations vary those. `fingerprint` says which states count as equal.

mod actions;
mod breach;
mod copy;
mod findings;
mod fingerprint;
mod leader;
mod machine;
mod process;
mod promises;
mod release;
mod replay;
mod search;
mod seeded;
mod shape;
mod status;
mod step;
mod world;

pub use findings::Findings;
pub use replay::replay;
pub use shape::Shape;
pub use step::History;
