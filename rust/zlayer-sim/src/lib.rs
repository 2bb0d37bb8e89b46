//! Seeded simulation of a cluster that drives the core and checks invariants.
//!
//! ```text
//!   seed ──> scenario, faults ───┐
//!                                ▼
//!   workers <──> network <──> server: Liveness, BeatPath <──> journal: State
//!                                │
//!                              facts ──> trace: a rolling hash, and the last of them
//!                                └─────> invariants ──> seed, time, promise, last facts, command
//! ```
//!
//! One thread, one event queue, whole milliseconds, no clock: equal [`Settings`] make equal traces. The engine and the
//! control state are the core's own. The server around them, the worker's session and the kernels are small models of
//! `zlayer-node`; every process of the server has another monotonic clock. Not modelled: TLS and HTTP/2 beyond the cost
//! of a handshake, rate limits, clocks that run at different speeds, the disk, which `zlayer-wal` tests by itself, and
//! more than one server.
//!
//! [`ServiceWorld`] is a world of another kind: services on a few workers, with jobs or without. See `services/mod.rs`. [`StaticWorld`] has the
//! nodes of mode `static`, which have no vote. [`FleetWorld`] has up to 100,000 workers with services on several servers.
//! [`StallWorld`] has the election timeouts of three servers on a host that stalls. [`Findings::search`] has no seed: it tries every
//! short history of a service and its rivals, and [`Findings::sample`] draws longer ones. See `exhaustive/mod.rs`.
//!
//! # Invariants and their bounds
//!
//! The invariants see facts, never the engine. Each has a file in `invariants/`:
//!
//! * **Not early.** A lease lasts TTL + grace from the receipt of any beat that was answered, in time in which the
//!   server was awake; 250 ms more, for the second check; and 300 ms after any sleep.
//! * **Not late.** A silent node is recorded Unreachable 1 s after the end of its lease. To that is added: for a sleep
//!   of the server of `d` (a gap between ticks above 600 ms) `d` + 1 s, and after a sleep longer than the grace the
//!   lease lasts until 30 s after it at least; a shorter stop or a late tick by its length; the time in which commits
//!   are slow or rejected, and 0.4 s; and, for an open connection, the minute for which the brake holds. After
//!   a failover the lease is the failover window and its spread.
//! * **Not falsely.** When a lease ends, a running process of its node has had a reason to be silent since its last
//!   answer: it was cut off, stopped, refused because of another process, or new, the server was killed, or two of its
//!   messages were lost, late by more than 100 ms, reset, or rejected by a server with too many handshakes. One such
//!   message is never enough, nor are stops and suspensions of the server (of up to a minute); and no reason is enough
//!   75 s later, or 135 s if it was a refusal.
//! * **Suspect at once.** When the server sees the end of the newest session's connection, it proposes Suspect in the
//!   same call, or with the next tick after the answer to a proposal in flight; and for no other reason.
//! * **Recorded.** Within 1 s (and the additions above) the control state records what is true.
//! * **Paced.** In any second no more beats are planned than the cap, and no more beats arrive within 20 ms of their
//!   slot than the cap and 5 %; in a steady world these are all beats. Beats that faults delayed come on top:
//!   after a sleep all those that waited in the sockets, at once. First reports are not beats: when all connections
//!   are reset and the server is up, they come at 1.5 times `reconnects_per_second` at most (a worker does not wait
//!   beyond its next beat, so the first seconds are denser); after the server was down, the workers' own back-off
//!   spreads them, and their rate is only reported.
//! * **Held.** Of leases whose connection is open, no more than `max(10, 30 % of those that would come due)` end in 5 s
//!   before the brake holds; it holds for a minute at most, and for ten or fewer never.
//! * And: a new server waits for the nodes that it loads; one session is current; replaying the log gives the same
//!   state; the core's own checks hold; once the faults end, the record becomes right.
//!
//! A world with more workers than the cap allows within the longest TTL would exceed the cap; no world here has.
//!
//! # Usage
//!
//! ```console
//! $ cargo run --release -p zlayer-sim -- --seed 1 --workers 10000 --hours 24
//! $ cargo run --release -p zlayer-sim -- --seeds 1..500 --scenario churn
//! $ cargo run --release -p zlayer-sim -- --fleet --workers 100000 --servers 7
//! $ cargo run --release -p zlayer-sim --features planted-bugs -- --bug NoShift --scenario pauses
//! ```
//!
//! A failure prints the command that reproduces it; `--facts 2000` shows more of what led to it. [`PlantedBug`] lists
//! the bugs that can be planted; `tests/worlds/planted.rs` shows that each is detected. Those of the core are compiled in with
//! the feature `planted-bugs`, which only this crate's tests turn on.

mod connection;
mod event_queue;
mod exhaustive;
mod fact;
mod fleet;
mod invariants;
mod journal;
mod planted_bug;
mod report;
mod rng;
mod scenario;
mod server_time;
mod services;
mod settings;
mod stalls;
mod time;
mod trace;
mod worker;
mod world;

pub use exhaustive::{Findings, History, Shape, replay};
pub use fleet::{FleetFailure, FleetSettings, FleetSummary, FleetWorld};
pub use planted_bug::PlantedBug;
pub use report::{Failure, Summary, Violation};
pub use scenario::{Fault, SCENARIOS, Scenario};
pub use services::{
    JobBug, JobSummary, ServiceBug, ServiceFailure, ServiceSummary, ServiceWorld, SharedSummary,
    SharedWorld, StaticBug, StaticSummary, StaticWorld, TightSummary, TightWorld, UnevenSummary,
    UnevenWorld, VerdictBug, VolumeBug, VolumeSummary, VolumeWorld,
};
pub use settings::Settings;
pub use stalls::{StallBug, StallWorld};
pub use time::Ms;
pub use world::World;
