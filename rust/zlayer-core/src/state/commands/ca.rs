//! Rules of a CA rotation: how it starts, which members must catch up before it advances, and how
//! it ends.

use std::collections::BTreeSet;
use std::sync::Arc;

use crate::advice::{Advice, AdviceVerb};
use crate::command::{Outcome, Refusal};
use crate::events::record::EventKind;
use crate::record::ca_rotation::{CaRotation, CaStage, CaWaiting};
use crate::record::{NodeId, NodeRecord};
use crate::state::control_state::{Applied, State};
use crate::state::rules;
use crate::time::UnixMs;

/// Time after its expiry for which a certificate can still be renewed, in milliseconds. This
/// matches the Enrollment service.
const RENEWABLE_MS: u64 = 7 * 24 * 3_600_000;

/// Maximum size in bytes of a certificate or a sealed key. Ours have about 700.
const TEXT_MAX: usize = 4_096;

/// Safety margin after the servers apply a rotation stage, in milliseconds. A join token that is
/// recorded within the margin may have been signed before that stage. The margin is longer than a
/// proposal takes.
const TOKEN_MARGIN_MS: u64 = 10_000;

/// Longest period over which members may spread their certificate renewals, in milliseconds. This
/// is half the lifetime of a worker's certificate.
const SPREAD_MS_MAX: u64 = 12 * 3_600_000;

/// The fields of [`crate::command::Command::StartCaRotation`].
pub(in crate::state) struct NewRotation<'a> {
    pub(in crate::state) previous: &'a str,
    pub(in crate::state) next: &'a str,
    pub(in crate::state) sealed_key: &'a str,
    pub(in crate::state) spread_ms: u64,
}

fn no_rotation_error() -> Refusal {
    rules::invalid("ca", "no rotation is at this stage")
}

/// Check the certificates, the sealed key and the spread of a rotation.
pub(in crate::state) fn check_rotation(rotation: &CaRotation) -> Result<(), Refusal> {
    for (field, text) in [
        ("previous", &rotation.previous),
        ("next", &rotation.next),
        ("sealed_key", &rotation.sealed_key),
    ] {
        if !(1..=TEXT_MAX).contains(&text.len()) || !text.is_ascii() {
            return Err(rules::invalid(field, format!("1 to {TEXT_MAX} characters of ASCII")));
        }
    }
    if rotation.spread_ms > SPREAD_MS_MAX {
        return Err(rules::invalid("spread_ms", format!("at most {SPREAD_MS_MAX}")));
    }
    Ok(())
}

impl State {
    /// Return the CA rotation in progress, if any.
    pub fn ca_rotation(&self) -> Option<&CaRotation> {
        self.ca_rotation.as_deref()
    }

    /// Return the PEM certificate of the CA that was in use when the last rotation ended; empty if
    /// there was no rotation.
    pub fn ca_certificate(&self) -> &str {
        &self.ca_certificate
    }

    /// Return what blocks the rotation from advancing to its next stage. O(nodes).
    pub fn ca_waiting(&self) -> CaWaiting {
        let Some(rotation) = self.ca_rotation() else { return CaWaiting::default() };
        let nodes = self.identities().filter(|node| {
            !rotation.confirmed.contains(&node.id) && self.can_use_certificate(node)
        });
        let knows_next = |created: UnixMs| {
            rotation.taken_ms.is_some_and(|taken| created.0 > taken.0 + TOKEN_MARGIN_MS)
        };
        let tokens = self.tokens().filter(|token| {
            rotation.stage == CaStage::Trust
                && !knows_next(token.created_ms)
                && !token.revoked
                && self.now < token.expires_ms
                && (token.uses.len() as u64) < u64::from(token.uses_max)
        });
        CaWaiting {
            servers: self.servers_before_stage(rotation).collect(),
            nodes: nodes.map(|node| node.id).collect(),
            tokens: tokens.map(|token| token.jti.clone()).collect(),
        }
    }

    /// If a rotation is waiting for this node or client to renew its certificate, return the time
    /// within which it must do so, in milliseconds. `not_after` is the expiry of its current
    /// certificate.
    pub fn renewal_due(&self, id: NodeId, not_after: UnixMs) -> Option<u64> {
        let rotation = self.ca_rotation()?;
        let has_followed = rotation.confirmed.contains(&id) || self.is_unconfirmed(id, not_after);
        (self.all_servers_reached_ca_stage() && !has_followed).then_some(rotation.spread_ms)
    }

    /// Return whether every server has applied the rotation's current stage, so that all new
    /// certificates belong to that stage.
    pub fn all_servers_reached_ca_stage(&self) -> bool {
        self.ca_rotation()
            .is_some_and(|rotation| self.servers_before_stage(rotation).next().is_none())
    }

    fn servers_before_stage<'a>(
        &'a self,
        rotation: &'a CaRotation,
    ) -> impl Iterator<Item = NodeId> + 'a {
        let servers = self.servers().filter(|server| !server.removed);
        servers.map(|server| server.id).filter(|id| !rotation.servers.contains(id))
    }

    /// Whether a machine may still connect with its certificate, or renew it.
    fn can_use_certificate(&self, node: &NodeRecord) -> bool {
        node.certificates
            .iter()
            .any(|certificate| self.now.0 < certificate.not_after_ms.0.saturating_add(RENEWABLE_MS))
    }

    pub(in crate::state) fn start_ca_rotation(&mut self, new: &NewRotation<'_>) -> Applied {
        if let Some(rotation) = self.ca_rotation() {
            // A retry after a lost response.
            let is_same = rotation.next == new.next;
            let status = Advice::new(AdviceVerb::CaStatus, "");
            let reason = format!("a rotation is under way: {status} shows what it is waiting for");
            return if is_same { Ok(Outcome::Done) } else { Err(rules::invalid("ca", reason)) };
        }
        if ![new.previous, ""].contains(&self.ca_certificate.as_str()) {
            let reason =
                "the signing CA has changed and this server has not caught up yet; try again";
            return Err(rules::invalid("previous", reason));
        }
        let rotation = CaRotation {
            stage: CaStage::Trust,
            started_ms: self.now,
            previous: new.previous.to_owned(),
            next: new.next.to_owned(),
            sealed_key: new.sealed_key.to_owned(),
            spread_ms: new.spread_ms,
            servers: BTreeSet::new(),
            taken_ms: None,
            renewed: BTreeSet::new(),
            confirmed: BTreeSet::new(),
        };
        check_rotation(&rotation)?;
        self.record_rotation("started: all members are told to trust the next CA", Some(rotation));
        Ok(Outcome::Done)
    }

    /// Advance to the next stage, without waiting for nodes and clients that have not renewed yet.
    pub(in crate::state) fn advance_ca_rotation(&mut self, from: CaStage) -> Applied {
        let Some(rotation) = self.ca_rotation().filter(|rotation| rotation.stage == from) else {
            return Err(no_rotation_error());
        };
        let mut rotation = rotation.clone();
        if let Some(id) = self.servers_before_stage(&rotation).next() {
            let reason = format!("server {id} has not followed: start it, or remove it");
            return Err(rules::invalid("ca", reason));
        }
        match from {
            CaStage::Trust => {
                rotation.stage = CaStage::Sign;
                rotation.servers.clear();
                rotation.taken_ms = None;
                rotation.renewed.clear();
                rotation.confirmed.clear();
                self.record_rotation("the next CA signs", Some(rotation));
            }
            CaStage::Sign => {
                self.ca_certificate = rotation.next;
                self.record_rotation("ended: the old CA is trusted no more", None);
            }
        }
        Ok(Outcome::Done)
    }

    /// Cancel the rotation and keep the previous CA. This is possible only before the next CA has
    /// signed.
    pub(in crate::state) fn cancel_ca_rotation(&mut self) -> Applied {
        match self.ca_rotation() {
            Some(rotation) if rotation.stage == CaStage::Trust => {
                self.ca_certificate = rotation.previous.clone();
                self.record_rotation("cancelled: the next CA is trusted no more", None);
                Ok(Outcome::Done)
            }
            Some(_) => {
                Err(rules::invalid("ca", "the next CA is already signing: let the rotation finish"))
            }
            None => Err(no_rotation_error()),
        }
    }

    /// Record that a server has applied a stage. A report for another stage is ignored.
    pub(in crate::state) fn note_server_ca(&mut self, id: NodeId, stage: CaStage) -> Outcome {
        if let Some(rotation) = &mut self.ca_rotation
            && rotation.stage == stage
            && !rotation.servers.contains(&id)
        {
            Arc::make_mut(rotation).servers.insert(id);
            self.digest.fold(&("server_ca", id));
        }
        if self.all_servers_reached_ca_stage()
            && let Some(rotation) = &mut self.ca_rotation
            && rotation.taken_ms.is_none()
        {
            Arc::make_mut(rotation).taken_ms = Some(self.now);
        }
        Outcome::Done
    }

    /// Record that a node or client is issued a new certificate.
    pub(in crate::state) fn record_renewal(&mut self, id: NodeId) {
        if self.all_servers_reached_ca_stage()
            && let Some(rotation) = &mut self.ca_rotation
            && !rotation.renewed.contains(&id)
        {
            Arc::make_mut(rotation).renewed.insert(id);
            self.digest.fold(&("renewed", id));
        }
    }

    /// Return whether a node or client whose certificate expires at `not_after` has renewed it for
    /// the rotation, but is not yet recorded as confirmed.
    pub fn is_unconfirmed(&self, id: NodeId, not_after: UnixMs) -> bool {
        let newest = self.identity(id).and_then(|node| node.certificates.last());
        let follows = |rotation: &CaRotation| {
            rotation.renewed.contains(&id) && !rotation.confirmed.contains(&id)
        };
        self.ca_rotation().is_some_and(follows)
            && newest.is_some_and(|certificate| certificate.not_after_ms == not_after)
    }

    /// Record that nodes and clients have connected with their newest certificates.
    pub(in crate::state) fn confirm_certificates(&mut self, ids: &[NodeId]) -> Outcome {
        if let Some(rotation) = &mut self.ca_rotation {
            let rotation = Arc::make_mut(rotation);
            let followed = ids.iter().copied().filter(|id| rotation.renewed.contains(id));
            rotation.confirmed.extend(followed);
            self.digest.fold(&("confirmed", ids));
        }
        Outcome::Done
    }

    fn record_rotation(&mut self, detail: &str, rotation: Option<CaRotation>) {
        self.digest.fold(&rotation);
        self.ca_rotation = rotation.map(Arc::new);
        self.record_event(EventKind::CaRotation, None, None, detail);
    }
}
