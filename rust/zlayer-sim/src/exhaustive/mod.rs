//! Model checker: searches all short histories of a small cluster for avoidable outages.
//!
//! ```text
//!   shape ──> world ── step ──> world ── wait ──> world ── wait ──> at rest ── repairs ──> recovered?
//!                                 └─ step ──> …     └─ step ──> …      └─ step ──> …
//! ```
//!
//! A world combines the real planner and control state (`leader`) with models of the machines,
//! which track what actually runs (`machine`, `process`). A *shape* is the kind of service under
//! test, with its numbers of replicas and nodes. A second service and a job, the *rivals*, can
//! compete with that service for memory. In a private network, the service has a *client*.
//!
//! A *step* is an operator's action or a fault, and a *history* is a sequence of steps. `search`
//! tries every step after every visible change, including in the middle of an update. `seeded`
//! draws longer histories at random. Waiting does not count towards a history's length. A cluster
//! is *at rest* when further waiting leads to no new state.
//!
//! `promises` holds the invariants; a violation is a *breach*. The checks use only what a client
//! sees: the processes on the machines, the operator's own requests, and the output of `service ls`
//! (`status`). They have no access to the planner or to the log.
//!
//! The search is exhaustive within its model. Each duration has a single value, entries commit
//! instantly, and a broken connection is detected instantly; the other simulations vary these.
//! `fingerprint` defines which states count as equal.

mod actions;
mod breach;
mod copy;
mod findings;
mod fingerprint;
mod leader;
mod machine;
mod network;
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
