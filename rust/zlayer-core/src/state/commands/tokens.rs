//! Commands for join tokens: creation, revocation, and removal of expired tokens.

use std::sync::Arc;

use crate::command::{Outcome, Refusal};
use crate::events::record::EventKind;
use crate::record::{TokenRecord, TokenRole};
use crate::state::control_state::{Applied, State};
use crate::state::rules;

/// Maximum number of tokens.
pub const TOKENS_MAX: usize = 10_000;

/// Longest life of a token, milliseconds: 365 days, and an hour for clocks that disagree. A server's configuration allows
/// less.
pub const TOKEN_LIFE_MS_MAX: u64 = (365 * 24 + 1) * 3_600_000;

/// Minimum time for which an expired token stays listed, in milliseconds. It is dropped later,
/// when the limit is near.
pub const TOKEN_KEPT_AFTER_MS: u64 = 24 * 3_600_000;

/// Number of tokens at which old tokens start being dropped.
const TOKENS_PRUNE_THRESHOLD: usize = TOKENS_MAX / 10 * 9;

/// Check the fields of a token that the user chooses.
pub(in crate::state) fn check_token(token: &TokenRecord) -> Result<(), Refusal> {
    rules::check_jti(&token.jti)?;
    rules::check_name(&token.name)?;
    rules::check_labels(&token.labels)?;
    rules::check_allowed(&token.labels_allowed)?;
    rules::check_grants(&token.grants)?;
    if (1..=rules::USES_MAX_LIMIT).contains(&token.uses_max) {
        return Ok(());
    }
    let reason = format!("1 to {}, got {}", rules::USES_MAX_LIMIT, token.uses_max);
    Err(rules::invalid("uses_max", reason))
}

impl State {
    pub(in crate::state) fn create_token(&mut self, token: TokenRecord) -> Applied {
        check_token(&token)?;
        let life_ms = token.expires_ms.0.saturating_sub(self.now.0);
        if !(1..=TOKEN_LIFE_MS_MAX).contains(&life_ms) {
            return Err(rules::invalid("expires_ms", "must lie ahead, by at most 365 days"));
        }
        if self.tokens.contains_key(&token.jti) {
            return Err(Refusal::TokenExists { jti: token.jti });
        }
        let old = self.tokens_to_drop();
        if self.tokens.len() - old.len() >= TOKENS_MAX {
            return Err(Refusal::LimitReached { what: "tokens".into(), limit: TOKENS_MAX as u64 });
        }
        for jti in old {
            self.digest.fold(&jti);
            self.tokens.remove(&jti);
        }
        let detail = if token.name.is_empty() { token.jti.clone() } else { token.name.clone() };
        self.record_event(EventKind::TokenCreated, None, None, &detail);
        self.digest.fold(&token);
        self.tokens.insert(token.jti.clone(), Arc::new(token));
        Ok(Outcome::Done)
    }

    /// Return a token if it currently admits machines with one of these roles.
    ///
    /// # Errors
    /// [`Refusal::TokenInvalid`], regardless of the cause.
    pub(in crate::state) fn valid_token(
        &self,
        jti: &str,
        roles: &[TokenRole],
    ) -> Result<&TokenRecord, Refusal> {
        let token = self.tokens.get(jti).filter(|token| {
            // Use the entry's timestamp, which is the same on every server.
            !token.revoked && self.now < token.expires_ms && roles.contains(&token.role)
        });
        token.map(AsRef::as_ref).ok_or(Refusal::TokenInvalid)
    }

    /// Return the ids of tokens that expired long ago, if the limit is near.
    fn tokens_to_drop(&self) -> Vec<String> {
        if self.tokens.len() < TOKENS_PRUNE_THRESHOLD {
            return Vec::new();
        }
        let is_old = |token: &&Arc<TokenRecord>| {
            token.expires_ms.0.saturating_add(TOKEN_KEPT_AFTER_MS) <= self.now.0
        };
        self.tokens.values().filter(is_old).map(|token| token.jti.clone()).collect()
    }

    pub(in crate::state) fn revoke_token(&mut self, jti: &str) -> Applied {
        let Some(token) = self.tokens.get_mut(jti) else {
            return Err(Refusal::TokenNotFound { jti: rules::cut(jti, 64).to_owned() });
        };
        if token.revoked {
            return Ok(Outcome::Done);
        }
        let token = Arc::make_mut(token);
        token.revoked = true;
        self.digest.fold(&(&token.jti, token.revoked));
        let detail = if token.name.is_empty() { jti.to_owned() } else { token.name.clone() };
        self.record_event(EventKind::TokenRevoked, None, None, &detail);
        Ok(Outcome::Done)
    }
}
