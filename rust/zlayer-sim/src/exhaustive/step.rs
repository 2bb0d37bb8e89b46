//! The actions and faults of a history, and their names on the command line.

use std::fmt;
use std::str::FromStr;

use super::release::Program;
use super::shape::SIZE_MAX;

/// An operator's action, a fault, or a wait.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Step {
    /// Time passes until something changes, or until it is clear that nothing will.
    Wait,
    /// A new version is applied that asks for as much memory as the first.
    Apply(Program),
    /// Like `Apply`, but with less memory, so that a rival fits beside the new version.
    ApplySmall(Program),
    /// A good version is applied that asks for more memory than any machine has.
    ApplyOversized,
    /// A good version is applied together with `replicas: 1`.
    ApplySingle,
    /// `service rollback`.
    Rollback,
    /// `service restart`.
    Restart,
    /// A secret of the service and of its dependant changes, which makes their replicas stale.
    Secret,
    Scale(u8),
    Rebalance,
    /// An update is paused.
    Pause,
    /// A paused or held update is resumed.
    Resume,
    /// `volume export --stop` of slot 0.
    Export,
    /// The server that exports or moves a volume dies.
    AbortCopy,
    /// A rival asks for a large share of every machine.
    Submit(Rival),
    /// The rivals are removed.
    RemoveRivals,
    /// The dependant's new replicas are unhealthy until the fault ends.
    BreakDependant,
    /// The quota falls below what one replica needs.
    LowerQuota,
    NewLeader,
    /// All machines lose their connections.
    CutAll,
    /// All faults end.
    Heal,
    /// All cordons and drains end, and labels and the quota are restored.
    Reopen,
    /// An action or a fault on the machine with this index.
    On(u8, NodeStep),
}

/// A workload that competes with the service under test.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub(crate) enum Rival {
    Service,
    /// A job whose tasks never finish.
    Job,
}

impl Rival {
    /// Return the rival's name. Both names sort before that of the service under test, so rivals
    /// win ties.
    pub(super) fn name(self) -> &'static str {
        match self {
            Self::Service => "api",
            Self::Job => "report",
        }
    }
}

/// An action or a fault on one machine.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum NodeStep {
    Cordon,
    Drain,
    DrainKeepServing,
    /// The machine loses the label that the service selects.
    Relabel,
    /// The volume of slot 0 is moved here.
    MoveTo,
    /// The connection breaks, and the replicas keep running. The worker is silent at first, and
    /// lost once its lease expires.
    Cut,
    /// Like `Cut`, but the replicas die too.
    PowerOff,
    /// The daemon announces a restart, and comes back automatically.
    Restart,
    /// The probes of the healthy replicas start to fail.
    Unhealthy,
    /// The first serving replica exits, and exits again shortly after each restart.
    CrashLoop,
    /// The first serving replica exits once, and its worker restarts it.
    Exit,
    /// The first serving replica ends, and its worker does not restart it.
    End,
    /// A file goes missing, so that every replica which starts here from now on keeps exiting.
    Break,
    /// The worker hangs, but keeps renewing its lease.
    Stall,
    /// The worker asks for its replicas to be moved, stops those that remain, and leaves.
    ShutDown,
    /// A firewall starts to drop the packets of the machine's tunnel.
    Block,
    /// The machine's faults end, while another machine stays faulty.
    Back,
}

const STEPS: [(&str, Step); 31] = [
    ("wait", Step::Wait),
    ("good", Step::Apply(Program::Good)),
    ("slow", Step::Apply(Program::Slow)),
    ("crashing", Step::Apply(Program::Crashing)),
    ("flaky", Step::Apply(Program::Flaky)),
    ("migrating", Step::Apply(Program::Migrating)),
    ("unfetchable", Step::Apply(Program::Unfetchable)),
    ("small", Step::ApplySmall(Program::Good)),
    ("small-crashing", Step::ApplySmall(Program::Crashing)),
    ("oversized", Step::ApplyOversized),
    ("rollback", Step::Rollback),
    ("restart", Step::Restart),
    ("secret", Step::Secret),
    ("scale:1", Step::Scale(1)),
    ("scale:2", Step::Scale(2)),
    ("scale:3", Step::Scale(3)),
    ("good-single", Step::ApplySingle),
    ("rebalance", Step::Rebalance),
    ("pause", Step::Pause),
    ("resume", Step::Resume),
    ("export", Step::Export),
    ("abort-copy", Step::AbortCopy),
    ("second-service", Step::Submit(Rival::Service)),
    ("job", Step::Submit(Rival::Job)),
    ("remove-rivals", Step::RemoveRivals),
    ("break-dependant", Step::BreakDependant),
    ("lower-quota", Step::LowerQuota),
    ("new-leader", Step::NewLeader),
    ("cut-all", Step::CutAll),
    ("heal", Step::Heal),
    ("reopen", Step::Reopen),
];

const NODE_STEPS: [(&str, NodeStep); 17] = [
    ("cordon", NodeStep::Cordon),
    ("drain", NodeStep::Drain),
    ("keep-serving", NodeStep::DrainKeepServing),
    ("relabel", NodeStep::Relabel),
    ("move-to", NodeStep::MoveTo),
    ("cut", NodeStep::Cut),
    ("off", NodeStep::PowerOff),
    ("restart", NodeStep::Restart),
    ("unhealthy", NodeStep::Unhealthy),
    ("crash-loop", NodeStep::CrashLoop),
    ("exit", NodeStep::Exit),
    ("end", NodeStep::End),
    ("break", NodeStep::Break),
    ("stall", NodeStep::Stall),
    ("shut-down", NodeStep::ShutDown),
    ("block", NodeStep::Block),
    ("back", NodeStep::Back),
];

/// Return the name of the machine with this index.
pub(super) fn machine_name(index: u8) -> char {
    char::from(b'a' + index)
}

impl Step {
    pub(super) fn all() -> impl Iterator<Item = Self> {
        Self::named().map(|(_, step)| step)
    }

    fn named() -> impl Iterator<Item = (&'static str, Self)> {
        let on = |index| NODE_STEPS.map(|(name, step)| (name, Self::On(index, step)));
        STEPS.into_iter().chain((0..SIZE_MAX).flat_map(on))
    }
}

impl fmt::Display for Step {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let (name, _) = Self::named().find(|(_, step)| step == self).ok_or(fmt::Error)?;
        match self {
            Self::On(index, _) => write!(f, "{name}:{}", machine_name(*index)),
            _ => f.write_str(name),
        }
    }
}

/// A sequence of steps, written as `off:a,wait,scale:1`.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct History(pub(super) Vec<Step>);

impl History {
    /// Return the key by which histories are compared: the number of actions and faults, then the
    /// number of steps including waits.
    pub(super) fn length(&self) -> (usize, usize) {
        (self.0.iter().filter(|step| **step != Step::Wait).count(), self.0.len())
    }
}

impl fmt::Display for History {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.0.iter().map(Step::to_string).collect::<Vec<_>>().join(","))
    }
}

impl FromStr for History {
    type Err = String;

    fn from_str(text: &str) -> Result<Self, String> {
        let parse = |word: &str| {
            Step::all().find(|step| step.to_string() == word).ok_or_else(|| {
                format!("there is no step {word:?}; the steps are {}", Self(Step::all().collect()))
            })
        };
        text.split_terminator(',').map(parse).collect::<Result<_, _>>().map(Self)
    }
}
