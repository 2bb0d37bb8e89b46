//! Invariants of jobs, one per file.

mod broken_node;
mod ends;
mod instants;
mod recorded_success;
mod rising_fences;
mod starvation;
mod whole_gang;

use super::invariant::Invariant;

/// Return every invariant of jobs.
pub(super) fn all() -> Vec<Box<dyn Invariant>> {
    vec![
        Box::new(recorded_success::RecordedSuccess::default()),
        Box::new(whole_gang::WholeGang::default()),
        Box::new(rising_fences::RisingFences::default()),
        Box::new(broken_node::BrokenNode::default()),
        Box::new(instants::Instants::default()),
        Box::new(starvation::Starvation::default()),
        Box::new(ends::Ends::default()),
    ]
}
