//! The stages of the candidate: the link that will take over the session.

use std::sync::Arc;

use zlayer_core::time::MonoMs;
use zlayer_wire::v1::Resources;

use super::messages::LinkId;

/// A candidate's stage, which ends at `until`.
#[derive(Debug)]
pub(super) enum Candidate {
    Waiting { until: MonoMs },
    Dialling { link: LinkId, server: Arc<str>, identity: u64, until: MonoMs },
    HelloSent(HelloSent),
}

/// A link whose hello is sent and not answered yet.
#[derive(Debug)]
pub(super) struct HelloSent {
    pub(super) link: LinkId,
    pub(super) server: Arc<str>,
    pub(super) identity: u64,
    pub(super) until: MonoMs,
    pub(super) sent: MonoMs,
    pub(super) resources: Option<Resources>,
    /// Number of the replica report that the hello carries.
    pub(super) replicas: u64,
    pub(super) leaving: bool,
}

impl Candidate {
    pub(super) fn waiting(until: MonoMs) -> Self {
        Self::Waiting { until }
    }

    pub(super) fn until(&self) -> MonoMs {
        match self {
            Self::Waiting { until } | Self::Dialling { until, .. } => *until,
            Self::HelloSent(hello) => hello.until,
        }
    }

    pub(super) fn link(&self) -> Option<LinkId> {
        match self {
            Self::Waiting { .. } => None,
            Self::Dialling { link, .. } => Some(*link),
            Self::HelloSent(hello) => Some(hello.link),
        }
    }

    pub(super) fn server(&self) -> Option<&Arc<str>> {
        match self {
            Self::Waiting { .. } => None,
            Self::Dialling { server, .. } => Some(server),
            Self::HelloSent(hello) => Some(&hello.server),
        }
    }

    /// Whether the candidate has sent its hello.
    pub(super) fn has_sent_hello(&self) -> bool {
        matches!(self, Self::HelloSent(_))
    }
}
