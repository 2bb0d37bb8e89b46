//! Rules of the machines that claim a node. [`crate::node::machine`] decides on a claim.

use std::net::IpAddr;
use std::sync::Arc;

use crate::command::{Outcome, Refusal};
use crate::events::record::EventKind;
use crate::node::machine::{Machine, MachineChoice, OtherMachine, Standing};
use crate::record::NodeId;
use crate::state::control_state::{Applied, State};
use crate::state::rules;

impl State {
    /// Record a node's machine, unless the node's machine or liveness has changed since the claim
    /// was decided.
    pub(in crate::state) fn claim_node(
        &mut self,
        node_id: NodeId,
        (epoch, holder): (u64, Option<Machine>),
        machine: Machine,
    ) -> Applied {
        let node = self.nodes.get_mut(&node_id).ok_or(Refusal::NodeNotFound { node_id })?;
        if node.machine != holder || (holder.is_some() && node.epoch != epoch) {
            return Ok(Outcome::Done);
        }
        let node = Arc::make_mut(node);
        node.machine = Some(machine);
        self.digest.fold(&(node_id, machine));
        let has_volumes = || self.volumes.slots().any(|(.., slot)| slot.node == node_id);
        let Some(former) = holder.filter(|holder| holder.id != machine.id && has_volumes()) else {
            return Ok(Outcome::Done);
        };
        let other = node.other_machine.as_deref();
        if other.is_none_or(|other| other.standing == Standing::Former) {
            let has_returned = other.is_some_and(|other| other.machine.id == machine.id);
            let standing = if has_returned { Standing::Disputed } else { Standing::Former };
            let address = node.address().unwrap_or_default().to_owned();
            node.other_machine =
                Some(Box::new(OtherMachine { machine: former, address, standing }));
            self.digest.fold(&node.other_machine);
        }
        let detail = "it has another machine id; if its disk is a copy, its volumes may be old";
        self.record_event(EventKind::MachineChanged, Some(node_id), None, detail);
        Ok(Outcome::Done)
    }

    /// Record that a second machine has claimed a node. Further claims cause no event until an
    /// administrator has chosen.
    pub(in crate::state) fn refuse_machine(
        &mut self,
        node_id: NodeId,
        machine: Machine,
        address: &str,
    ) -> Applied {
        if address.parse::<IpAddr>().is_err() {
            return Err(rules::invalid("address", "an IP address"));
        }
        let node = self.nodes.get_mut(&node_id).ok_or(Refusal::NodeNotFound { node_id })?;
        if node.machine.is_none_or(|holder| holder.is_same(machine)) {
            return Ok(Outcome::Done);
        }
        let is_new_dispute = node.dispute().is_none();
        let refused =
            OtherMachine { machine, address: address.to_owned(), standing: Standing::Disputed };
        self.digest.fold(&(node_id, &refused));
        Arc::make_mut(node).other_machine = Some(Box::new(refused));
        if is_new_dispute {
            let detail = format!("a second machine, at {address}, claimed it and was refused");
            self.record_event(EventKind::IdentityCopied, Some(node_id), None, &detail);
        }
        Ok(Outcome::Done)
    }

    /// Decide which of two machines is the node. The other machine stays rejected.
    pub(in crate::state) fn choose_machine(
        &mut self,
        node_id: NodeId,
        choice: MachineChoice,
    ) -> Applied {
        let node = self.nodes.get_mut(&node_id).ok_or(Refusal::NodeNotFound { node_id })?;
        let (Some(mut holder), Some(mut refused)) = (node.machine, node.other_machine.clone())
        else {
            let reason = format!("no second machine has claimed node {node_id} ({})", node.name);
            return Err(rules::invalid("node_id", reason));
        };
        let detail = match choice {
            MachineChoice::Current if refused.standing == Standing::Rejected => {
                return Ok(Outcome::Done);
            }
            MachineChoice::Current => "the current machine",
            MachineChoice::Refused => {
                std::mem::swap(&mut holder, &mut refused.machine);
                node.address().unwrap_or_default().clone_into(&mut refused.address);
                "the machine that was refused"
            }
        };
        refused.standing = Standing::Rejected;
        self.digest.fold(&(node_id, holder, &refused));
        let node = Arc::make_mut(node);
        node.machine = Some(holder);
        node.other_machine = Some(refused);
        self.record_event(EventKind::MachineChosen, Some(node_id), None, detail);
        Ok(Outcome::Done)
    }
}
