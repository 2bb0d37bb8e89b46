//! Validation of a state that was read from an untrusted file, such as a backup.
//!
//! Each record must satisfy the rules of the commands that create such records.

use thiserror::Error;

use super::commands::api_tokens::{API_TOKENS_MAX, check_api_token};
use super::commands::applications::check_application;
use super::commands::ca::check_rotation;
use super::commands::locks::{self, LOCKS_MAX};
use super::commands::projects::{PROJECTS_MAX, check_project};
use super::commands::secrets::{JOB_SECRETS_MAX, SECRETS_MAX, check_secret};
use super::commands::servers::check_server;
use super::commands::services::{SERVICES_MAX, check_inventory};
use super::commands::tokens;
use super::control_state::State;
use super::digest::Digest;
use super::limits::{NODES_MAX, VALUES_BYTES_MAX, VALUES_MAX};
use super::record_event::check_event;
use super::shared_store::with_reserve;
use super::value_limits::ValueLimits;
use super::{key_index, rules};
use crate::application::APPLICATIONS_MAX;
use crate::command::Refusal;
use crate::names::labels::NAME_RULE;
use crate::project::is_qualified;
use crate::record::{CERTIFICATES_KEPT, CertificateRecord, NodeRecord, TokenRecord};
use crate::service::{ServiceRecord, is_volume_name, may_hold};

/// Largest accepted index, revision or node id. No cluster reaches it, and it leaves room to keep
/// counting.
const COUNTER_MAX: u64 = 1 << 62;

/// Maximum number of characters of a record's name that an error repeats.
const ECHO_MAX: usize = 64;

/// A record that no command could have created.
#[derive(Debug, Clone, PartialEq, Eq, Error)]
#[error("{record}: {why}")]
pub struct ContentsError {
    /// The record: its kind and its id or name.
    record: String,
    why: String,
}

type Checked = Result<(), ContentsError>;

/// Return a function that attaches the record's name to a refusal.
fn with_record_name(record: impl FnOnce() -> String) -> impl FnOnce(Refusal) -> ContentsError {
    move |refusal| ContentsError { record: record(), why: printable(&refusal.to_string()) }
}

/// Escape control characters: a refusal may repeat a part of the record, and errors are shown on terminals.
fn printable(text: &str) -> String {
    text.chars().fold(String::with_capacity(text.len()), |mut shown, character| {
        if character.is_control() {
            shown.extend(character.escape_default());
        } else {
            shown.push(character);
        }
        shown
    })
}

fn quoted(kind: &str, text: &str) -> String {
    format!("{kind} {:?}", rules::cut(text, ECHO_MAX))
}

impl State {
    /// Check every record by the rules of commands, and that no limit is exceeded.
    ///
    /// # Errors
    /// [`ContentsError`], which names the first record that breaks a rule.
    pub fn check_contents(&self) -> Checked {
        self.check_counts().map_err(with_record_name(|| "the state".to_owned()))?;
        for node in self.identities() {
            check_node(node).map_err(with_record_name(|| format!("node {}", node.id)))?;
        }
        for server in self.servers() {
            check_server(server).map_err(with_record_name(|| format!("server {}", server.id)))?;
        }
        for token in self.tokens() {
            check_token(token).map_err(with_record_name(|| quoted("token", &token.jti)))?;
        }
        for (name, project) in &self.projects {
            check_project(project).map_err(with_record_name(|| quoted("project", name)))?;
        }
        for token in self.api_tokens() {
            check_api_token(token)
                .map_err(with_record_name(|| quoted("API token", &token.name)))?;
        }
        for secret in self.secrets() {
            check_secret(secret).map_err(with_record_name(|| quoted("secret", &secret.name)))?;
        }
        for app in self.applications() {
            check_application(app)
                .map_err(with_record_name(|| quoted("application", &app.name)))?;
        }
        if let Some(rotation) = self.ca_rotation() {
            check_rotation(rotation)
                .map_err(with_record_name(|| "the rotation of the CA".to_owned()))?;
        }
        for service in self.services.values() {
            check_service(service).map_err(|reason| ContentsError {
                record: quoted("service", &service.name),
                why: printable(&reason),
            })?;
        }
        for (service, slot, volumes) in self.volumes.slots() {
            if !volumes
                .names
                .keys()
                .all(|name| may_hold(service, slot, name) && is_volume_name(name))
            {
                let record = quoted("a volume of", service);
                return Err(ContentsError { record, why: format!("name: {NAME_RULE}") });
            }
        }
        if let Some(copy) = self.disks.found.values().flatten().find(|copy| !copy.is_valid()) {
            let record = quoted("found data of", &copy.service);
            return Err(ContentsError { record, why: format!("name: {NAME_RULE}") });
        }
        for value in self.values.records.keys() {
            ValueLimits::FULL
                .check_value(value.key(), value.value())
                .map_err(with_record_name(|| quoted("value", value.key())))?;
        }
        for lock in self.locks() {
            locks::check_record(lock).map_err(with_record_name(|| quoted("lock", &lock.name)))?;
        }
        if let Some(ended) = self.values.bindings().find(|binding| !self.is_binding_alive(binding))
        {
            let reason = format!("a value is bound to {ended:?}, which has ended");
            return Err(ContentsError { record: "the state".to_owned(), why: printable(&reason) });
        }
        for event in self.events.kept() {
            check_event(event).map_err(with_record_name(|| format!("event {}", event.revision)))?;
        }
        Ok(())
    }

    /// Compute a hash from all records. The hash is not cryptographic: it identifies a state, but
    /// does not authenticate it.
    pub fn contents_hash(&self) -> u64 {
        let mut digest = Digest::default();
        digest.fold(self);
        digest.value()
    }

    fn check_counts(&self) -> Result<(), Refusal> {
        rules::check_cluster_id(&self.cluster_id)?;
        let limits = [
            ("nodes", self.nodes.len() + self.clients.len(), NODES_MAX),
            ("tokens", self.tokens.len(), tokens::TOKENS_MAX),
            ("projects", self.projects.len(), PROJECTS_MAX),
            ("API tokens", self.api_tokens.len(), API_TOKENS_MAX),
            ("applications", self.applications.len(), with_reserve(APPLICATIONS_MAX)),
            ("secrets", self.secrets.len(), with_reserve(SECRETS_MAX + JOB_SECRETS_MAX)),
            ("keys", self.values.records.len(), with_reserve(VALUES_MAX)),
            ("bytes of values", self.values.bytes, with_reserve(VALUES_BYTES_MAX)),
            ("locks", self.locks.len(), with_reserve(LOCKS_MAX)),
            ("services", self.services.len(), with_reserve(SERVICES_MAX)),
        ];
        for (resource, count, limit) in limits {
            if count > limit {
                return Err(Refusal::LimitReached { what: resource.into(), limit: limit as u64 });
            }
        }
        let counters = [
            ("applied_index", self.applied_index),
            ("last_revision", self.revision()),
            ("next_node_id", self.next_node_id),
            ("next_service_id", self.next_service_id),
            ("last_fence", self.last_fence),
            ("expiry_time.now_ms", self.values.time.now_ms),
            ("expiry_time.skew_ms", self.values.time.skew_ms.unsigned_abs()),
        ];
        for (field, counter) in counters {
            if counter > COUNTER_MAX {
                return Err(rules::invalid(field, format!("at most {COUNTER_MAX}, got {counter}")));
            }
        }
        Ok(())
    }
}

fn check_node(node: &NodeRecord) -> Result<(), Refusal> {
    rules::check_name(&node.name)?;
    rules::check_labels(&node.labels)?;
    rules::check_profile(&node.profile)?;
    check_certificates(&node.certificates)?;
    rules::check_grants(&node.grants)?;
    node.inventory.as_ref().map_or(Ok(()), check_inventory)?;
    // A server's own node enrols without a token.
    if node.token_jti.is_empty() { Ok(()) } else { rules::check_jti(&node.token_jti) }
}

fn check_service(service: &ServiceRecord) -> Result<(), String> {
    if !is_qualified(&service.name) {
        return Err(format!("name: {NAME_RULE}"));
    }
    for version in service.versions.values() {
        version.spec.check().map_err(|error| error.to_string())?;
    }
    service.check_invariants()
}

fn check_certificates(certificates: &[CertificateRecord]) -> Result<(), Refusal> {
    if certificates.len() > CERTIFICATES_KEPT {
        let reason = format!("at most {CERTIFICATES_KEPT}, got {}", certificates.len());
        return Err(rules::invalid("certificates", reason));
    }
    certificates.iter().try_for_each(|certificate| rules::check_certificate(certificate).map(drop))
}

fn check_token(token: &TokenRecord) -> Result<(), Refusal> {
    tokens::check_token(token)?;
    if token.uses.len() as u64 > u64::from(token.uses_max) {
        let reason = format!("at most {}, got {}", token.uses_max, token.uses.len());
        return Err(rules::invalid("uses", reason));
    }
    if token.uses.keys().all(|key| key_index::parse(key).is_some()) {
        Ok(())
    } else {
        Err(rules::invalid("uses", "a key hash is 64 lower-case hex digits"))
    }
}
