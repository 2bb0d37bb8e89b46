//! Correction of the cluster's time after a clock that ran ahead has timestamped entries.

use std::sync::Arc;

use crate::command::Outcome;
use crate::state::control_state::State;
use crate::time::UnixMs;

impl State {
    /// Set the time back to `to` if it is ahead, and clamp all later timestamps to `to`. A token
    /// created after `to` keeps its lifetime, counted from `to`.
    pub(in crate::state) fn correct_clock(&mut self, to: UnixMs) -> Outcome {
        if self.now <= to {
            return Outcome::Done;
        }
        self.now = to;
        self.digest.fold(&("clock", to));
        for node in self.identities_mut().filter(|node| node.since_ms > to) {
            let node = Arc::make_mut(node);
            node.since_ms = to;
            node.enrolled_ms = node.enrolled_ms.min(to);
        }
        for node in self.identities_mut().filter(|node| node.copied_ms > Some(to)) {
            Arc::make_mut(node).copied_ms = Some(to);
        }
        for token in self.tokens.values_mut().filter(|token| token.created_ms > to) {
            let token = Arc::make_mut(token);
            let life_ms = token.expires_ms.0.saturating_sub(token.created_ms.0);
            token.created_ms = to;
            token.expires_ms = UnixMs(to.0.saturating_add(life_ms));
        }
        for server in self.servers.values_mut().filter(|server| server.enrolled_ms > to) {
            Arc::make_mut(server).enrolled_ms = to;
        }
        for lock in self.locks.values_mut().filter(|lock| lock.since_ms > to) {
            Arc::make_mut(lock).since_ms = to;
        }
        for secret in self.secrets.values_mut().filter(|secret| secret.updated_ms > to) {
            Arc::make_mut(secret).updated_ms = to;
        }
        for app in self.applications.values_mut().map(Arc::make_mut) {
            for release in app.releases.iter_mut().map(Arc::make_mut) {
                release.at_ms = release.at_ms.min(to);
                release.ended_ms = release.ended_ms.map(|at| at.min(to));
            }
        }
        self.values.clamp_times(to);
        self.events.clamp_times(to);
        self.ledger.clamp_times(to);
        Outcome::Done
    }
}
