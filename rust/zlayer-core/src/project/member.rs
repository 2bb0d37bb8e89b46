//! Project members whose tokens have their own accounts, and the checks that protect their work
//! from other members.

use crate::names::qualified::local_name;
use crate::service::{ServiceRecord, SlotVolumes, Spec, VolumeOwner, volume_name};

/// The token that makes a request.
#[derive(Debug, Clone, Copy)]
pub struct Member<'a> {
    /// Name of the token.
    pub name: &'a str,
    /// The token's own account, if it has one.
    pub user: Option<&'a str>,
}

impl<'a> Member<'a> {
    /// Return the member whose account a stored version runs as. The member has no account if the
    /// version runs as its project's account.
    pub(super) fn owning(spec: &'a Spec) -> Self {
        Self { name: &spec.owner, user: spec.user.as_deref().filter(|_| !spec.owner.is_empty()) }
    }

    /// Check that a version runs as its project's account or as this member's. A later token with
    /// the owner's name inherits the work only if it also has the same account.
    ///
    /// # Errors
    /// A human-readable refusal that ends with the attempted action.
    pub fn check_use(self, service: &str, spec: &Spec, action: &str) -> Result<(), String> {
        let Member { name: owner, user: Some(user) } = Member::owning(spec) else { return Ok(()) };
        if (self.name, self.user) == (owner, Some(user)) {
            return Ok(());
        }
        let name = local_name(service);
        let permitted = if self.name == owner { "a token with that account" } else { owner };
        Err(format!(
            "{name} runs as the account {user} of token {owner}: only {permitted} or an admin may {action}"
        ))
    }

    /// Check that this member may run a command in the replica with this fence, or copy its files.
    /// If no known replica has the fence, the member must be allowed to use every version of the
    /// service.
    ///
    /// Returns the fences of the job's replicas in the same run, whose leftover files the member
    /// may then read. Returns `None` if the fence is unknown.
    ///
    /// # Errors
    /// A human-readable refusal.
    pub fn check_entry(
        self,
        service: &ServiceRecord,
        fence: u64,
    ) -> Result<Option<Vec<u64>>, String> {
        let mut runs = service.job.iter().flat_map(|job| job.runs.values());
        let run = runs.find(|run| run.node_of_lane(fence).is_some());
        let version =
            run.map(|run| run.version).or_else(|| Some(service.replica(fence)?.1.version));
        let candidates = service
            .versions
            .iter()
            .filter(|(number, _)| version.is_none_or(|version| version == **number));
        for (_, record) in candidates {
            self.check_use(&service.name, &record.spec, "enter it or copy its files")?;
        }
        let lanes = run.into_iter().flat_map(|run| &run.traces).map(|trace| trace.fence);
        Ok(version.map(|_| lanes.collect()))
    }

    /// Check that this member may read, replace or delete the named volumes of a service.
    ///
    /// # Errors
    /// A human-readable refusal.
    pub fn check_volumes(self, service: &ServiceRecord, action: &str) -> Result<(), String> {
        let mut specs = service.current_specs().filter(|spec| spec.has_named_volumes());
        specs.try_for_each(|spec| self.check_use(&service.name, spec, action))
    }

    /// Check that this member may use recorded volumes, regardless of their service's current
    /// declaration, and even after its removal.
    ///
    /// # Errors
    /// A human-readable refusal.
    pub fn check_recorded<'v>(
        self,
        key: &str,
        slots: impl Iterator<Item = (u32, &'v SlotVolumes)>,
        is_selected: impl Fn(&str) -> bool,
    ) -> Result<(), String> {
        for (slot, volumes) in slots {
            for (name, VolumeOwner { token, user }) in &volumes.owners {
                if is_selected(name)
                    && (self.name, self.user) != (token.as_str(), Some(user.as_str()))
                {
                    let permitted =
                        if self.name == token { "a token with that account" } else { token };
                    return Err(format!(
                        "volume {} belongs to the account {user} of token {token}: only {permitted} or an admin may use it",
                        local_name(&volume_name(key, slot, name))
                    ));
                }
            }
        }
        Ok(())
    }
}
