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
//! A *world* is one simulation run. It has one thread, one event queue, whole milliseconds and no
//! real clock, so equal [`Settings`] produce equal traces. The liveness engine and the control
//! state are the core's own. The server around them, the worker's session and the kernels are small
//! models of `zlayer-server`; every server process has a different monotonic clock. [`World`] does
//! not model TLS and HTTP/2 beyond the cost of a handshake, rate limits, clock drift, the disk
//! (which `zlayer-wal` tests), or more than one server.
//!
//! The crate has further simulations:
//!
//! * [`ServiceWorld`] runs services, and optionally jobs, on a few workers. See `services/mod.rs`.
//! * [`StaticWorld`] runs the nodes of mode `static`, which have no consensus.
//! * [`FleetWorld`] runs up to 100,000 workers with services on several servers.
//! * [`StallWorld`] runs the election timeouts of three servers on a host that stalls.
//! * [`Findings::search`] tries every short history of a service, without a seed, and
//!   [`Findings::sample`] draws longer histories at random. See `exhaustive/mod.rs`.
//!
//! # Invariants and their bounds
//!
//! The invariants see only *facts* (observable events), never the engine. Each has a file in
//! `invariants/`:
//!
//! * **No early expiry.** A lease lasts TTL + grace from any acknowledged heartbeat, counting only
//!   the time in which the server was awake. The second check adds 250 ms, and no lease expires for
//!   300 ms after a sleep.
//! * **No late expiry.** A silent node is recorded Unreachable 1 s after its lease ends. A server
//!   sleep of length `d` (a gap between ticks above 600 ms) adds `d` + 1 s, and after a sleep
//!   longer than the grace, every lease lasts at least another 30 s. A shorter stop or a late tick
//!   adds its length. Slow or rejected commits add their duration and 0.4 s. For an open
//!   connection, the expiry hold adds a minute. After a failover, the lease is the failover
//!   window and its spread.
//! * **No false expiry.** When a lease expires, a running process of its node has had a reason to
//!   be silent since its last ack. The process was cut off, stopped, refused because of a
//!   duplicate, or newly started; the server was killed; or two messages were lost, delayed by more
//!   than 100 ms, reset, or rejected by a server with too many handshakes. One such message is
//!   never enough, nor is a stop or suspension of the server of up to a minute. A reason lapses
//!   after 75 s, or 135 s for a refusal.
//! * **Prompt suspicion.** When the newest session's connection closes, the server proposes Suspect
//!   in the same call, or at the first tick after a proposal in flight completes. An open session
//!   is never Suspect.
//! * **Prompt recording.** The control state records a node's actual liveness within 1 s, plus the
//!   delays above.
//! * **Pacing.** In any second, the planned heartbeats do not exceed the cap, and those that arrive
//!   within 20 ms of their slot do not exceed the cap plus 5 %. In a steady world, all heartbeats
//!   arrive that punctually. Heartbeats delayed by faults are extra: after a sleep, all those in
//!   the sockets arrive together. Hellos are counted separately. When all connections are reset
//!   while the server is up, they arrive at up to 1.5 times `reconnects_per_second`, because a
//!   worker never waits beyond its next heartbeat. After the server was down, the workers' own
//!   backoff spreads them, and their rate is only reported.
//! * **Hold on mass expiry.** Among leases whose connection is open, at most
//!   `max(10, 30 % of those that would come due)` expire within 5 s before the expiry hold engages.
//!   It holds for at most a minute, and never for ten leases or fewer.
//! * **Others.** A new server waits for the nodes that it loads; each node has one current session;
//!   replaying the log gives the same state; the core's own checks pass; and once the faults end,
//!   the recorded liveness is correct.
//!
//! The cap cannot be met with more workers than it allows within the longest TTL, so no world has
//! that many.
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
//! A failure prints the command that reproduces it; `--facts 2000` shows more of the preceding
//! events. [`PlantedBug`] lists the bugs that can be planted, and `tests/worlds/planted.rs` shows
//! that each is detected. Bugs in the core are compiled in with the feature `planted-bugs`, which
//! only this crate's tests enable.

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
    BatchJob, JobBug, JobSummary, ServiceBug, ServiceFailure, ServiceSummary, ServiceWorld,
    SharedSummary, SharedWorld, StaticBug, StaticSummary, StaticWorld, TightSummary, TightWorld,
    UnevenSummary, UnevenWorld, VerdictBug, VolumeBug, VolumeSummary, VolumeWorld,
};
pub use settings::Settings;
pub use stalls::{StallBug, StallWorld};
pub use time::Ms;
pub use world::World;
