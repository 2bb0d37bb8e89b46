//! The dashboard's one-time sign-in codes that this server has issued. They are stored only in
//! memory.
//!
//! Behind a load balancer, a code may be redeemed at any server. That server forwards the request
//! to the issuing server, so a code works once in the whole cluster, even without a leader.

use std::sync::{Mutex, PoisonError};

use zlayer_core::time::MonoMs;
use zlayer_requests::SignInCode;

/// Maximum number of unused codes for one token. A further code replaces the oldest.
const PER_OWNER_MAX: usize = 32;

/// The unused codes with their expiry times, oldest first.
#[derive(Default)]
pub(crate) struct SignInCodes(Mutex<Vec<(SignInCode, MonoMs)>>);

impl SignInCodes {
    /// Store a code until it is redeemed or expires.
    pub(crate) fn keep(&self, code: SignInCode, now: MonoMs) {
        let mut codes = self.0.lock().unwrap_or_else(PoisonError::into_inner);
        codes.retain(|(_, expires)| *expires > now);
        let mut owner_indexes =
            (0..codes.len()).filter(|index| codes[*index].0.owner == code.owner);
        if let Some(oldest) =
            owner_indexes.next().filter(|_| owner_indexes.count() + 1 >= PER_OWNER_MAX)
        {
            codes.remove(oldest);
        }
        let expires = MonoMs(now.0.saturating_add(code.ttl_ms));
        codes.push((code, expires));
    }

    /// Redeem a code and return its session; `None` if the code is unknown or has expired.
    pub(crate) fn take(&self, hash: &str, now: MonoMs) -> Option<String> {
        let mut codes = self.0.lock().unwrap_or_else(PoisonError::into_inner);
        let index = codes.iter().position(|(code, _)| code.hash == hash)?;
        let (code, expires) = codes.remove(index);
        (expires > now).then_some(code.session)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn codes_are_single_use_expire_and_are_evicted_per_owner() {
        let codes = SignInCodes::default();
        let keep = |hash: &str, owner: &str| {
            let (hash, owner, session) = (hash.to_owned(), owner.to_owned(), format!("of {hash}"));
            codes.keep(SignInCode { hash, owner, session, ttl_ms: 100 }, MonoMs(0));
        };
        keep("other", "bob");
        (0..=PER_OWNER_MAX).for_each(|number| keep(&number.to_string(), "ada"));
        let taken = ["other", "0", "1", "1"].map(|hash| codes.take(hash, MonoMs(99)));
        assert_eq!(taken, [Some("of other".into()), None, Some("of 1".into()), None]);
        assert_eq!(codes.take("2", MonoMs(100)), None);
    }
}
