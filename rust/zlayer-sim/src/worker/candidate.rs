//! The link that is to become the primary.

use super::messages::LinkId;
use crate::Ms;

/// Stage of the candidate link. `until` is the stage's deadline.
#[derive(Debug, Clone, Copy)]
pub(super) enum Candidate {
    Waiting { until: Ms },
    Dialling { link: LinkId, identity: u32, until: Ms },
    Greeting { link: LinkId, identity: u32, until: Ms, sent: Ms, leaving: bool },
}

impl Candidate {
    pub(super) fn until(&self) -> Ms {
        match *self {
            Self::Waiting { until }
            | Self::Dialling { until, .. }
            | Self::Greeting { until, .. } => until,
        }
    }

    pub(super) fn link(&self) -> Option<LinkId> {
        match *self {
            Self::Waiting { .. } => None,
            Self::Dialling { link, .. } | Self::Greeting { link, .. } => Some(link),
        }
    }
}
