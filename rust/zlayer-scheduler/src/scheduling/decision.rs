//! Requests and decisions that change one service.

use std::collections::BTreeSet;
use std::sync::Arc;

use serde::{Deserialize, Serialize};
use zlayer_core::command::{Command, Refusal};
use zlayer_core::project::Member;
use zlayer_core::record::NodeId;
use zlayer_core::rollout::RestartOrder;
use zlayer_core::service::{ImpliedVolumes, ServiceRecord, ServiceVerb};
use zlayer_core::state::State;
use zlayer_core::workload::needs::NeedsStep;

use super::shared_volumes::Choice;
use super::submission_order::Submission;
use crate::reconcile::Change;

/// A request to change a service.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema), schemars(rename = "Change"))]
#[serde(deny_unknown_fields)]
pub struct ServiceRequest {
    /// Name of the service.
    pub name: String,
    /// The requested operation.
    pub verb: ServiceVerb,
    /// Name of the caller, for the event; may be empty.
    #[serde(default)]
    pub actor: String,
    /// The account of the actor's token, if it has one of its own.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub user: Option<String>,
    /// The actor has the scope `admin`, and so may start work that runs as the account of another
    /// token.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub is_admin: bool,
    /// Also cancel the runs of other owners.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub force: bool,
    /// Change nothing, and say what would be changed.
    #[serde(default)]
    pub dry_run: bool,
    /// Change it only if it has this revision; 0: only if there is no such service.
    #[serde(default)]
    pub if_revision: Option<u64>,
    /// The apply that the request belongs to.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub submission: Option<Submission>,
}

impl ServiceRequest {
    /// Return the caller.
    pub(super) fn member(&self) -> Member<'_> {
        Member { name: &self.actor, user: self.user.as_deref() }
    }
}

/// A service to decide on, with the request already applied.
#[derive(Debug)]
pub struct Draft {
    pub(super) service: Arc<ServiceRecord>,
    /// Revision of the service in the control state; 0 for a new one.
    pub(super) if_revision: u64,
    /// The service's replica count in the control state.
    pub(super) replicas_before: u32,
    /// `None` for a reconciliation that no user requested.
    pub(super) request: Option<ServiceRequest>,
    /// The steps that the evaluation of the service's `needs` has already applied to `service`.
    pub(super) needs: Vec<NeedsStep>,
    /// The needs and dependants that the service has to wait for.
    pub(super) order: RestartOrder,
    /// The draining nodes that a `per_node` service may not leave yet.
    pub(super) with_other_work: BTreeSet<NodeId>,
    /// The job has a schedule that must start no runs, because its version is outdated: see
    /// [`zlayer_core::state::State::outdated`].
    pub(super) is_suspended: bool,
    /// Candidate nodes for its new shared volumes.
    pub(super) choices: Vec<Choice>,
    /// The volumes that its versions use without declaring them.
    pub(super) implied: ImpliedVolumes,
}

impl Draft {
    /// Refuse a request that would expose a protected path, or give a program other data than its
    /// own. A rollback is always possible, and a release is checked as a whole instead.
    ///
    /// # Errors
    /// The refusal of [`State::check_exposed_paths`] or [`State::check_volume_changes`].
    pub fn check_side_effects(&self, state: &State, verb: &ServiceVerb) -> Result<(), Refusal> {
        let service = &*self.service;
        let check_route =
            || state.check_exposed_paths(&[(&*service.name, service.declared_route())].into());
        match verb {
            ServiceVerb::Apply { spec, .. } if verb.application().is_none() => {
                check_route()?;
                let accepted = spec.note.as_ref().map_or(&[][..], |note| &note.accept_volumes);
                state.check_volume_changes(service, accepted)
            }
            ServiceVerb::Remove => check_route(),
            _ => Ok(()),
        }
    }
}

/// A decision about one service, to be committed.
#[derive(Debug)]
pub struct Decision {
    /// The entry for the log.
    pub command: Command,
    /// The change that the entry makes.
    pub change: Change,
    /// The service record on which the change was decided.
    pub service: ServiceRecord,
    /// The service is not in the control state yet.
    pub is_new: bool,
}

/// Why nothing was decided.
#[derive(Debug, PartialEq, Eq)]
pub enum Undecided {
    /// Another decision about the service is in flight, or its workers are about to report to a new
    /// leader.
    Busy,
    /// The request is rejected.
    Refused(Refusal),
}

impl From<Refusal> for Undecided {
    fn from(refusal: Refusal) -> Self {
        Self::Refused(refusal)
    }
}
