//! The feature level of each command: the lowest active level at which it may enter the log.

use super::spec_levels::highest;
use crate::access::grant;
use crate::command::batch::ALSO_HELD_LEVEL;
use crate::command::{Command, Transition};
use crate::desired::DesiredState;
use crate::level_range::{FeatureLevel, MIN, MIN_RUNNING};
use crate::names::keys::STORE_LEVEL;
use crate::project::PROJECT_UIDS_LEVEL;
use crate::service::{KEPT_PATHS_LEVEL, ServiceStep, ServiceVerb};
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
    ///
    /// A command that every running cluster supports has the level [`MIN`]. The release that wrote
    /// an earlier log has checked the levels of its entries.
    pub fn min_level(&self) -> FeatureLevel {
        match self.type_and_level().1 {
            ..=MIN_RUNNING => MIN,
            level => level,
        }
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

    fn type_and_level(&self) -> (&'static str, FeatureLevel) {
        match self {
            Self::CreateToken { grants, .. } => ("create_token", grant::min_level(grants)),
            Self::RevokeToken { .. } => ("revoke_token", MIN),
            Self::Redeem { .. } => ("redeem", MIN),
            Self::RenewCertificate { .. } => ("renew_certificate", MIN),
            Self::NoteCertificate { .. } => ("note_certificate", MIN),
            Self::Transition { .. } => ("transition", MIN),
            Self::SetDraining { .. } => ("set_draining", MIN),
            Self::RemoveNode { .. } => ("remove_node", MIN),
            Self::HoldExpiry { .. } => ("hold_expiry", MIN),
            Self::RedeemServer { .. } => ("redeem_server", MIN),
            Self::NoteServer { .. } => ("note_server", MIN),
            Self::NameServer { .. } => ("name_server", MIN),
            Self::NoteSoftware { .. } => ("note_software", MIN),
            Self::NoteWorkerAddress { .. } => ("note_worker_address", MIN),
            Self::RemoveServer { .. } => ("remove_server", MIN),
            Self::JoinPeer { .. } => ("join_peer", MIN),
            Self::DeclareNodes { .. } => ("declare_nodes", MIN),
            Self::Put { .. } => ("put", MIN),
            Self::Delete { .. } => ("delete", MIN),
            Self::Transact { .. } => ("transact", MIN),
            Self::DeletePrefix { .. } => ("delete_prefix", MIN),
            Self::IfHeld { also_held, write, .. } if !also_held.is_empty() => {
                ("if_held", write.min_level().max(ALSO_HELD_LEVEL))
            }
            Self::IfHeld { write, .. } => ("if_held", write.min_level()),
            Self::UpdateValues { .. } => ("update_values", STORE_LEVEL),
            Self::ExpireValues { .. } => ("expire_values", STORE_LEVEL),
            Self::Batch { writes } => ("batch", highest(writes.iter().map(Self::min_level))),
            Self::AcquireLock { .. } => ("acquire_lock", MIN),
            Self::AcquireInMode { .. } => ("acquire_in_mode", STORE_LEVEL),
            Self::ReleaseLocks { .. } => ("release_locks", MIN),
            Self::CorrectClock { .. } => ("correct_clock", MIN),
            Self::RaiseFeatureLevel { .. } => ("raise_feature_level", MIN),
            Self::HoldFeatureLevel { .. } => ("hold_feature_level", MIN),
            Self::SetCordoned { .. } => ("set_cordoned", MIN),
            Self::SetLabels { .. } => ("set_labels", MIN),
            Self::SetName { .. } => ("set_name", MIN),
            Self::SetGrants { add, remove, .. } => {
                ("set_grants", grant::min_level(add).max(grant::min_level(remove)))
            }
            Self::PutProject { project, .. } if project.trusted => {
                ("put_project", PROJECT_UIDS_LEVEL)
            }
            Self::PutProject { .. } => ("put_project", MIN),
            Self::RemoveProject { .. } => ("remove_project", MIN),
            Self::NoteUpload { .. } => ("note_upload", MIN),
            Self::CreateApiToken { grants, .. } => ("create_api_token", grant::min_level(grants)),
            Self::RotateApiToken { .. } => ("rotate_api_token", MIN),
            Self::RevokeApiToken { .. } => ("revoke_api_token", MIN),
            Self::PutSecret { .. } => ("put_secret", MIN),
            Self::PutSecrets { .. } => ("put_secrets", MIN),
            Self::RemoveSecret { .. } => ("remove_secret", MIN),
            Self::NoteIncident { .. } => ("note_incident", MIN),
            Self::ClaimNode { .. } => ("claim_node", MIN),
            Self::RefuseMachine { .. } => ("refuse_machine", MIN),
            Self::ChooseMachine { .. } => ("choose_machine", MIN),
            Self::Readmit { .. } => ("readmit", MIN),
            Self::NoteAccess { .. } => ("note_access", MIN),
            Self::NoteServerSecret { .. } => ("note_server_secret", MIN),
            Self::StartCaRotation { .. } => ("start_ca_rotation", MIN),
            Self::AdvanceCaRotation { .. } => ("advance_ca_rotation", MIN),
            Self::CancelCaRotation {} => ("cancel_ca_rotation", MIN),
            Self::NoteServerCa { .. } => ("note_server_ca", MIN),
            Self::ConfirmCertificates { .. } => ("confirm_certificates", MIN),
            Self::NoteInventory { .. } => ("note_inventory", MIN),
            Self::ChangeService { verb, step, .. } => (
                "change_service",
                highest(verb.iter().map(ServiceVerb::min_level).chain([step.min_level()])),
            ),
            Self::ChangeApplication { .. } => ("change_application", MIN),
            Self::NoteDisks { .. } => ("note_disks", MIN),
            Self::RemoveVolume { .. } => ("remove_volume", MIN),
            Self::ChangeVolumes { .. } => ("change_volumes", MIN),
            Self::SwitchVolumes { .. } => ("switch_volumes", MIN),
            Self::Adopt { items } => ("adopt", highest(items.iter().map(DesiredState::min_level))),
            Self::NoteLeaders { .. } => ("note_leaders", MIN),
            Self::ByLeader { command, .. } => ("by_leader", command.min_level()),
            // `By` has the level of the command that it wraps.
            Self::By { command, .. } => ("by", command.min_level()),
        }
    }
}

impl ServiceStep {
    fn min_level(&self) -> FeatureLevel {
        let images = self.volumes.iter().filter(|note| note.is_of_image).map(|_| KEPT_PATHS_LEVEL);
        highest(self.needs.iter().map(NeedsStep::min_level).chain(images))
    }
}
