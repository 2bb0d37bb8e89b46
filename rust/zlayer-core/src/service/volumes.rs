//! Volumes are directories that outlive replicas. This module has their declarations, and records
//! which node holds each slot's volumes.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use serde::{Deserialize, Serialize};

use super::error::{ServiceError, invalid};
use super::shared_volumes::{may_hold, shared_key};
use super::volume_identity::{DiskVolume, Hold, VolumeIdentity};
use crate::names::labels::is_name;
use crate::record::NodeId;
use crate::time::UnixMs;

/// Maximum number of volumes of one declaration.
const DECLARED_MAX: usize = 16;

/// Maximum length of a path in bytes. This keeps a log entry small.
pub(super) const PATH_MAX: usize = 512;

/// A folder that a replica is given.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
#[serde(deny_unknown_fields)]
pub struct Volume {
    /// An existing path on the node; none for a named volume, which the worker makes for the slot.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub host: Option<String>,
    /// Whether the volume is a single directory of the project, shared by all services and jobs
    /// that name it.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub shared: bool,
    /// Whether a container mounts the volume read-only.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub read_only: bool,
    /// Path at which a container mounts the volume.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub at: Option<String>,
    /// Whether a new volume is filled with the files that the image has at that path.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub seed: bool,
}

/// Paths in a replica's folder that live in a volume.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema), schemars(rename = "KeptPaths"))]
#[serde(deny_unknown_fields)]
pub struct Keep {
    /// Name of the service that the files belong to, within the project. A migration names the
    /// service that it migrates.
    pub service: String,
    /// The entry of `volumes` that has the files.
    pub volume: String,
    /// Paths relative to the artifact. That of a folder ends with `/`.
    pub paths: Vec<String>,
}

/// The named volumes of one slot. They are all on one node.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct SlotVolumes {
    /// The node, which may have been removed since.
    pub node: NodeId,
    /// When each volume was first given to a replica, by name.
    pub names: BTreeMap<String, UnixMs>,
    /// The identities of the volumes that have one, by name. Requires feature level 6, as do the
    /// fields below.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub identities: BTreeMap<String, VolumeIdentity>,
    /// The hold that keeps the slot without a replica, if any.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub hold: Option<Hold>,
    /// Number of aborted moves that may have left the old copy of the data marked as superseded.
    /// Each mark stores the count at that time, so raising the count cancels the mark. Restoring a
    /// backup from before a move never raises the count, and so can't make a stale copy valid
    /// again.
    #[serde(default, skip_serializing_if = "is_zero")]
    pub failed_moves: u32,
    /// The member whose account last owned each volume, by volume name. This outlives the spec and
    /// the service.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub owners: BTreeMap<String, VolumeOwner>,
    /// The services and jobs that used each volume last, by volume name, in a form that outlives
    /// them. Requires feature level 10.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub origins: BTreeMap<String, BTreeSet<String>>,
}

/// The member of a project whose own account a volume belongs to.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct VolumeOwner {
    /// Name of the member's token.
    pub token: String,
    /// The token's account.
    pub user: String,
}

#[expect(clippy::trivially_copy_pass_by_ref, reason = "serde passes a reference")]
fn is_zero(number: &u32) -> bool {
    *number == 0
}

impl SlotVolumes {
    /// Create the record of a slot that has no volumes yet.
    pub fn on(node: NodeId) -> Self {
        Self {
            node,
            names: [].into(),
            identities: [].into(),
            hold: None,
            failed_moves: 0,
            owners: [].into(),
            origins: [].into(),
        }
    }

    /// Return the id of a volume's own copy; 0 if it has none yet.
    pub fn id_of(&self, name: &str) -> u64 {
        self.identities.get(name).map_or(0, |identity| identity.id)
    }

    /// Set the member whose account owns a volume; `None` for the project's account.
    pub(crate) fn set_owner(&mut self, name: &str, owner: Option<VolumeOwner>) {
        match owner {
            Some(owner) => self.owners.insert(name.to_owned(), owner),
            None => self.owners.remove(name),
        };
    }

    /// Set the last users of a volume; `None` if they can't be identified.
    pub(crate) fn set_origins(&mut self, name: &str, origins: Option<BTreeSet<String>>) {
        match origins {
            Some(origins) => self.origins.insert(name.to_owned(), origins),
            None => self.origins.remove(name),
        };
    }

    /// End the hold, and keep using the existing data.
    pub(crate) fn end_hold(&mut self) {
        if self.hold.take().is_some_and(|hold| hold.is_handed_over) {
            self.failed_moves = self.failed_moves.saturating_add(1);
        }
    }
}

impl DiskVolume {
    /// Whether the copy is left over from a move or an import: it is superseded, or was never put
    /// to use.
    pub fn is_leftover(&self) -> bool {
        self.is_staged || self.superseded_at.is_some()
    }

    /// Whether the copy's names are valid, and therefore safe to display.
    pub fn is_valid(&self) -> bool {
        may_hold(&self.service, self.slot, &self.name) && is_volume_name(&self.name) && self.id != 0
    }
}

/// The named volumes of a service, by slot.
pub type ServiceVolumes = BTreeMap<u32, SlotVolumes>;

/// All named volumes, by the name of their service, which may have been removed. A clone shares
/// them.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Volumes(Arc<BTreeMap<String, Arc<ServiceVolumes>>>);

impl Volumes {
    /// Whether there are no volumes.
    pub fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    /// Whether `other` is a clone of this value, and neither has changed since.
    pub fn is_shared_with(&self, other: &Self) -> bool {
        Arc::ptr_eq(&self.0, &other.0)
    }

    /// Return the volumes of one slot.
    pub fn of_slot(&self, service: &str, slot: u32) -> Option<&SlotVolumes> {
        self.0.get(service)?.get(&slot)
    }

    /// Return the records of the shared volumes with these names in a service's project.
    pub fn shared<'a>(
        &'a self,
        service: &'a str,
        names: impl Iterator<Item = &'a str>,
    ) -> impl Iterator<Item = (&'a str, &'a SlotVolumes)> {
        names.filter_map(move |name| Some((name, self.of_slot(&shared_key(service, name), 0)?)))
    }

    /// Return a copy of the volumes of one service.
    pub fn of_service(&self, service: &str) -> ServiceVolumes {
        self.0.get(service).map_or_default(|volumes| ServiceVolumes::clone(volumes))
    }

    /// Return the slots of one service that have volumes.
    pub fn slots_of(&self, service: &str) -> impl Iterator<Item = (u32, &SlotVolumes)> + use<'_> {
        self.0
            .get(service)
            .into_iter()
            .flat_map(|slots| slots.iter().map(|(slot, volumes)| (*slot, volumes)))
    }

    /// Whether `copy`, which was found on `node`, is the data that a recorded volume currently
    /// uses.
    pub fn names(&self, node: NodeId, copy: &DiskVolume) -> bool {
        let Some(volumes) = self.of_slot(&copy.service, copy.slot) else { return false };
        let id = volumes.id_of(&copy.name);
        let is_moving = volumes.hold.is_some_and(|hold| hold.is_handed_over);
        volumes.node == node
            && volumes.names.contains_key(&copy.name)
            && (id == copy.id || id == 0 && !copy.is_staged)
            && copy.superseded_at.is_none_or(|mark| mark < volumes.failed_moves || is_moving)
    }

    /// Adjust the records after a restore from backup. Any volume may have been created since, and
    /// any move may have been completed.
    pub(crate) fn restore(&mut self) {
        for volumes in Arc::make_mut(&mut self.0)
            .values_mut()
            .flat_map(|slots| Arc::make_mut(slots).values_mut())
        {
            volumes.hold = None;
            volumes.identities.values_mut().for_each(|identity| identity.made = true);
        }
    }

    /// Return the slots that have volumes, in order of service and slot.
    pub fn slots(&self) -> impl Iterator<Item = (&str, u32, &SlotVolumes)> {
        let services = self.0.iter();
        services.flat_map(|(name, slots)| {
            slots.iter().map(move |(slot, volumes)| (&**name, *slot, volumes))
        })
    }

    /// Replace the volumes of one service.
    pub(crate) fn set(&mut self, service: &str, volumes: ServiceVolumes) {
        if !volumes.is_empty() {
            Arc::make_mut(&mut self.0).insert(service.to_owned(), Arc::new(volumes));
        } else if self.0.contains_key(service) {
            Arc::make_mut(&mut self.0).remove(service);
        }
    }
}

/// Whether the text may name a volume. It has no dot, so that `SERVICE.SLOT.NAME` can be split.
pub(crate) fn is_volume_name(text: &str) -> bool {
    is_name(text) && !text.contains('.')
}

pub(super) fn check(volumes: &BTreeMap<String, Volume>, is_job: bool) -> Result<(), ServiceError> {
    if volumes.len() > DECLARED_MAX {
        return invalid("volumes", format!("at most {DECLARED_MAX}"));
    }
    let mut variables = BTreeSet::new();
    let mut targets = BTreeSet::new();
    for (name, Volume { host, shared, at, .. }) in volumes {
        if !is_volume_name(name) {
            return invalid("volumes", "names of 1 to 63 letters, digits, '-' and '_'");
        }
        let field = format!("volumes.{name}");
        if !variables.insert(name.to_ascii_uppercase().replace('-', "_")) {
            return invalid(&field, "another volume has the same variable: rename one");
        }
        if *shared && host.is_some() {
            return invalid(&field, "a path of the host can't be `shared`: remove one of the two");
        }
        if is_job && host.is_none() && !shared {
            return invalid(&field, "a job can't have a named volume: use host, or outputs");
        }
        if !host.iter().chain(at).all(|path| is_plain_path(path)) {
            let reason =
                format!("absolute paths of at most {PATH_MAX} bytes, without '.' and '..'");
            return invalid(&field, reason);
        }
        if at.as_ref().is_some_and(|at| at == "/" || !targets.insert(at)) {
            return invalid(&format!("{field}.at"), "a path below / that no other volume has");
        }
    }
    Ok(())
}

pub(super) fn is_plain_path(path: &str) -> bool {
    path.starts_with('/')
        && path.len() <= PATH_MAX
        && !path.contains(char::is_control)
        && !path.split('/').any(|part| matches!(part, "." | ".."))
}
