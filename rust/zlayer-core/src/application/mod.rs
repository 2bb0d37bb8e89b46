//! Applications: services and jobs that are released, rolled back and removed together.
//!
//! ```text
//!  request ──> leader checks each part ──> one entry declares all ──> rollouts, needs ──> leader judges ──> one entry ends it
//! ```
//!
//! A release is a single entry, so neither a failed caller nor an election can leave it half
//! applied. Its services then roll out as they always do. The leader reads their records
//! ([`Part::progress`]) and ends the release with a second entry, which prunes after a success,
//! and rolls back all services after a failure. The leader keeps nothing about a release in
//! memory.

mod change;
mod progress;
mod record;

pub use change::{ApplicationChange, NewPart};
pub use progress::Progress;
pub use record::{
    APPLICATIONS_BYTES_MAX, APPLICATIONS_LEVEL, APPLICATIONS_MAX, ApplicationRecord, Before,
    Failure, MEMBERS_MAX, PARTS_MAX, Part, RELEASE_BYTES_MAX, RELEASES_KEPT, Release, ReleaseState,
};
