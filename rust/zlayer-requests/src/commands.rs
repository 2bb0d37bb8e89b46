//! What forwarding needs to know about each command of the control log.

use zlayer_core::command::Command;

use super::policy::Effect;

/// Whether mode `static` has a command.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum InStaticMode {
    /// The command works as in the other modes.
    Supported,
    /// The feature with this name needs consensus.
    NeedsConsensus(&'static str),
    /// The field with this name comes from the configuration file.
    Configured(&'static str),
}

/// Return whether a command may be retried, and whether mode `static` has it.
pub fn classify_command(command: &Command) -> (Effect, InStaticMode) {
    use InStaticMode::{Configured, NeedsConsensus, Supported};
    match command {
        // A repeated command is recognised by its key hash and gets the first outcome, or sets the
        // same value again.
        Command::Redeem { .. }
        | Command::RenewCertificate { .. }
        | Command::NoteCertificate { .. }
        | Command::RevokeToken { .. }
        | Command::SetDraining { .. }
        | Command::RedeemServer { .. }
        | Command::NoteServer { .. }
        | Command::NameServer { .. }
        | Command::NoteSoftware { .. }
        | Command::NoteWorkerAddress { .. }
        | Command::RemoveServer { .. }
        | Command::JoinPeer { .. }
        | Command::DeclareNodes { .. }
        | Command::CorrectClock { .. }
        | Command::Adopt { .. }
        | Command::RaiseFeatureLevel { .. }
        | Command::HoldFeatureLevel { .. }
        | Command::SetCordoned { .. }
        | Command::SetName { .. }
        | Command::SetGrants { .. }
        | Command::NoteUpload { .. }
        | Command::NoteDisks { .. }
        | Command::NoteIncident { .. }
        | Command::ClaimNode { .. }
        | Command::RefuseMachine { .. }
        | Command::Readmit { .. }
        | Command::CreateApiToken { .. }
        | Command::NoteServerCa { .. }
        | Command::ConfirmCertificates { .. }
        | Command::RotateApiToken { .. }
        | Command::NoteServerSecret { .. }
        | Command::NoteInventory { .. }
        | Command::ChangeVolumes { .. }
        | Command::SwitchVolumes { .. } => (Effect::Idempotent, Supported),
        Command::SetLabels { .. } => (Effect::Idempotent, Configured("labels")),
        Command::StartCaRotation { .. } => {
            (Effect::Idempotent, NeedsConsensus("rotation of the CA"))
        }
        // A repeated command is recognised by its holder.
        Command::AcquireLock { .. }
        | Command::AcquireInMode { .. }
        | Command::ReleaseLocks { .. } => (Effect::Idempotent, NeedsConsensus("locks")),
        // A repeated command would be refused, or would record a second event.
        Command::CreateToken { .. }
        | Command::RemoveProject { .. }
        | Command::RevokeApiToken { .. }
        | Command::PutSecret { .. }
        | Command::PutSecrets { .. }
        | Command::RemoveSecret { .. }
        | Command::NoteAccess { .. }
        | Command::ChooseMachine { .. }
        | Command::AdvanceCaRotation { .. }
        | Command::CancelCaRotation {}
        | Command::RemoveVolume { .. }
        | Command::Transition { .. }
        | Command::HoldExpiry { .. }
        | Command::NoteLeaders { .. }
        | Command::ChangeService { .. }
        | Command::ChangeApplication { .. } => (Effect::Once, Supported),
        Command::RemoveNode { .. } => (Effect::Once, Configured("node_id")),
        Command::PutProject { .. } => (Effect::Once, NeedsConsensus("projects")),
        Command::ExpireValues { .. } => (Effect::Idempotent, NeedsConsensus("values")),
        Command::Put { .. }
        | Command::UpdateValues { .. }
        | Command::Delete { .. }
        | Command::Transact { .. }
        | Command::DeletePrefix { .. }
        | Command::IfHeld { .. }
        | Command::Batch { .. } => (Effect::Once, NeedsConsensus("values")),
        Command::By { command, .. } | Command::ByLeader { command, .. } => {
            classify_command(command)
        }
    }
}
