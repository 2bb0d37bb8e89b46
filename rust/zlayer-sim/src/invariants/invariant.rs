//! The `Invariant` trait, and the context that an invariant receives with each fact.

use zlayer_core::liveness::LivenessLimits;
use zlayer_core::record::NodeId;
use zlayer_lease::ttl::AdaptiveTtlConfig;

use crate::Ms;
use crate::fact::Fact;
use crate::scenario::Scenario;
use crate::server_time::ServerTime;

/// The settings that the invariants check against. Planted bugs do not change them.
#[derive(Debug, Clone)]
pub(crate) struct Rules {
    pub(crate) config: AdaptiveTtlConfig,
    pub(crate) limits: LivenessLimits,
    pub(crate) scenario: Scenario,
}

/// The time and the rules, passed to an invariant with each fact.
pub(super) struct Context<'a> {
    pub(super) now: Ms,
    pub(super) server_time: &'a ServerTime,
    pub(super) rules: &'a Rules,
}

/// A violation as an invariant reports it: the node concerned, and a description.
pub(super) struct Breach {
    pub(super) node: Option<NodeId>,
    pub(super) message: String,
}

pub(super) type CheckResult = Result<(), Breach>;

pub(super) fn violation(node: impl Into<Option<NodeId>>, message: String) -> CheckResult {
    Err(Breach { node: node.into(), message })
}

/// One property that must hold in every world.
pub(super) trait Invariant {
    fn name(&self) -> &'static str;
    fn observe(&mut self, context: &Context<'_>, fact: &Fact) -> CheckResult;
    /// Return the peak rates that this invariant has measured, if any.
    fn peaks(&self) -> Option<Peaks> {
        None
    }
}

/// Highest counts within any second.
#[derive(Debug, Default, Clone, Copy, PartialEq, Eq)]
pub(crate) struct Peaks {
    pub(crate) planned: u64,
    pub(crate) paced: u64,
    pub(crate) beats: u64,
    pub(crate) hellos: u64,
}
