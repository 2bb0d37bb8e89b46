//! The current leader and term.

/// Id of one leadership. A term has at most one leader at a time, and may have several one after another.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct LeaderId {
    /// Term; grows with every election.
    pub term: u64,
    /// Id of the node that leads.
    pub node: u64,
}

/// The leadership, as this server knows it.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct Leadership {
    /// Newest term that this server knows.
    pub term: u64,
    /// Id of the leader; `None` while none is known.
    pub leader: Option<u64>,
    /// This server's own leadership; set while it leads and a quorum has recently confirmed that.
    /// The leader may then prepare decisions. An important decision is first confirmed
    /// ([`crate::ControlLog::confirm_leader`]), and then proposed for this leadership only
    /// ([`crate::ControlLog::propose_if_leader`]).
    pub own: Option<LeaderId>,
}
