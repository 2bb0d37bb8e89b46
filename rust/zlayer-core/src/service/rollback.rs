//! The target of a rollback that names no version.
//!
//! Such a rollback undoes the last change of settings, and only returns to a version that has been
//! rolled out in full. A restart makes a version with the same settings, so such versions count
//! as one. A second rollback changes nothing.

use std::sync::Arc;

use crate::rollout::Phase;

use super::error::{ServiceError, invalid};
use super::record::ServiceRecord;
use super::verb::ServiceVerb;

/// What a rollback that names no version does.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Rollback {
    /// Drop the version that waits for its dependencies, and keep running the version with this
    /// number.
    Keeps(u64),
    /// Reverse the last rollout, which began at this version.
    Reverses(u64),
    /// Return to this version, the latest one with different settings.
    Returns(u64),
    /// Nothing: the last change was a rollback.
    MadeAlready,
    /// Nothing: all earlier versions that are known to have run have the same settings.
    OnlyRestarts,
    /// Nothing: no earlier version is known to have run.
    NoEarlier,
}

impl Rollback {
    /// Return the version that runs afterwards; none if nothing changes.
    pub fn version(self) -> Option<u64> {
        match self {
            Self::Keeps(version) | Self::Reverses(version) | Self::Returns(version) => {
                Some(version)
            }
            Self::MadeAlready | Self::OnlyRestarts | Self::NoEarlier => None,
        }
    }
}

impl ServiceRecord {
    /// Decide what a rollback that names no version does.
    pub fn rollback(&self) -> Rollback {
        let rollout = &self.rollout;
        let target = self.rollout.target();
        if self.declared() != target {
            return Rollback::Keeps(target);
        }
        let history = self.history_until(target);
        // A rollback of a version that was still waiting for its dependencies leaves no trace in
        // the rollout. It shows only in that the newest version is missing from the history.
        let is_at_rest = rollout.phase == Phase::Done || rollout.from.is_none();
        if rollout.goes_back || is_at_rest && !history.contains(&self.newest()) {
            return Rollback::MadeAlready;
        }
        let Some(from) = rollout.from else {
            return self.earlier_version().map_or(Rollback::NoEarlier, Rollback::Returns);
        };
        let is_halted = rollout.is_held() || rollout.paused && rollout.phase != Phase::Done;
        if !is_halted && !history.contains(&from) {
            Rollback::MadeAlready
        } else if rollout.phase != Phase::Done || !self.have_same_spec(from, target) {
            // Reverse even a restart that is unfinished: until it is done, the previous version
            // still has the earlier values of the secrets.
            Rollback::Reverses(from)
        } else {
            self.earlier_version().map_or(Rollback::OnlyRestarts, Rollback::Returns)
        }
    }

    /// Return the log verb that performs [`ServiceRecord::rollback`]. Servers of every release
    /// apply it in the same way.
    ///
    /// # Errors
    /// [`ServiceError::Invalid`] for a second rollback, unless the rollout is already a rollback:
    /// no verb would leave the service unchanged.
    pub fn rollback_verb(&self) -> Result<ServiceVerb, ServiceError> {
        let to = match self.rollback() {
            Rollback::MadeAlready if !self.rollout.goes_back => {
                return invalid("to", self.repeated_rollback());
            }
            Rollback::Returns(version) => Some(version),
            Rollback::OnlyRestarts => Some(self.rollout.target()),
            _ => None,
        };
        Ok(ServiceVerb::RollBack { to })
    }

    /// Explain [`Rollback::MadeAlready`].
    pub fn repeated_rollback(&self) -> String {
        let further = self.earlier_version().map_or_else(
            || "name another version with `--to`".to_owned(),
            |earlier| format!("`--to {earlier}` returns to the version before it"),
        );
        let version = self.rollout.target();
        format!(
            "a rollback to version {version} was made already, and this goes no further; {further}"
        )
    }

    /// Return the last version that was rolled out in full before the target, and has other
    /// settings.
    pub fn earlier_version(&self) -> Option<u64> {
        let target = self.rollout.target();
        self.history_until(target)
            .into_iter()
            .rfind(|version| !self.have_same_spec(*version, target))
    }

    /// Return the kept versions that were rolled out in full and not undone, oldest first.
    pub fn proven_versions(&self) -> Vec<u64> {
        self.proven().map_or_default(|version| self.history_until(version))
    }

    /// Mark the versions that are about to leave the history, so that they stay known to have
    /// worked.
    pub(crate) fn remember_undone_versions(&mut self) {
        let proven = self.proven_versions();
        for undone in self.history.iter().filter(|version| !proven.contains(version)) {
            if let Some(version) = self.versions.get_mut(undone) {
                Arc::make_mut(version).has_worked = true;
            }
        }
    }

    /// Return the history as it will be once `version` has been rolled out. Returning to a version
    /// drops the versions after it.
    fn history_until(&self, version: u64) -> Vec<u64> {
        let mut history = self.history.clone();
        history.retain(|past| self.versions.contains_key(past));
        if history.is_empty() {
            history.extend(self.rollout.from);
        }
        if let Some(position) = history.iter().position(|past| *past == version) {
            history.truncate(position);
        } else {
            // Version numbers alone do not give the order: a restart that happened while `version`
            // waited for its dependencies has a higher number, but repeats earlier settings.
            let is_earlier = |past| {
                self.versions
                    .range(..version)
                    .any(|(earlier, _)| self.have_same_spec(*earlier, past))
            };
            history.retain(|past| *past < version || is_earlier(*past));
        }
        history.push(version);
        history
    }

    fn have_same_spec(&self, version: u64, other: u64) -> bool {
        self.spec(version).ok() == self.spec(other).ok()
    }
}
