//! The end of secrets that belong to a job: see [`crate::secret::SealedSecret::for_job`].

use std::collections::BTreeSet;

use crate::project::sibling;
use crate::service::ServiceRecord;
use crate::state::control_state::State;

/// Time after which such a secret is removed if no job names it, milliseconds. Its client has died between its two requests.
const ABANDONED_MS: u64 = 3_600_000;

/// Return the qualified names of the secrets that any version names.
fn named_by(service: &ServiceRecord) -> impl Iterator<Item = String> {
    let uses = service.versions.values().flat_map(|version| version.spec.secret_uses());
    uses.map(|used| sibling(&service.name, used.secret))
}

impl State {
    /// Remove the secrets that belonged to a job which has just been removed.
    pub(super) fn drop_secrets_of(&mut self, removed: &ServiceRecord) {
        let is_own = |name: &String| self.secret(name).is_some_and(|one| one.value.for_job);
        let own = named_by(removed).filter(is_own).collect();
        self.drop_unless_named(own);
    }

    /// Remove the secrets whose job never came.
    pub(super) fn drop_abandoned_secrets(&mut self) {
        let of_jobs = self.secrets().filter(|one| one.value.for_job);
        let old = of_jobs.filter(|one| self.now.0.saturating_sub(one.updated_ms.0) > ABANDONED_MS);
        let old = old.map(|one| one.name.clone()).collect();
        self.drop_unless_named(old);
    }

    fn drop_unless_named(&mut self, mut names: BTreeSet<String>) {
        if names.is_empty() {
            return;
        }
        for name in self.services.values().flat_map(|service| named_by(service)) {
            names.remove(&name);
        }
        for name in names {
            self.adopt_secret(&name, None);
        }
    }
}
