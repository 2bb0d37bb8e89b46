//! Commands for API tokens, and for the admin secrets that servers create for their own machines.

use std::sync::Arc;

use crate::access::api_token::{ApiScope, ApiSecret, ApiTokenRecord};
use crate::command::{Outcome, Refusal};
use crate::events::record::EventKind;
use crate::names::labels::{NAME_RULE, is_name};
use crate::project::{self, DEFAULT, is_project_name};
use crate::record::{NodeId, ServerRecord};
use crate::state::control_state::{Applied, State};
use crate::state::{key_index, rules};
use crate::time::UnixMs;

/// Maximum number of API tokens. Each request is compared with all of them.
pub const API_TOKENS_MAX: usize = 256;

/// Maximum number of previous secrets that are kept. A rotation may be retried after a lost
/// response.
const PREVIOUS_MAX: usize = 3;

/// The holder of a secret.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum SecretHolder<'a> {
    /// The holder of an API token, with the secret's expiry time.
    Token(&'a ApiTokenRecord, Option<UnixMs>),
    /// The operators of a server's machine.
    Server(&'a ServerRecord),
}

fn check_hash(hash: &str) -> Result<(), Refusal> {
    match key_index::parse(hash) {
        Some(_) => Ok(()),
        None => Err(rules::invalid("secret_hash", "64 lower-case hex digits")),
    }
}

/// Check the record of an API token.
pub(in crate::state) fn check_api_token(token: &ApiTokenRecord) -> Result<(), Refusal> {
    if token.name.is_empty() {
        return Err(rules::invalid("name", "a token needs one: the audit log names it"));
    }
    rules::check_name(&token.name)?;
    rules::check_grants(&token.grants)?;
    if let Some(name) = &token.project {
        if name == DEFAULT || !is_project_name(name) {
            let reason =
                "default has no limits: name another project, or none for the whole cluster";
            return Err(rules::invalid("project", reason));
        }
        project::check_grants(name, &token.grants)
            .map_err(|reason| rules::invalid("grants", reason))?;
    }
    match &token.user {
        Some(_) if token.project.is_none() => {
            return Err(rules::invalid(
                "user",
                "only a project's token has an account: name a project",
            ));
        }
        Some(user) if !is_name(user) => return Err(rules::invalid("user", NAME_RULE)),
        _ => {}
    }
    if token.scope == ApiScope::None && token.grants.is_empty() {
        return Err(rules::invalid("scope", "a token needs a scope or a grant"));
    }
    token.previous.iter().chain([&token.secret]).try_for_each(|secret| check_hash(&secret.hash))
}

impl State {
    /// Return the API tokens, by name.
    pub fn api_tokens(&self) -> impl Iterator<Item = &ApiTokenRecord> {
        self.api_tokens.values().map(AsRef::as_ref)
    }

    /// Return the holder of the secret with this hash, even if the secret has expired.
    pub fn secret_holder(&self, hash: &str) -> Option<SecretHolder<'_>> {
        let token_holder = self.api_tokens().find_map(|token| {
            let secret = token.find_secret_by_hash(hash)?;
            Some(SecretHolder::Token(token, secret.expires_ms))
        });
        token_holder.or_else(|| {
            let mut servers = self.servers().filter(|server| !server.secret_hash.is_empty());
            servers
                .find(|server| !server.removed && server.secret_hash == hash)
                .map(SecretHolder::Server)
        })
    }

    fn check_expiry(&self, expires_ms: Option<UnixMs>) -> Result<(), Refusal> {
        if expires_ms.is_none_or(|expires_ms| expires_ms > self.now) {
            return Ok(());
        }
        Err(rules::invalid("expires_ms", "must lie ahead"))
    }

    pub(in crate::state) fn create_api_token(&mut self, token: ApiTokenRecord) -> Applied {
        check_api_token(&token)?;
        self.existing_project(token.project.as_deref().unwrap_or(DEFAULT))?;
        self.check_expiry(token.secret.expires_ms)?;
        if let Some(existing) = self.api_tokens.get(&token.name) {
            // A retry after a lost response.
            let is_same = existing.secret == token.secret;
            let exists = Refusal::TokenExists { jti: token.name };
            return if is_same { Ok(Outcome::Done) } else { Err(exists) };
        }
        if self.api_tokens.len() >= API_TOKENS_MAX {
            let limit = API_TOKENS_MAX as u64;
            return Err(Refusal::LimitReached { what: "API tokens".into(), limit });
        }
        self.record_event(EventKind::ApiTokenCreated, None, None, &token.name);
        self.record_api_token(token);
        Ok(Outcome::Done)
    }

    /// Give a token a new secret. Earlier secrets stay valid until `keep_until_ms`, but never
    /// beyond their own expiry.
    pub(in crate::state) fn rotate_api_token(
        &mut self,
        name: &str,
        secret: ApiSecret,
        keep_until_ms: UnixMs,
    ) -> Applied {
        check_hash(&secret.hash)?;
        self.check_expiry(secret.expires_ms)?;
        let Some(token) = self.api_tokens.get(name) else { return Err(not_found(name)) };
        if token.secret == secret {
            return Ok(Outcome::Done);
        }
        let mut token = ApiTokenRecord::clone(token);
        token.previous.push(std::mem::replace(&mut token.secret, secret));
        for previous in &mut token.previous {
            let expiry =
                previous.expires_ms.map_or(keep_until_ms, |expiry| expiry.min(keep_until_ms));
            previous.expires_ms = Some(expiry);
        }
        token
            .previous
            .retain(|previous| previous.expires_ms.is_some_and(|expiry| expiry > self.now));
        let surplus = token.previous.len().saturating_sub(PREVIOUS_MAX);
        token.previous.drain(..surplus);
        self.record_event(EventKind::ApiTokenRotated, None, None, name);
        self.record_api_token(token);
        Ok(Outcome::Done)
    }

    pub(in crate::state) fn revoke_api_token(&mut self, name: &str) -> Applied {
        if self.api_tokens.remove(name).is_none() {
            return Err(not_found(name));
        }
        self.digest.fold(&("api_token", name));
        self.record_event(EventKind::ApiTokenRevoked, None, None, name);
        Ok(Outcome::Done)
    }

    /// Replace a token by another node's copy, in mode `static`.
    pub(super) fn adopt_api_token(&mut self, name: &str, copy: Option<&ApiTokenRecord>) {
        let Some(token) = copy else {
            // The token may have been created and revoked while this node was away.
            let _ = self.revoke_api_token(name);
            return;
        };
        let kind = match self.api_tokens.get(name) {
            Some(existing) if existing.created_ms == token.created_ms => EventKind::ApiTokenRotated,
            _ => EventKind::ApiTokenCreated,
        };
        self.record_event(kind, None, None, name);
        self.record_api_token(token.clone());
    }

    /// Record the hash of the admin secret of a server's machine. An empty hash clears it.
    pub(in crate::state) fn note_server_secret(&mut self, id: NodeId, hash: &str) -> Applied {
        if !hash.is_empty() {
            check_hash(hash)?;
        }
        self.change_server(id, |server| hash.clone_into(&mut server.secret_hash))
    }

    fn record_api_token(&mut self, token: ApiTokenRecord) {
        self.digest.fold(&token);
        self.api_tokens.insert(token.name.clone(), Arc::new(token));
    }
}

fn not_found(name: &str) -> Refusal {
    Refusal::TokenNotFound { jti: rules::cut(name, 64).to_owned() }
}
