//! The interface of an invariant, and what it sees of the world.

use zlayer_core::liveness::LivenessLimits;
use zlayer_core::record::NodeId;
use zlayer_lease::ttl::AdaptiveTtlConfig;

use crate::Ms;
use crate::fact::Fact;
use crate::scenario::Scenario;
use crate::server_time::ServerTime;

/// Settings that the world is judged by: those without any planted bug.
#[derive(Debug, Clone)]
pub(crate) struct Rules {
    pub(crate) config: AdaptiveTtlConfig,
    pub(crate) limits: LivenessLimits,
    pub(crate) scenario: Scenario,
}

/// Time and rules that an invariant sees beside the fact.
pub(super) struct Context<'a> {
    pub(super) now: Ms,
    pub(super) server_time: &'a ServerTime,
    pub(super) rules: &'a Rules,
}

/// A violation before it is dated: the node that it is about, and what was seen.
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
    /// Return the peaks that it measured, if it measures any.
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
