//! Rules of secrets.
//!
//! Each version that can have replicas is pinned to one value of each secret that it names. A new
//! value changes the pins of a service, which makes its replicas stale. A job gets a new version
//! instead, because its runs keep their values. An earlier value is kept for as long as a version or
//! a stale replica has it.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use crate::advice::{Advice, AdviceVerb};
use crate::command::{Outcome, Refusal};
use crate::events::record::EventKind;
use crate::job::JobRecord;
use crate::names::labels::NAME_RULE;
use crate::project::{DEFAULT, QualifiedName, is_qualified, local_name, project_of, sibling};
use crate::record::NodeId;
use crate::record::secret::{SealedSecret, SecretRecord};
use crate::rollout::Phase;
use crate::service::{
    Intent, REPAIRS_LEVEL, ServiceError, ServiceRecord, ServiceStep, ServiceVerb, VersionRecord,
};
use crate::state::control_state::{Applied, State};
use crate::state::legacy_rules::LegacyRule;
use crate::state::limits::SECRET_BYTES_MAX;
use crate::state::rules;
use crate::state::secret_totals::{SecretTotals, sealed_bytes};
use crate::state::shared_store::SharedStore;

/// Maximum number of secrets.
pub(in crate::state) const SECRETS_MAX: usize = 10_000;

/// Maximum size in bytes of all stored values. Every snapshot holds them.
const SECRETS_BYTES_MAX: usize = 32 << 20;

/// Maximum number of job secrets: one for each possible job.
pub(in crate::state) const JOB_SECRETS_MAX: usize = 100_000;

/// Maximum total size of job secrets in bytes: 20,000 scripts of a workflow engine, each 5,000
/// bytes when compressed.
const JOB_SECRETS_BYTES_MAX: usize = 96 << 20;

/// Maximum size in bytes of an encrypted value: the largest value, with its nonce and tag.
const SEALED_BYTES_MAX: usize = SECRET_BYTES_MAX + 12 + 16;

/// Maximum number of earlier values of one secret. In mode `static` the whole record is copied in
/// one entry.
const EARLIER_MAX: usize = 8;

/// Maximum number of secrets that one command sets, and maximum size in bytes of their values. An
/// entry of the log stays below a megabyte.
const AT_ONCE_MAX: usize = 64;
const AT_ONCE_BYTES_MAX: usize = 256 << 10;

/// Values by the qualified names of their secrets.
type Values = BTreeMap<String, SealedSecret>;

/// Maximum number of services that a refusal lists.
const NAMED_MAX: usize = 5;

/// Check the record of a secret.
pub(in crate::state) fn check_secret(secret: &SecretRecord) -> Result<(), Refusal> {
    if !is_qualified(&secret.name) {
        return Err(rules::invalid("name", NAME_RULE));
    }
    if !secret.updated_by.is_empty() {
        rules::check_actor(&secret.updated_by)?;
    }
    if secret.earlier.len() > EARLIER_MAX {
        let what =
            format!("earlier values of {} that services still use", local_name(&secret.name));
        return Err(Refusal::LimitReached { what, limit: EARLIER_MAX as u64 });
    }
    let is_id = |id: &str| id.len() == 32 && id.bytes().all(|byte| byte.is_ascii_hexdigit());
    for value in secret.values() {
        if !is_id(&value.id) || !is_id(&value.key_id) {
            return Err(rules::invalid("value", "its ids have 32 hexadecimal digits"));
        }
        if value.sealed.0.len() > SEALED_BYTES_MAX {
            return Err(rules::invalid("value", format!("at most {SECRET_BYTES_MAX} bytes")));
        }
    }
    Ok(())
}

pub(in crate::state) fn by_name(secrets: Vec<SecretRecord>) -> BTreeMap<String, Arc<SecretRecord>> {
    secrets.into_iter().map(|secret| (secret.name.clone(), Arc::new(secret))).collect()
}

fn target(service: &ServiceRecord) -> Option<&VersionRecord> {
    service.versions.get(&service.rollout.target()).map(Arc::as_ref)
}

/// Pin the versions that have one of these secrets to its new value.
fn repin(service: &mut ServiceRecord, values: &Values) {
    for version in service.versions.values_mut() {
        for (name, value) in values {
            if version.secrets.contains_key(name) {
                Arc::make_mut(version).secrets.insert(name.clone(), value.id.clone());
            }
        }
    }
}

impl State {
    /// Return the secrets, by name.
    pub fn secrets(&self) -> impl Iterator<Item = &SecretRecord> {
        self.secrets.values().map(AsRef::as_ref)
    }

    /// Return a secret.
    pub fn secret(&self, name: &str) -> Option<&SecretRecord> {
        self.secrets.get(name).map(AsRef::as_ref)
    }

    /// Return the names of the services that use each secret.
    pub fn secret_users(&self) -> BTreeMap<&str, BTreeSet<&str>> {
        let mut users: BTreeMap<&str, BTreeSet<&str>> = BTreeMap::new();
        for service in self.services.values() {
            for name in service.versions.values().flat_map(|version| version.secrets.keys()) {
                users.entry(name).or_default().insert(&service.name);
            }
        }
        users
    }

    /// Return the service and the version of a replica, if it is assigned to this node.
    pub fn assigned_version(
        &self,
        node: NodeId,
        fence: u64,
    ) -> Option<(&ServiceRecord, &VersionRecord)> {
        let item = self.assignments(node)?.items().find(|item| item.fence == fence)?;
        let service = self.services.get(&item.service)?.as_ref();
        Some((service, service.versions.get(&item.version)?))
    }

    /// Return the version that will replace a node's replica, if the node may need this secret to
    /// prepare that version's packages, image or certificates.
    pub fn successor_with_secret(
        &self,
        node: NodeId,
        fence: u64,
        secret: &str,
    ) -> Option<&VersionRecord> {
        let (service, _) = self.assigned_version(node, fence)?;
        let (_, replica) = service.replicas().find(|(_, replica)| replica.fence == fence)?;
        let version = service.versions.get(&service.successor_of(replica)?)?;
        let spec = &version.spec;
        let is_login =
            spec.image.as_ref().is_some_and(|image| image.secret.as_deref() == Some(secret));
        let is_variable = spec.env_from_secret.values().any(|name| name == secret);
        let is_entitled =
            (is_login || spec.is_checked_secret(secret) || spec.exact_requirements && is_variable)
                && spec.place.selector.matches(&self.node(node)?.all_labels())
                && spec.place.traits.unmet(&self.node(node)?.all_labels()).is_none();
        is_entitled.then_some(version)
    }

    /// Replace all secrets by the same ones under another key, during a restore.
    pub fn reseal_secrets(&mut self, secrets: Vec<SecretRecord>) {
        self.digest.fold(&secrets);
        self.secrets = by_name(secrets);
        self.count_secrets();
    }

    /// Recompute the totals from all secrets.
    pub(in crate::state) fn count_secrets(&mut self) {
        self.secret_totals = SecretTotals::from_secrets(self.secrets(), &self.secret_references);
    }

    /// After an apply, restart or rollback, check that every secret of the service's target version
    /// exists.
    ///
    /// # Errors
    /// [`Refusal::Invalid`] that names the variable or the file.
    pub fn check_secrets_of(
        &self,
        service: &ServiceRecord,
        verb: &ServiceVerb,
    ) -> Result<(), Refusal> {
        if !matches!(
            verb,
            ServiceVerb::Apply { .. } | ServiceVerb::Restart | ServiceVerb::RollBack { .. }
        ) {
            return Ok(());
        }
        let declared = service.versions.get(&service.declared());
        let is_foreign = |secret: &SecretRecord| {
            matches!(verb, ServiceVerb::Apply { .. })
                && declared.is_some_and(|item| item.by != secret.updated_by)
        };
        for used in declared.into_iter().flat_map(|version| version.spec.secret_uses()) {
            let name = used.secret;
            let reason = match self.secret(&sibling(&service.name, name)) {
                None => {
                    let put = Advice::new(AdviceVerb::SecretPut, sibling(&service.name, name));
                    // The refusal's text is hashed into the digest, so all servers must word it the
                    // same.
                    let is_short = self.follows(LegacyRule::ShortAdviceOnSecrets);
                    let put = if is_short { put.without_project() } else { put.to_string() };
                    let uses = declared.into_iter().flat_map(|version| version.spec.secret_uses());
                    let is_missing = |other: &&str| {
                        *other != name && self.secret(&sibling(&service.name, other)).is_none()
                    };
                    let others: BTreeSet<_> =
                        uses.map(|item| item.secret).filter(is_missing).collect();
                    let also = if is_short || others.is_empty() {
                        String::new()
                    } else {
                        format!(
                            "; also missing: {}",
                            others.into_iter().collect::<Vec<_>>().join(", ")
                        )
                    };
                    format!("there is no secret {name}: run {put} first{also}")
                }
                Some(secret) if used.is_variable && !secret.value.is_text => {
                    format!("secret {name} is not UTF-8 text, or has a NUL byte: pass it as a file")
                }
                Some(secret) if secret.value.for_job && is_foreign(secret) => {
                    format!("secret {name} holds the variables of another owner's job")
                }
                Some(_) => continue,
            };
            return Err(Refusal::Invalid { field: used.field(), why: reason });
        }
        Ok(())
    }

    /// Pin the versions that can have replicas to values of their secrets, and unpin the others. Return the names of the
    /// secrets that lost a pin, or a value's last stale replica.
    pub(super) fn pin_secrets(&self, service: &mut ServiceRecord) -> BTreeSet<String> {
        let mut released = BTreeSet::new();
        if service.versions.values().all(|version| version.spec.secret_uses().next().is_none()) {
            return released;
        }
        let kept = service.stale_secrets();
        let before = self.service(&service.name).map_or_default(|before| before.stale_secrets());
        released.extend(before.difference(&kept).map(|(name, _)| (*name).clone()));
        let mut live: BTreeSet<u64> =
            service.replicas().map(|(_, replica)| replica.version).collect();
        live.extend(service.job.iter().flat_map(JobRecord::unfinished).map(|(_, run)| run.version));
        if service.intent != Intent::Remove {
            live.insert(service.rollout.target());
            live.extend(service.rollout.from.filter(|_| service.rollout.phase != Phase::Done));
        }
        for (number, version) in &mut service.versions {
            let version = Arc::make_mut(version);
            if !live.contains(number) {
                released.extend(std::mem::take(&mut version.secrets).into_keys());
                continue;
            }
            let names = version.spec.secret_uses().map(|used| sibling(&service.name, used.secret));
            for secret in names.filter_map(|name| self.secret(&name)) {
                let pinned = version.secrets.get(&secret.name);
                if pinned.is_none_or(|id| secret.value_with(id).is_none()) {
                    version.secrets.insert(secret.name.clone(), secret.value.id.clone());
                }
            }
        }
        released
    }

    /// Drop the earlier values of these secrets that no version or replica has.
    pub(super) fn drop_unused_values(&mut self, names: &BTreeSet<String>) {
        for name in names {
            let Some(existing) = self.secret(name).filter(|existing| !existing.earlier.is_empty())
            else {
                continue;
            };
            let earlier = self.pinned_values(name, existing.earlier.iter());
            let secret = SecretRecord { earlier, ..existing.clone() };
            self.record_secret(secret);
        }
    }

    /// Return those of a secret's values that a version or a stale replica has.
    fn pinned_values<'a>(
        &self,
        name: &str,
        values: impl Iterator<Item = &'a SealedSecret>,
    ) -> Vec<SealedSecret> {
        if !self.secret_references.contains(name) {
            return Vec::new();
        }
        let versions = self.services.values().flat_map(|service| service.versions.values());
        let stale = self.services.values().flat_map(|service| service.stale.values());
        let pins = versions.map(|version| &version.secrets);
        let pins = pins.chain(stale.map(|inputs| &inputs.secrets));
        let pinned: BTreeSet<_> = pins.filter_map(|secrets| secrets.get(name)).collect();
        values.filter(|value| pinned.contains(&value.id)).cloned().collect()
    }

    pub(in crate::state) fn put_secret(
        &mut self,
        name: &str,
        value: &SealedSecret,
        actor: &str,
    ) -> Applied {
        let values = [(name.to_owned(), value.clone())].into();
        let changed = !self.store_secrets(&values, actor)?.is_empty();
        if changed && value.for_job {
            self.drop_abandoned_secrets();
        }
        let version = self.secret(name).map_or(0, |secret| secret.version);
        // Thousands of jobs may share one job secret, which never changes, so skip the search for
        // its users.
        let is_reused = value.for_job && !changed && !self.follows(LegacyRule::NoReserves);
        let (restarted, outdated) = if is_reused || !self.secret_references.contains(name) {
            (Vec::new(), Vec::new())
        } else {
            self.restart_users(project_of(name), &values, actor)
        };
        Ok(Outcome::SecretWritten { version, changed, restarted, outdated })
    }

    pub(in crate::state) fn put_secrets(&mut self, values: &Values, actor: &str) -> Applied {
        let bytes: usize = values.values().map(|value| value.sealed.0.len()).sum();
        let bytes_max = AT_ONCE_BYTES_MAX + values.len() * (SEALED_BYTES_MAX - SECRET_BYTES_MAX);
        if !(1..=AT_ONCE_MAX).contains(&values.len()) || bytes > bytes_max {
            let reason =
                format!("1 to {AT_ONCE_MAX} secrets, of at most {AT_ONCE_BYTES_MAX} bytes in all");
            return Err(rules::invalid("values", reason));
        }
        let project = values.keys().next().map_or(DEFAULT, |first| project_of(first));
        if values.iter().any(|(name, value)| project_of(name) != project || value.for_job) {
            return Err(rules::invalid("values", "secrets of one project that belong to no job"));
        }
        let changed = self.store_secrets(values, actor)?;
        let stored = values.keys().filter_map(|name| self.secret(name));
        let versions = stored.map(|secret| (secret.name.clone(), secret.version)).collect();
        let (restarted, outdated) = self.restart_users(project, values, actor);
        Ok(Outcome::SecretsWritten { versions, changed, restarted, outdated })
    }

    /// Store all of these values, or none; return the names of the secrets that have changed.
    fn store_secrets(&mut self, values: &Values, actor: &str) -> Result<Vec<String>, Refusal> {
        let mut changed = Vec::new();
        for (name, value) in values {
            self.existing_project(project_of(name))?;
            let existing = self.secret(name);
            let is_changed = existing.is_none_or(|existing| existing.value.id != value.id);
            if existing.is_some_and(
                |existing| if existing.value.for_job { is_changed } else { value.for_job },
            ) {
                let reason = format!(
                    "secret {} exists, and one that belongs to a job can't be changed",
                    local_name(name)
                );
                return Err(rules::invalid("name", reason));
            }
            if is_changed {
                let others = existing.into_iter().flat_map(SecretRecord::values);
                let secret = SecretRecord {
                    name: name.clone(),
                    version: existing.map_or(0, |existing| existing.version).saturating_add(1),
                    updated_ms: self.now,
                    updated_by: actor.to_owned(),
                    value: value.clone(),
                    earlier: self.pinned_values(name, others.filter(|other| other.id != value.id)),
                };
                check_secret(&secret)?;
                changed.push(secret);
            }
        }
        self.check_secret_capacity(&changed)?;
        // With several values, the refusal must name the secret.
        let field = |secret: &SecretRecord| match values.len() {
            1 => "value".to_owned(),
            _ => format!("values.{}", local_name(&secret.name)),
        };
        changed
            .iter()
            .try_for_each(|secret| self.check_valid_as_variable(secret, &field(secret)))?;
        let names = changed.iter().map(|secret| secret.name.clone()).collect();
        for secret in changed {
            self.record_secret_event(&secret);
            self.record_secret(secret);
        }
        Ok(names)
    }

    fn check_secret_capacity(&self, new: &[SecretRecord]) -> Result<(), Refusal> {
        // Job secrets are counted separately, so that they never crowd out other secrets.
        let Some(first) = new.first() else { return Ok(()) };
        let for_job = first.value.for_job;
        let project = project_of(&first.name);
        let level = self.feature_level;
        let (count_max, bytes_max) = if for_job && !self.follows(LegacyRule::NoReserves) {
            (JOB_SECRETS_MAX, JOB_SECRETS_BYTES_MAX)
        } else {
            (SECRETS_MAX, SECRETS_BYTES_MAX)
        };
        let admit = |resource, limit, used: usize, size: fn(&SecretRecord) -> usize| {
            let stored = self.secrets().filter(|secret| secret.value.for_job == for_job);
            let replaced: usize =
                new.iter().filter_map(|secret| self.secret(&secret.name)).map(size).sum();
            let added: usize = new.iter().map(size).sum();
            if self.follows(LegacyRule::NoReserves) {
                // In mode `static`, secrets copied from other nodes can push the total above the
                // limit. This rule then rejects even a value that is smaller than the one it
                // replaces.
                return SharedStore { what: resource, limit, used: used - replaced }.admit(
                    level,
                    added,
                    [],
                );
            }
            let held = stored.filter(|secret| project_of(&secret.name) == project).map(size);
            SharedStore { what: resource, limit, used }.admit(
                level,
                added.saturating_sub(replaced),
                held,
            )
        };
        let (count, bytes) = self.secret_totals.count_and_bytes(for_job);
        admit(
            if for_job { "jobs with sealed variables" } else { "secrets" },
            count_max,
            count,
            |_| 1,
        )?;
        let resource = if for_job { "bytes of sealed variables" } else { "bytes of secrets" };
        admit(resource, bytes_max, bytes, sealed_bytes)
    }

    /// Reject a binary value for a secret that a service uses in an environment variable.
    fn check_valid_as_variable(&self, secret: &SecretRecord, field: &str) -> Result<(), Refusal> {
        if secret.value.is_text || !self.secret_references.contains(&secret.name) {
            return Ok(());
        }
        let QualifiedName { project, name } = QualifiedName::parse(&secret.name);
        let project_services =
            self.services.values().filter(|record| project_of(&record.name) == project);
        for service in project_services {
            let mut uses = target(service).into_iter().flat_map(|record| record.spec.secret_uses());
            if let Some(used) = uses.find(|used| used.is_variable && used.secret == name) {
                let reason = format!(
                    "must be UTF-8 text without NUL bytes: service {} has it in the variable {}",
                    local_name(&service.name),
                    used.name
                );
                return Err(rules::invalid(field, reason));
            }
        }
        Ok(())
    }

    /// Give these values to the services and jobs that use older ones. Return their names, and
    /// those of the skipped ones. A service is skipped if its project no longer allows its account,
    /// a path or another setting.
    fn restart_users(
        &mut self,
        project: &str,
        values: &Values,
        actor: &str,
    ) -> (Vec<String>, Vec<String>) {
        let stale_secrets = |version: &VersionRecord| {
            let is_stale = |(secret, value): &(&String, &SealedSecret)| {
                version.spec.secret_uses().any(|used| used.secret == local_name(secret))
                    && version.secrets.get(*secret).is_none_or(|pinned| *pinned != value.id)
            };
            values.iter().filter(is_stale).map(|(secret, _)| secret.as_str()).collect::<Vec<_>>()
        };
        let has_repairs = self.all_nodes_support(REPAIRS_LEVEL);
        let is_repaired = |service: &ServiceRecord| has_repairs && service.job.is_none();
        let changed_secrets = |service: &ServiceRecord| {
            let pinned = service.versions.values().map(Arc::as_ref);
            let pinned =
                pinned.filter(|version| is_repaired(service) && !version.secrets.is_empty());
            pinned.chain(target(service)).flat_map(&stale_secrets).collect::<BTreeSet<_>>()
        };
        let behind = self.services.values().filter(|record| !changed_secrets(record).is_empty());
        let has_rules = project != DEFAULT && !self.follows(LegacyRule::ProjectIsNotRechecked);
        let is_admitted = |record: &Arc<ServiceRecord>| {
            !has_rules
                || record.intent == Intent::Remove
                || self.outdated(record, record.rollout.target()).is_none()
        };
        let (behind, outdated): (Vec<_>, Vec<_>) = behind
            .filter(|record| project_of(&record.name) == project)
            .cloned()
            .partition(is_admitted);
        let mut restarted = Vec::new();
        let mut released = BTreeSet::new();
        for before in behind {
            let mut service = ServiceRecord::clone(&before);
            if before.intent == Intent::Remove {
                continue;
            }
            if is_repaired(&before) {
                service.change_inputs(|service| repin(service, values));
            } else if self.restart_as_version(&mut service, has_rules, actor).is_err() {
                continue;
            }
            released.append(&mut self.pin_secrets(&mut service));
            service.revision = self.applied_index;
            self.update_assignments(Some(&before), &service, &ServiceStep::default(), &[]);
            let secret = changed_secrets(&before).into_iter().collect::<Vec<_>>().join(", ");
            let detail = format!("secret {secret} changed, version {}", service.rollout.target());
            self.record_event_naming_secret(EventKind::ServiceChanged, &service.name, &detail);
            restarted.push(service.name.clone());
            self.update_references(Some(before.as_ref()), Some(&service));
            self.services.insert(service.id, Arc::new(service));
        }
        self.drop_unused_values(&released);
        (restarted, outdated.iter().map(|record| record.name.clone()).collect())
    }

    /// Give a job, or a service below [`REPAIRS_LEVEL`], a new version for a new value of a secret.
    fn restart_as_version(
        &self,
        service: &mut ServiceRecord,
        has_rules: bool,
        actor: &str,
    ) -> Result<(), ServiceError> {
        let before = service.rollout.clone();
        // Scheduled runs keep the owner of their version, and so does a service that runs under
        // its owner's account.
        let is_personal = target(service).is_some_and(|record| !record.spec.owner.is_empty());
        let keeps_owner = has_rules && (service.job.is_some() || is_personal);
        let owner = if keeps_owner { service.target_owner() } else { actor.to_owned() };
        service.carry_out(&ServiceVerb::Restart, self.now, &owner)?;
        // Only an operator ends a pause, or starts a held version again.
        service.rollout.paused = before.paused;
        if before.holds_update() && !self.follows(LegacyRule::SecretsResumeHeldUpdates) {
            service.rollout.phase = before.phase;
        }
        Ok(())
    }

    pub(in crate::state) fn remove_secret(&mut self, name: &str) -> Applied {
        if self.secret(name).is_none() {
            return Err(Refusal::SecretNotFound { name: rules::cut(name, 64).to_owned() });
        }
        if let Some(users) = self.secret_users().get(name) {
            let named = users.iter().take(NAMED_MAX).map(|user| local_name(user));
            let named = named.collect::<Vec<_>>().join(", ");
            let services = match users.len().saturating_sub(NAMED_MAX) {
                0 => named,
                more => format!("{named} and {more} more"),
            };
            return Err(Refusal::SecretInUse { name: name.to_owned(), services });
        }
        self.adopt_secret(name, None);
        Ok(Outcome::Done)
    }

    /// Replace a secret by another node's copy, in mode `static`. `None` removes the secret.
    pub(super) fn adopt_secret(&mut self, name: &str, copy: Option<&SecretRecord>) {
        if let Some(secret) = copy {
            if self.secret(name).is_none_or(|existing| existing.value.id != secret.value.id) {
                self.record_secret_event(secret);
            }
            self.record_secret(secret.clone());
        } else if let Some(removed) = self.secrets.remove(name) {
            self.secret_totals.remove(&removed);
            self.record_event(EventKind::SecretRemoved, None, None, name);
        }
    }

    fn record_secret_event(&mut self, secret: &SecretRecord) {
        let detail = format!("{}, version {}", secret.name, secret.version);
        self.record_event(EventKind::SecretChanged, None, None, &detail);
    }

    fn record_secret(&mut self, secret: SecretRecord) {
        self.digest.fold(&secret);
        if let Some(before) = self.secrets.get(&secret.name) {
            self.secret_totals.remove(before);
        }
        self.secret_totals.add(&secret, &self.secret_references);
        self.secrets.insert(secret.name.clone(), Arc::new(secret));
    }
}
