//! Applying log entries to the control state.

use std::collections::BTreeMap;

use super::commands::ca::NewRotation;
use super::commands::identity::RedeemRequest;
use super::commands::servers::RedeemServerRequest;
use super::commands::services::ServiceChange;
use super::control_state::{Applied, State};
use super::rules;
use super::value_expiry::ExpiryTime;
use crate::access::api_token::ApiTokenRecord;
use crate::command::batch::BATCH_WRITES_MAX;
use crate::command::{Command, Entry, Outcome, Refusal};
use crate::record::{LockMode, LockWaiter, TokenRecord};

/// Return a request for a lock, which has no fence yet.
fn lock_request(holder: &str, owner: &str, ttl_ms: u64, mode: Option<LockMode>) -> LockWaiter {
    LockWaiter { holder: holder.to_owned(), owner: owner.to_owned(), ttl_ms, fence: 0, mode }
}

impl State {
    /// Apply the entry at `index` of the log. Indexes grow, with gaps where the log holds entries without a command; an
    /// index must not be applied twice.
    pub fn apply(&mut self, index: u64, entry: &Entry) -> Outcome {
        debug_assert!(index > self.entry_index(), "entry {index} after {}", self.entry_index());
        self.applied_index = index + self.extra_indexes;
        self.now = self.now.max(entry.stamp_ms);
        self.keys.forget_expired(self.now);
        match &entry.command {
            Command::Batch { writes } => match self.check_batch(&entry.command, writes) {
                Ok(()) => self.apply_batch(writes),
                Err(refusal) => self.hashed(|_| Err(refusal)),
            },
            command => self.hashed(|state| state.apply_command(command, "")),
        }
    }

    /// Apply one command at the current index, and add its outcome to the digest.
    fn hashed(&mut self, apply: impl FnOnce(&mut Self) -> Applied) -> Outcome {
        self.digest.fold(&(self.applied_index, self.now));
        let outcome = apply(self).unwrap_or_else(|refusal| Outcome::Refused { refusal });
        self.digest.fold(&outcome);
        outcome
    }

    fn check_batch(&self, batch: &Command, writes: &[Command]) -> Result<(), Refusal> {
        self.check_level(batch)?;
        let are_writes = writes.iter().all(|write| write.write_bytes().is_some());
        if are_writes && (1..=BATCH_WRITES_MAX).contains(&writes.len()) {
            return Ok(());
        }
        Err(rules::invalid("writes", format!("1 to {BATCH_WRITES_MAX} writes of values")))
    }

    /// Give each write an index of its own: watches and conditions tell writes apart by their revisions.
    fn apply_batch(&mut self, writes: &[Command]) -> Outcome {
        let mut outcomes = Vec::with_capacity(writes.len());
        for write in writes {
            if !outcomes.is_empty() {
                self.applied_index += 1;
                self.extra_indexes += 1;
            }
            outcomes.push(self.hashed(|state| state.apply_command(write, "")));
        }
        Outcome::Batch { outcomes }
    }

    #[expect(clippy::too_many_lines, reason = "one arm for each command")]
    pub(super) fn apply_command(&mut self, command: &Command, actor: &str) -> Applied {
        self.check_level(command)?;
        match command {
            Command::CreateToken {
                jti,
                name,
                expires_ms,
                role,
                uses_max,
                labels,
                labels_allowed,
                grants,
            } => self.create_token(TokenRecord {
                jti: jti.clone(),
                name: name.clone(),
                created_ms: self.now,
                expires_ms: *expires_ms,
                role: *role,
                uses_max: *uses_max,
                labels: labels.clone(),
                labels_allowed: labels_allowed.clone(),
                grants: grants.clone(),
                revoked: false,
                uses: BTreeMap::new(),
            }),
            Command::RevokeToken { jti } => self.revoke_token(jti),
            Command::Redeem { jti, name, labels, profile, certificate } => {
                self.redeem(&RedeemRequest { jti, name, labels, profile, certificate })
            }
            Command::RenewCertificate { node_id, old_key_hash, certificate } => {
                self.renew_certificate(*node_id, old_key_hash, certificate)
            }
            Command::NoteCertificate { node_id, certificate } => {
                self.note_certificate(*node_id, certificate)
            }
            Command::Transition { items } => self.transition(items),
            Command::SetDraining { node_id, draining: true, force, keep_serving, reason } => {
                self.drain(*node_id, *force, *keep_serving, reason, actor)
            }
            Command::SetDraining { node_id, draining: false, .. } => self.undrain(*node_id),
            Command::RemoveNode { node_id, force } => self.remove_node(*node_id, *force),
            Command::HoldExpiry { due, leases } => Ok(self.hold_expiry(*due, *leases)),
            Command::RedeemServer { jti, id, name, raft_addr, api_addr, certificate, levels } => {
                let id = *id;
                self.redeem_server(&RedeemServerRequest {
                    jti,
                    id,
                    name,
                    raft_addr,
                    api_addr,
                    certificate,
                    levels: *levels,
                })
            }
            Command::NoteServer { id, raft_addr, api_addr, levels } => {
                self.note_server(*id, raft_addr, api_addr, *levels)
            }
            Command::NameServer { id, name } => self.name_server(*id, name),
            Command::NoteSoftware { node_id, version, commit } => {
                self.note_software(*node_id, version, commit)
            }
            Command::NoteWorkerAddress { id, worker_addr, worker_fallback_addr } => {
                self.note_worker_address(*id, worker_addr, worker_fallback_addr)
            }
            Command::RemoveServer { id } => self.remove_server(*id),
            Command::JoinPeer { id, name, labels } => self.join_peer(*id, name, labels),
            Command::DeclareNodes { nodes } => self.declare_nodes(nodes),
            Command::Put { key, value, if_revision } => self.put(key, value, *if_revision),
            Command::Delete { key, if_revision } => self.delete(key, *if_revision),
            Command::Transact { conditions, writes } => self.transact(conditions, writes),
            Command::DeletePrefix { prefix } => self.delete_prefix(prefix),
            Command::IfHeld { lock, also_held, write } => {
                self.write_if_held(lock, also_held, write)
            }
            Command::UpdateValues { now_ms, if_held, update } => {
                self.update_values(*now_ms, if_held, update)
            }
            Command::ExpireValues { now_ms, skew_ms } => {
                self.expire_values(ExpiryTime { now_ms: *now_ms, skew_ms: *skew_ms })
            }
            Command::Batch { .. } => Err(rules::invalid("command", "a batch can't be nested")),
            Command::AcquireLock { name, holder, owner, ttl_ms, queue } => {
                self.acquire_lock(name, lock_request(holder, owner, *ttl_ms, None), *queue)
            }
            Command::AcquireInMode { name, holder, owner, ttl_ms, queue, mode } => {
                self.acquire_lock(name, lock_request(holder, owner, *ttl_ms, Some(*mode)), *queue)
            }
            Command::ReleaseLocks { items } => self.release_locks(items),
            Command::CorrectClock { to_ms } => Ok(self.correct_clock(*to_ms)),
            Command::By { actor, command } => self.apply_by(actor, command),
            Command::ByLeader { leader, is_backed, command } => {
                self.apply_by_leader((*leader, *is_backed), command, actor)
            }
            Command::Adopt { items } => Ok(self.adopt(items)),
            Command::NoteLeaders { leaders } => Ok(self.note_leaders(leaders)),
            Command::RaiseFeatureLevel { to } => self.raise_feature_level(*to),
            Command::HoldFeatureLevel { held } => Ok(self.hold_feature_level(*held)),
            Command::SetCordoned { node_id, cordoned } => self.set_cordoned(*node_id, *cordoned),
            Command::SetLabels { node_id, set, unset } => self.set_labels(*node_id, set, unset),
            Command::SetName { node_id, name } => self.set_name(*node_id, name),
            Command::SetGrants { node_id, add, remove } => self.set_grants(*node_id, add, remove),
            Command::PutProject { project, if_revision } => self.put_project(project, *if_revision),
            Command::RemoveProject { name } => self.remove_project(name),
            Command::NoteUpload { project, sha256 } => self.note_upload(project, sha256),
            Command::CreateApiToken { name, scope, grants, project, user, secret } => self
                .create_api_token(ApiTokenRecord {
                    name: name.clone(),
                    scope: *scope,
                    grants: grants.clone(),
                    created_ms: self.now,
                    project: project.clone(),
                    user: user.clone(),
                    secret: secret.clone(),
                    previous: Vec::new(),
                }),
            Command::RotateApiToken { name, secret, keep_until_ms } => {
                self.rotate_api_token(name, secret.clone(), *keep_until_ms)
            }
            Command::RevokeApiToken { name } => self.revoke_api_token(name),
            Command::PutSecret { name, value } => self.put_secret(name, value, actor),
            Command::PutSecrets { values } => self.put_secrets(values, actor),
            Command::SwitchVolumes { node_id, slots } => self.switch_volumes(*node_id, slots),
            Command::RemoveVolume { service, slot, name } => {
                self.remove_volume(service, *slot, name)
            }
            Command::ChangeVolumes { service, slot, token, change } => {
                self.change_volumes((service, *slot), *token, change)
            }
            Command::NoteDisks { disks } => self.note_disks(disks),
            Command::RemoveSecret { name } => self.remove_secret(name),
            Command::NoteIncident { node_id, incident } => {
                Ok(self.note_incident(*node_id, incident))
            }
            Command::ClaimNode { node_id, epoch, holder, machine } => {
                self.claim_node(*node_id, (*epoch, *holder), *machine)
            }
            Command::RefuseMachine { node_id, machine, address } => {
                self.refuse_machine(*node_id, *machine, address)
            }
            Command::ChooseMachine { node_id, choice } => self.choose_machine(*node_id, *choice),
            Command::Readmit { jti, node_id, old_key_hash, certificate } => {
                self.readmit(jti, *node_id, old_key_hash, certificate)
            }
            Command::NoteAccess { node_id, detail } => Ok(self.note_access(*node_id, detail)),
            Command::NoteServerSecret { id, hash } => self.note_server_secret(*id, hash),
            Command::StartCaRotation { previous, next, sealed_key, spread_ms } => {
                let spread_ms = *spread_ms;
                self.start_ca_rotation(&NewRotation { previous, next, sealed_key, spread_ms })
            }
            Command::AdvanceCaRotation { stage } => self.advance_ca_rotation(*stage),
            Command::CancelCaRotation {} => self.cancel_ca_rotation(),
            Command::NoteServerCa { id, stage } => Ok(self.note_server_ca(*id, *stage)),
            Command::ConfirmCertificates { node_ids } => Ok(self.confirm_certificates(node_ids)),
            Command::NoteInventory { node_id, inventory } => {
                self.note_inventory(*node_id, inventory.as_ref())
            }
            Command::ChangeApplication { name, if_revision, change } => {
                self.change_application((name, *if_revision), change, actor)
            }
            Command::ChangeService { name, if_revision, verb, step } => {
                let change = ServiceChange { name, if_revision: *if_revision, verb, step, actor };
                self.change_service(&change)
            }
        }
    }

    fn apply_by(&mut self, actor: &str, command: &Command) -> Applied {
        if matches!(command, Command::By { .. }) {
            return Err(rules::invalid("command", "has an actor already"));
        }
        rules::check_actor(actor)?;
        let before = self.revision();
        let outcome = self.apply_command(command, actor)?;
        self.digest.fold(actor);
        self.events.attribute(before, actor);
        Ok(outcome)
    }
}
