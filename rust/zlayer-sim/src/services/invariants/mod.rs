//! Invariants of services, one per file.

pub(super) mod convergence;
mod floor;
mod forgotten;
mod indexes;
mod invariant;
mod jobs;
mod one_owner;
mod one_run;
mod reasons;
mod room;
pub(super) mod verdicts;
mod wanted;

pub(super) use invariant::{CheckResult, Context, Invariant};

/// Return every invariant.
pub(super) fn all() -> Vec<Box<dyn Invariant>> {
    vec![
        Box::new(one_owner::OneOwner),
        Box::new(one_run::OneRun),
        Box::new(room::Room),
        Box::new(floor::Floor::default()),
        Box::new(forgotten::Forgotten),
        Box::new(wanted::Wanted),
        Box::new(reasons::Reasons),
        Box::new(convergence::Convergence),
        Box::new(verdicts::Verdicts::default()),
        Box::new(indexes::Indexes::default()),
    ]
}

/// Return the invariants of a world with jobs.
///
/// `floor` is not among them: it infers a full node from the log, which does not show the lanes
/// that a leader is about to start.
pub(super) fn with_jobs() -> Vec<Box<dyn Invariant>> {
    let of_services = all().into_iter().filter(|invariant| invariant.name() != "floor");
    jobs::all().into_iter().chain(of_services).collect()
}
