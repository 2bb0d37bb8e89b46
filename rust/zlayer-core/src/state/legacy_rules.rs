//! The rules that stored data of earlier feature levels needs.
//!
//! An entry must have the same effect at every replay, so it follows the rules of the level at which
//! it was written. Only the code that applies entries or handles snapshots may use this module: a
//! running cluster is at [`MIN_RUNNING`](crate::feature_level::MIN_RUNNING) or above.

use super::control_state::State;
use super::events::Dropped;
use super::rules;
use crate::command::Refusal;
use crate::events::record::{EventClass, EventRecord};
use crate::level_range::FeatureLevel;
use crate::record::NodeRecord;
use crate::service::MIDDLEWARES_LEVEL;
use crate::usage::Ledger;

/// A rule that a later feature level replaced.
#[derive(Debug, Clone, Copy)]
pub(super) enum LegacyRule {
    /// A node's record does not say who drains it, or why.
    NoDrainRecord,
    /// A node's record has no detail of the reason for its liveness.
    NoLivenessDetail,
    /// Snapshots omit the usage ledger.
    UsageIsNotSaved,
    /// An event does not mark that its detail names a secret.
    SecretEventsAreUnmarked,
    /// A refusal names only the first missing secret, without its project.
    ShortAdviceOnSecrets,
    /// Stored work is not checked against its project's current settings.
    ProjectIsNotRechecked,
    /// A node can be removed although it has named volumes.
    VolumesDoNotBlockRemoval,
    /// A service does not remember its proven versions.
    NoVersionHistory,
    /// A shared store has no reserve, and the secrets of jobs have no limits of their own.
    NoReserves,
    /// A release's version is not rolled out again when it gets its first replicas.
    FirstReplicasAreNotProven,
    /// A release can't move a route to another service.
    RoutesDoNotMove,
    /// A service's record does not say why its replicas were stopped.
    NoStopCauses,
    /// A drain with `keep_serving` is refused.
    NoKeepServing,
    /// A service forgets its proven versions while it returns to one.
    NoHistoryDuringReturn,
    /// A node's record has no `fence_at_start`.
    NoFenceAtStart,
    /// The private address of a removed service is forgotten.
    AddressesAreForgotten,
    /// A published port leaves a node without an event.
    NoPortMoves,
    /// Every replica with a volume has its node's host name.
    VolumesUseNodeHostname,
    /// A changed secret starts a held update again.
    SecretsResumeHeldUpdates,
    /// A service's record does not store the steps of replacements.
    NoReplacements,
}

impl LegacyRule {
    /// Return the first level without this rule.
    const fn replaced_at(self) -> FeatureLevel {
        match self {
            Self::NoDrainRecord => 2,
            Self::NoLivenessDetail => 3,
            Self::UsageIsNotSaved => 5,
            Self::SecretEventsAreUnmarked
            | Self::ShortAdviceOnSecrets
            | Self::ProjectIsNotRechecked
            | Self::VolumesDoNotBlockRemoval
            | Self::NoVersionHistory => 6,
            Self::NoReserves
            | Self::FirstReplicasAreNotProven
            | Self::RoutesDoNotMove
            | Self::NoStopCauses
            | Self::NoKeepServing => 7,
            Self::NoHistoryDuringReturn
            | Self::NoFenceAtStart
            | Self::AddressesAreForgotten
            | Self::NoPortMoves => 8,
            Self::VolumesUseNodeHostname
            | Self::SecretsResumeHeldUpdates
            | Self::NoReplacements => 9,
        }
    }

    /// Whether the entries of this level follow the rule.
    pub(super) const fn applies_at(self, level: FeatureLevel) -> bool {
        level < self.replaced_at()
    }

    /// Whether the rule concerns records that the nodes in mode `static` copy to each other. It then
    /// lasts until every node can read the newer records.
    const fn concerns_copies(self) -> bool {
        matches!(
            self,
            Self::NoVersionHistory
                | Self::NoStopCauses
                | Self::NoKeepServing
                | Self::NoHistoryDuringReturn
                | Self::NoReplacements
        )
    }
}

impl State {
    /// Whether the entry that is being applied follows a legacy rule.
    pub(super) fn follows(&self, rule: LegacyRule) -> bool {
        if rule.concerns_copies() {
            !self.all_nodes_support(rule.replaced_at())
        } else {
            rule.applies_at(self.feature_level)
        }
    }

    /// Prepare the state for the rules of the level `to`, just before the level rises.
    pub(super) fn end_legacy_rules(&mut self, to: FeatureLevel) {
        if self.follows(LegacyRule::UsageIsNotSaved) {
            // Each server has counted only since it last loaded a snapshot. Reset the ledger, so
            // that all servers agree.
            self.ledger = Ledger::restored(Vec::new(), self.services.values(), self.now);
        }
        let hostnames = LegacyRule::VolumesUseNodeHostname;
        if self.follows(hostnames) && !hostnames.applies_at(to) {
            self.has_only_new_host_paths = self.next_service_id == 1;
        }
    }

    /// Check that every node in mode `static` supports middlewares. An older node would have served
    /// the route without them.
    pub(super) fn check_all_know_middlewares(&self) -> Result<(), Refusal> {
        let is_older = |node: &&NodeRecord| {
            node.inventory
                .as_ref()
                .is_some_and(|inventory| inventory.feature_level < Some(MIDDLEWARES_LEVEL))
        };
        if !self.lineages().is_empty()
            && let Some(node) = self.nodes().find(is_older)
        {
            let reason = format!(
                "node {} runs an earlier release, and would serve the route without them: upgrade it first",
                node.name
            );
            return Err(rules::invalid("route.middlewares", reason));
        }
        Ok(())
    }
}

/// Reconstruct the number of dropped events of each class for a snapshot of level 1, which kept the
/// events of all classes in a single ring buffer.
///
/// The classes of the dropped events are unknown, so they count as changes of liveness, which most
/// events are.
pub(super) fn dropped_events(kept: &[EventRecord]) -> Vec<Dropped> {
    let revision = kept.first().map_or(0, |first| first.revision.saturating_sub(1));
    let count = |class| if class == EventClass::Liveness { revision } else { 0 };
    EventClass::ALL.map(|class| Dropped { count: count(class), revision }).to_vec()
}
