//! Memberships as records with named fields, for the log, snapshots and messages.

use std::collections::{BTreeMap, BTreeSet};

use serde::{Deserialize, Serialize};

use super::log_position::LogPosition;
use super::types::{Membership, StoredMembership};
use crate::codec::CodecError;
use crate::peer::Peer;

/// A membership: its voter sets (two during a change), and all servers, including learners.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub(crate) struct MembershipRecord {
    pub(crate) configs: Vec<BTreeSet<u64>>,
    pub(crate) peers: BTreeMap<u64, Peer>,
}

impl MembershipRecord {
    pub(crate) fn from_membership(membership: &Membership) -> Self {
        Self {
            configs: membership.get_joint_config().clone(),
            peers: membership.nodes().map(|(id, peer)| (*id, peer.clone())).collect(),
        }
    }

    pub(crate) fn into_membership(self) -> Result<Membership, CodecError> {
        Membership::new(self.configs, self.peers).map_err(|error| error.to_string())
    }
}

/// A membership with the position of its entry.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub(crate) struct StoredMembershipRecord {
    pub(crate) at: Option<LogPosition>,
    pub(crate) members: MembershipRecord,
}

impl StoredMembershipRecord {
    pub(crate) fn from_stored(stored: &StoredMembership) -> Self {
        Self {
            at: stored.log_id().as_ref().map(LogPosition::from_log_id),
            members: MembershipRecord::from_membership(stored.membership()),
        }
    }

    pub(crate) fn into_stored(self) -> Result<StoredMembership, CodecError> {
        let at = self.at.map(LogPosition::into_log_id);
        Ok(StoredMembership::new(at, self.members.into_membership()?))
    }
}
