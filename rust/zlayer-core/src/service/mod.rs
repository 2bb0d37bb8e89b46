//! Services as users declare them, with their versions, slots and replicas.
//!
//! A [`ServiceRecord`] maintains the invariants that placement and rollouts rely on: fences grow,
//! a slot has two replicas at most, every replica's version is known. It decides nothing:
//! [`zlayer_scheduler::placement`] and [`crate::rollout`] do.

mod artifact;
pub mod calendar;
mod container;
mod dependencies;
mod disk_records;
mod error;
mod fencing;
mod files;
mod hostnames;
mod image;
mod implied_volumes;
mod inputs;
mod kept_paths;
mod network;
mod note;
mod partial_runs;
mod process;
mod record;
mod release_revert;
mod replacement;
mod requirements;
mod results;
mod rollback;
mod route;
mod runs;
mod shared_volumes;
mod slots;
mod spec;
mod stale;
mod step;
mod task_verbs;
mod verb;
mod versions;
mod volume_identity;
mod volumes;

pub use crate::workload::stop_cause::{STOP_CAUSES_LEVEL, StopCause};
pub use artifact::{Artifact, ArtifactMount, is_sha256};
pub use disk_records::DiskRecords;
pub use disk_records::{DISK_RECORDS_LEVEL, DiskNote};
pub use error::ServiceError;
pub use fencing::Fencing;
pub use files::{ReplicaFile, SecretUse};
pub(crate) use hostnames::HOSTNAME_LEVEL;
pub use image::Image;
pub use implied_volumes::{ImpliedVolumes, image_volume_name};
pub use inputs::{Inputs, REPAIRS_LEVEL};
pub use kept_paths::KEPT_PATHS_LEVEL;
pub use network::{Network, PublishedPort};
pub use note::VersionNote;
pub(crate) use partial_runs::no_earlier_run;
pub use process::{Health, Limit, Logs, Probe, Restart, RestartOn, Scheme};
pub use record::{
    FORMER_KEPT, FormerReplica, Intent, REPLICAS_MAX, ReplicaRecord, ServiceRecord, SlotRecord,
    VERSIONS_KEPT, VersionRecord,
};
pub use replacement::{
    REPLACEMENTS_LEVEL, REPLACEMENTS_MAX, Replacement, ReplacementChanges, ReplacementReason,
    ReplacementStep, Seat,
};
pub use requirements::Requirements;
pub use rollback::Rollback;
pub(crate) use route::MIDDLEWARES_LEVEL;
pub use route::Route;
pub(crate) use shared_volumes::may_hold;
pub use shared_volumes::{shared_key, shared_name, volume_name};
pub use spec::{Disconnect, Kind, Run, Spec};
pub use step::{NetworkStep, NewReplica, ServiceStep};
pub use verb::ServiceVerb;
pub use volume_identity::{
    DiskVolume, HOLD_MS, Hold, SlotCopies, VOLUME_IDENTITY_LEVEL, VolumeChange, VolumeIdentity,
    VolumeNote,
};
pub(crate) use volumes::is_volume_name;
pub use volumes::{Keep, ServiceVolumes, SlotVolumes, Volume, VolumeOwner, Volumes};

#[cfg(test)]
mod tests;
