//! The feature level of each command: the lowest active level at which it may enter the log.

use super::spec_levels::highest;
use crate::access::api_token::ApiScope;
use crate::application::APPLICATIONS_LEVEL;
use crate::command::batch::BATCH_LEVEL;
use crate::command::{Command, Transition};
use crate::desired::DesiredState;
use crate::job::JobStep;
use crate::level_range::{ANNOUNCED_FROM, FeatureLevel};
use crate::node::machine::MACHINES_LEVEL;
use crate::record::network_report::NETWORK_REPORTS_LEVEL;
use crate::record::{KEEP_SERVING_LEVEL, TokenRole};
use crate::service::{
    DISK_RECORDS_LEVEL, REPLACEMENTS_LEVEL, STOP_CAUSES_LEVEL, ServiceStep, ServiceVerb,
    VOLUME_IDENTITY_LEVEL,
};
use crate::workload::needs::NeedsStep;

/// Level of [`Transition::closed_by_peer`].
const CLOSED_BY_PEER_LEVEL: FeatureLevel = 6;

impl Command {
    /// Return the command for these liveness changes, as a log at this active level can record it.
    pub fn transition_at(active: FeatureLevel, mut items: Vec<Transition>) -> Self {
        for item in &mut items {
            item.closed_by_peer &= active >= CLOSED_BY_PEER_LEVEL;
        }
        Self::Transition { items }
    }

    /// Return the lowest feature level that the cluster must have before the command may enter the
    /// log. Give a new command the next version's level in `type_and_level`, whose match has no
    /// wildcard, so that no command is forgotten.
    pub fn min_level(&self) -> FeatureLevel {
        self.type_and_level().1
    }

    /// Return the `type` of the command's JSON form.
    pub fn type_name(&self) -> &'static str {
        self.type_and_level().0
    }

    /// Return the target level if the command raises the active feature level.
    pub fn raises_to(&self) -> Option<FeatureLevel> {
        match self {
            Self::RaiseFeatureLevel { to } => Some(*to),
            Self::By { command, .. } => command.raises_to(),
            _ => None,
        }
    }

    fn changes_api_token(&self) -> bool {
        match self {
            Self::CreateApiToken { .. }
            | Self::RotateApiToken { .. }
            | Self::RevokeApiToken { .. } => true,
            Self::By { command, .. } => command.changes_api_token(),
            _ => false,
        }
    }

    #[expect(clippy::too_many_lines, reason = "one arm for each command")]
    fn type_and_level(&self) -> (&'static str, FeatureLevel) {
        match self {
            Self::CreateToken { grants, role, .. }
                if !grants.is_empty() || *role == TokenRole::Client =>
            {
                ("create_token", 3)
            }
            Self::CreateToken { .. } => ("create_token", 1),
            Self::RevokeToken { .. } => ("revoke_token", 1),
            Self::Redeem { profile, .. } if !profile.commit.is_empty() => ("redeem", 5),
            Self::Redeem { .. } => ("redeem", 1),
            Self::RenewCertificate { .. } => ("renew_certificate", 1),
            Self::NoteCertificate { .. } => ("note_certificate", 3),
            Self::Transition { items } if items.iter().any(|item| item.closed_by_peer) => {
                ("transition", CLOSED_BY_PEER_LEVEL)
            }
            Self::Transition { .. } => ("transition", 1),
            Self::SetDraining { keep_serving: true, .. } => ("set_draining", KEEP_SERVING_LEVEL),
            Self::SetDraining { force: false, reason, .. } if reason.is_empty() => {
                ("set_draining", 1)
            }
            Self::SetDraining { .. } => ("set_draining", 2),
            Self::RemoveNode { force: true, .. } => ("remove_node", 4),
            Self::RemoveNode { .. } => ("remove_node", 1),
            Self::HoldExpiry { .. } => ("hold_expiry", 1),
            Self::RedeemServer { .. } => ("redeem_server", 1),
            Self::NoteServer { .. } => ("note_server", 1),
            Self::NameServer { .. } => ("name_server", 5),
            Self::NoteSoftware { .. } => ("note_software", 5),
            Self::NoteWorkerAddress { worker_fallback_addr, .. }
                if !worker_fallback_addr.is_empty() =>
            {
                ("note_worker_address", 9)
            }
            Self::NoteWorkerAddress { .. } => ("note_worker_address", 1),
            Self::RemoveServer { .. } => ("remove_server", 1),
            Self::JoinPeer { .. } => ("join_peer", 1),
            Self::DeclareNodes { .. } => ("declare_nodes", 2),
            Self::Put { .. } => ("put", 1),
            Self::Delete { .. } => ("delete", 1),
            Self::Transact { .. } => ("transact", 3),
            Self::DeletePrefix { .. } => ("delete_prefix", 9),
            Self::IfHeld { write, .. } => ("if_held", write.min_level().max(9)),
            Self::Batch { .. } => ("batch", BATCH_LEVEL),
            Self::AcquireLock { queue: true, .. } => ("acquire_lock", 3),
            Self::AcquireLock { .. } => ("acquire_lock", 1),
            Self::ReleaseLocks { .. } => ("release_locks", 1),
            Self::CorrectClock { .. } => ("correct_clock", 2),
            Self::RaiseFeatureLevel { .. } => ("raise_feature_level", 1),
            Self::HoldFeatureLevel { .. } => ("hold_feature_level", 1),
            Self::SetCordoned { .. } => ("set_cordoned", 2),
            Self::SetLabels { .. } => ("set_labels", 2),
            Self::SetName { .. } => ("set_name", 3),
            Self::SetGrants { .. } => ("set_grants", 3),
            Self::PutProject { project, .. } => ("put_project", project.min_level()),
            Self::RemoveProject { .. } => ("remove_project", 5),
            Self::NoteUpload { .. } => ("note_upload", 5),
            Self::CreateApiToken { user: Some(_), .. } => ("create_api_token", 6),
            Self::CreateApiToken { project: Some(_), .. } => ("create_api_token", 5),
            Self::CreateApiToken { scope: ApiScope::Monitor, .. } => ("create_api_token", 4),
            Self::CreateApiToken { .. } => ("create_api_token", 3),
            Self::RotateApiToken { .. } => ("rotate_api_token", 3),
            Self::RevokeApiToken { .. } => ("revoke_api_token", 3),
            Self::PutSecret { value, .. } if value.for_job => ("put_secret", 6),
            Self::PutSecret { .. } => ("put_secret", 4),
            Self::PutSecrets { .. } => ("put_secrets", 6),
            Self::RemoveSecret { .. } => ("remove_secret", 4),
            Self::NoteIncident { incident, .. } => ("note_incident", incident.level()),
            Self::ClaimNode { .. } => ("claim_node", MACHINES_LEVEL),
            Self::RefuseMachine { .. } => ("refuse_machine", MACHINES_LEVEL),
            Self::ChooseMachine { .. } => ("choose_machine", MACHINES_LEVEL),
            Self::Readmit { .. } => ("readmit", 7),
            Self::NoteAccess { .. } => ("note_access", 5),
            Self::NoteServerSecret { .. } => ("note_server_secret", 3),
            Self::StartCaRotation { .. } => ("start_ca_rotation", 3),
            Self::AdvanceCaRotation { .. } => ("advance_ca_rotation", 3),
            Self::CancelCaRotation {} => ("cancel_ca_rotation", 3),
            Self::NoteServerCa { .. } => ("note_server_ca", 3),
            Self::ConfirmCertificates { .. } => ("confirm_certificates", 3),
            Self::NoteInventory { inventory: Some(inventory), .. }
                if inventory.network.is_some() =>
            {
                ("note_inventory", crate::node::network_support::NETWORKS_LEVEL)
            }
            Self::NoteInventory { inventory: Some(inventory), .. }
                if !inventory.gpu_model.is_empty() =>
            {
                ("note_inventory", super::worker_levels::GPU_MODEL_FROM)
            }
            Self::NoteInventory { inventory: Some(inventory), .. }
                if !inventory.containers.is_default() =>
            {
                ("note_inventory", super::worker_levels::CONTAINERS_FROM)
            }
            Self::NoteInventory { inventory: Some(inventory), .. }
                if inventory.address_in_doubt =>
            {
                ("note_inventory", super::worker_levels::ADDRESS_DOUBT_FROM)
            }
            Self::NoteInventory { inventory: Some(inventory), .. }
                if inventory.feature_level.is_some() || !inventory.address.is_empty() =>
            {
                ("note_inventory", ANNOUNCED_FROM)
            }
            Self::NoteInventory { .. } => ("note_inventory", 2),
            Self::ChangeService { verb, step, .. } => (
                "change_service",
                highest(verb.iter().map(ServiceVerb::min_level).chain([step.min_level()])),
            ),
            Self::ChangeApplication { .. } => ("change_application", APPLICATIONS_LEVEL),
            Self::NoteDisks { .. } => ("note_disks", DISK_RECORDS_LEVEL),
            Self::RemoveVolume { .. } => ("remove_volume", 5),
            Self::ChangeVolumes { .. } => ("change_volumes", VOLUME_IDENTITY_LEVEL),
            Self::SwitchVolumes { .. } => ("switch_volumes", VOLUME_IDENTITY_LEVEL),
            Self::Adopt { items } => ("adopt", highest(items.iter().map(DesiredState::min_level))),
            Self::NoteLeaders { .. } => ("note_leaders", 2),
            Self::ByLeader { command, .. } if command.changes_api_token() => ("by_leader", 4),
            Self::ByLeader { command, .. } => ("by_leader", command.min_level().max(2)),
            // `By` has the level of the command that it wraps.
            Self::By { command, .. } => ("by", command.min_level()),
        }
    }
}

impl ServiceStep {
    fn min_level(&self) -> FeatureLevel {
        let records_stops = !self.causes.is_empty()
            || self.rollout.as_ref().is_some_and(|rollout| rollout.forbids_gap);
        let levels = (self.job.iter().map(JobStep::min_level))
            .chain(self.needs.iter().map(NeedsStep::min_level))
            .chain(self.volumes.first().map(|_| VOLUME_IDENTITY_LEVEL))
            .chain(records_stops.then_some(STOP_CAUSES_LEVEL))
            .chain((!self.network.is_empty()).then_some(NETWORK_REPORTS_LEVEL))
            .chain((!self.replacements.is_empty()).then_some(REPLACEMENTS_LEVEL));
        highest(levels)
    }
}
