//! The services that a rollout has to wait for, so that restarts follow `needs`.

/// The needs and the dependants that a service waits for, by local name.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct RestartOrder {
    /// Needs, direct or not, that have yet to run with a new address or secret. Until they do, no
    /// slot changes its version, and no stale replica is replaced.
    pub needs: Vec<String>,
    /// Dependants, each with the fence of a replica whose address not all of their replicas have.
    /// That replica can't take over its slot yet.
    pub dependants: Vec<(String, u64)>,
}

impl RestartOrder {
    /// Return the name of some service that is waited for.
    pub fn first_name(&self) -> Option<&String> {
        self.needs.first().or(self.dependants.first().map(|(name, _)| name))
    }

    /// Remove the waits that are also in `other`, and return them.
    #[must_use]
    pub fn split_off(&mut self, other: &Self) -> Self {
        Self {
            needs: self.needs.extract_if(.., |need| other.needs.contains(need)).collect(),
            dependants: self
                .dependants
                .extract_if(.., |wait| other.dependants.contains(wait))
                .collect(),
        }
    }

    /// Return a dependant that would be cut off if the replica with this fence left its slot to the
    /// other one.
    pub fn dependant_of(&self, fence: u64) -> Option<&String> {
        self.dependants.iter().find(|(_, other)| *other != fence).map(|(name, _)| name)
    }
}
