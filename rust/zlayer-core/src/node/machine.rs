//! Decides which machine owns a node's identity when copies of a worker's data directory claim the
//! same node.
//!
//! The node's record names the machine, so every server knows it, even after a leader change.

use serde::{Deserialize, Serialize};

use crate::names::hash::stable_hash;

/// Hashes that identify where a worker runs. They detect accidental copies but are not a security
/// measure, because a copy has the node's key.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema), schemars(rename = "NodeMachine"))]
#[serde(deny_unknown_fields)]
pub struct Machine {
    /// Hash of the machine id, which a clone may have kept.
    pub id: u32,
    /// Hash of the boot id.
    pub boot: u32,
    /// Hash of the data directory.
    pub folder: u32,
    /// Hash of the IP addresses from which the machine claimed the node.
    pub address: u32,
}

impl Machine {
    /// Hash the texts.
    pub fn new(id: &str, boot: &str, folder: &str, address: &str) -> Self {
        let [id, boot, folder, address] = [id, boot, folder, address].map(stable_hash);
        Self { id, boot, folder, address }
    }

    /// Whether both are the same data directory in the same boot. The directory's lock allows only
    /// one worker there.
    pub fn is_same(self, other: Self) -> bool {
        (self.boot, self.folder) == (other.boot, other.folder)
    }

    /// Whether both have the same machine id and address, which is unlikely for two running
    /// machines.
    fn shares_host(self, other: Self) -> bool {
        (self.id, self.address) == (other.id, other.address)
    }

    /// Whether this machine resembles `other` more than `holder`, even after a reboot.
    fn is_closer_to(self, other: Self, holder: Self) -> bool {
        let is_like = |known: Self| self.shares_host(known) && self.folder == known.folder;
        self.is_same(other)
            || (self.id == other.id && self.id != holder.id)
            || (is_like(other) && !is_like(holder))
    }
}

/// The last machine other than the current one that has claimed a node.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct OtherMachine {
    /// Where the machine's worker ran.
    pub machine: Machine,
    /// The machine's IP address, for display; may be empty.
    pub address: String,
    /// The status of the machine's claim.
    pub standing: Standing,
}

/// The status of another machine's claim to a node.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Standing {
    /// The machine previously owned the node and its volumes. If it returns, its disk was probably
    /// copied, not moved.
    Former,
    /// The machine is rejected until an administrator chooses between the two.
    Disputed,
    /// The machine is rejected, because an administrator chose the other one.
    Rejected,
}

/// One of two machines that have claimed a node.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
#[serde(rename_all = "snake_case")]
pub enum MachineChoice {
    /// The machine that currently holds the node's identity.
    Current,
    /// The machine that was refused last.
    Refused,
}

/// The state of the session that a node had before a claim.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum HolderSession {
    /// The node is not `Ready`, or the claim comes from the same process.
    Gone,
    /// The node is `Ready`, and its worker has not been asked.
    Unasked,
    /// The node is `Ready`, but its worker has not answered.
    Silent,
    /// The node's worker has responded.
    Answers,
}

/// What to do about a machine that claims a node.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum ClaimStep {
    /// Open the claimant's session.
    Admit,
    /// Reject the claimant permanently.
    Refuse,
    /// Record the claimant as the node's machine.
    Record,
    /// Record the claimant as disputed, and reject it.
    Dispute,
    /// Ask the node's current worker whether it is still running.
    Ask,
}

/// Decide on the claim of `claimant`, given the machines in the node's record.
pub fn judge_claim(
    claimant: Machine,
    holder: Option<Machine>,
    other: Option<&OtherMachine>,
    session: HolderSession,
) -> ClaimStep {
    let Some(holder) = holder else { return ClaimStep::Record };
    if claimant.is_same(holder) {
        return ClaimStep::Admit;
    }
    if let Some(refused) = other.filter(|other| other.standing != Standing::Former) {
        if claimant.is_closer_to(refused.machine, holder) {
            return ClaimStep::Refuse;
        }
        // There may be further clones, so the node stays with its current machine until an
        // administrator chooses.
        let is_holder =
            claimant.shares_host(holder) || claimant.is_closer_to(holder, refused.machine);
        if refused.standing == Standing::Disputed && !is_holder {
            return ClaimStep::Dispute;
        }
    }
    let has_rebooted = claimant.shares_host(holder) && claimant.boot != holder.boot;
    match session {
        HolderSession::Answers => ClaimStep::Dispute,
        HolderSession::Gone => ClaimStep::Record,
        HolderSession::Silent if has_rebooted => ClaimStep::Record,
        // A silent worker may be on its way to another server. If it is not, its node soon ceases
        // to be `Ready`.
        HolderSession::Silent | HolderSession::Unasked => ClaimStep::Ask,
    }
}

#[cfg(test)]
mod tests {
    use super::ClaimStep::{Admit, Ask, Dispute, Record, Refuse};
    use super::HolderSession::{Answers, Gone, Silent, Unasked};
    use super::*;

    const HOLDER: Machine = Machine { id: 1, boot: 1, folder: 1, address: 1 };
    const COPY: Machine = Machine { folder: 2, ..HOLDER };
    const CLONE: Machine = Machine { boot: 2, address: 2, ..HOLDER };
    const CLONE_WITH_OWN_ID: Machine = Machine { id: 2, ..CLONE };

    fn rebooted(machine: Machine) -> Machine {
        Machine { boot: 9, ..machine }
    }

    #[test]
    fn only_a_restart_or_a_reboot_is_admitted_while_the_holder_may_still_run() {
        for (claimant, steps) in [
            (Machine { address: 7, ..HOLDER }, [Admit; 4]),
            (rebooted(HOLDER), [Record, Ask, Record, Dispute]),
            (COPY, [Record, Ask, Ask, Dispute]),
            (CLONE, [Record, Ask, Ask, Dispute]),
            (CLONE_WITH_OWN_ID, [Record, Ask, Ask, Dispute]),
        ] {
            let judge = |session| judge_claim(claimant, Some(HOLDER), None, session);
            assert_eq!([Gone, Unasked, Silent, Answers].map(judge), steps, "{claimant:?}");
            assert_eq!(judge_claim(claimant, None, None, Unasked), Record);
        }
    }

    #[test]
    fn a_refused_machine_stays_out_while_the_holder_reboots() {
        for machine in [COPY, CLONE, CLONE_WITH_OWN_ID] {
            for (standing, step_for_third) in
                [(Standing::Disputed, Dispute), (Standing::Rejected, Record)]
            {
                let refused = OtherMachine { machine, address: String::new(), standing };
                let judge = |claimant| judge_claim(claimant, Some(HOLDER), Some(&refused), Gone);
                assert_eq!([machine, rebooted(machine)].map(judge), [Refuse; 2], "{machine:?}");
                assert_eq!([HOLDER, rebooted(HOLDER)].map(judge), [Admit, Record], "{machine:?}");
                let third = Machine { id: 3, boot: 3, folder: 1, address: 3 };
                assert_eq!(judge(third), step_for_third);
            }
        }
    }

    #[test]
    fn the_stored_hashes_stay_the_same() {
        let Machine { id, boot, folder, .. } = Machine::new("", "a", "foobar", "");
        assert_eq!([id, boot, folder], [0x811C_9DC5, 0xE40C_292C, 0xBF9C_F968]);
    }
}
