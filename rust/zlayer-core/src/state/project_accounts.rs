//! The uids that the programs of projects run as.

use std::sync::Arc;

use super::control_state::State;
use super::digest::Digest;
use crate::project::{DEFAULT, PROJECT_UIDS_LEVEL};

/// The uid of the project `default`. The uids from here to 2,120,000,000 are above the default
/// ranges of `useradd`, subordinate ids, systemd's containers and SSSD, and fit into an `i32`.
const DEFAULT_UID: u32 = 2_020_000_000;

/// Number of uids for other projects, which follow [`DEFAULT_UID`].
const OTHER_UIDS: u32 = 100_000_000;

/// Whether a project other than `default` may have this uid.
pub(super) fn is_project_uid(uid: u32) -> bool {
    (DEFAULT_UID + 1..=DEFAULT_UID + OTHER_UIDS).contains(&uid)
}

impl State {
    /// Whether workers run each project's programs under its uid.
    pub fn has_project_uids(&self) -> bool {
        self.feature_level >= PROJECT_UIDS_LEVEL
    }

    /// Return the uid that a project has, or would get now.
    ///
    /// A uid is derived from the project's name, not from a counter. So it is known before the
    /// feature level rises, and a new project does not inherit the files of one that was removed,
    /// was lost in a restore, or belongs to another cluster on the same file system.
    pub fn project_uid(&self, name: &str) -> u32 {
        if name == DEFAULT {
            return DEFAULT_UID;
        }
        if let Some(uid) = self.projects.get(name).and_then(|project| project.uid) {
            return uid;
        }
        let mut digest = Digest::default();
        digest.fold(name);
        loop {
            let offset = u32::try_from(digest.value() % u64::from(OTHER_UIDS)).unwrap_or_default();
            let uid = DEFAULT_UID + 1 + offset;
            if self.projects.values().all(|project| project.uid != Some(uid)) {
                return uid;
            }
            digest.fold(name);
        }
    }

    /// Give a uid to each project that has none, if the feature level allows that.
    pub(super) fn assign_project_uids(&mut self) {
        if !self.has_project_uids() {
            return;
        }
        let without_uid = self.projects.iter().filter(|(_, project)| project.uid.is_none());
        for name in without_uid.map(|(name, _)| name.clone()).collect::<Vec<_>>() {
            let uid = self.project_uid(&name);
            if let Some(project) = self.projects.get_mut(&name) {
                Arc::make_mut(project).uid = Some(uid);
                self.digest.fold(&(&name, uid));
            }
        }
    }
}
