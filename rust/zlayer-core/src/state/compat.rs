//! Compatibility with the first release (2d6d296): its token records, and its single ring of
//! events.

use super::control_state::State;
use super::events::Dropped;
use crate::events::record::{EventClass, EventKind, EventRecord};
use crate::record::TokenRecord;

/// Longest life of a token of the first release, milliseconds: a day, and an hour for clocks that disagree.
const TOKEN_LIFE_MS_MAX: u64 = 25 * 3_600_000;

impl State {
    /// Return whether the first release wrote a token's record.
    ///
    /// Token records look the same in all releases, so this checks their events: only later
    /// releases name the token's creator. Tokens of the first release are also older than all
    /// others. Return false if the necessary events were dropped.
    pub fn is_token_of_first_release(&self, jti: &str) -> bool {
        self.tokens.get(jti).is_some_and(|token| self.precedes_later_tokens(token))
    }

    fn precedes_later_tokens(&self, token: &TokenRecord) -> bool {
        if token.expires_ms.0.saturating_sub(token.created_ms.0) > TOKEN_LIFE_MS_MAX {
            return false;
        }
        let (audit, dropped) = self.events.of_class(EventClass::Audit);
        let mut has_all_later = dropped == 0;
        for event in audit.filter(|event| event.kind == EventKind::TokenCreated) {
            if !event.actor.is_empty() {
                return has_all_later && token.created_ms < event.at_ms;
            }
            // Events are dropped oldest first.
            has_all_later = true;
        }
        has_all_later
    }

    /// Return whether a CA rotation was ever started.
    pub fn has_begun_ca_rotation(&self) -> bool {
        self.ca_rotation.is_some() || !self.ca_certificate.is_empty()
    }
}

/// Reconstruct the number of dropped events of each class for a snapshot of the first release,
/// which kept the events of all classes in a single ring buffer.
///
/// The classes of the dropped events are unknown, so they count as changes of liveness, which most
/// events are.
pub(super) fn dropped_events(kept: &[EventRecord]) -> Vec<Dropped> {
    let revision = kept.first().map_or(0, |first| first.revision.saturating_sub(1));
    let count = |class| if class == EventClass::Liveness { revision } else { 0 };
    EventClass::ALL.map(|class| Dropped { count: count(class), revision }).to_vec()
}
