//! Kinds of faults, and how often each scenario has them.

use crate::Ms;
use crate::rng::{SimRng, Stream};

const SECOND: Ms = 1_000;
const MINUTE: Ms = 60 * SECOND;
const HOUR: Ms = 60 * MINUTE;

/// A kind of fault. A worker fault affects a random worker.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Fault {
    /// A worker's connection is reset.
    Reset,
    /// A worker's network is cut, for 1 s to 10 min.
    Cut,
    /// A worker's process is stopped (SIGSTOP), for 0.5 s to 10 min; one time out of four right
    /// after a report.
    WorkerPause,
    /// A worker's process is killed; its kernel closes the connections. It starts again 1 s to 10
    /// min later, or never.
    Crash,
    /// A worker's host disappears without closing its connections. It may or may not return.
    Vanish,
    /// A worker's connection is reset, and its host disappears at about the time it reconnects.
    Relapse,
    /// A worker leaves and comes back later.
    Leave,
    /// A worker has a new certificate: it opens a second connection beside the old one.
    Renew,
    /// A copy of a worker's identity connects from another host, for some minutes.
    DuplicateIdentity,
    /// The server's process is stopped (SIGSTOP), for 1 s to 60 s.
    ServerPause,
    /// The server's process is stopped for 50 ms to 450 ms, too short to count as a sleep.
    Stutter,
    /// The server's host is suspended, for 13 s to 60 s: all connections time out.
    Suspend,
    /// The server's process is killed and starts again 0.2 s to 2 min later.
    Kill,
    /// The server's host loses power: no connection is closed. It is back after 20 s to 3 min.
    PowerLoss,
    /// A share of all connections is reset at once.
    MassReset,
    /// A share of all workers is stopped, or cut off, at once: for 20 s to 4 min.
    MassSilence,
    /// Commits take 0.1 s to 3 s each, for some seconds.
    SlowDisk,
    /// The log rejects proposals, for 0.1 s to 3 s.
    Overload,
    /// An entry is committed, but the response is lost.
    LostAnswer,
    /// A new worker enrols.
    Enrol,
    /// An operator removes a worker.
    Remove,
    /// The server's wall clock jumps by up to an hour, either way.
    ClockJump,
    /// A worker's connection is reset again and again, for up to half a minute.
    Flap,
}

/// All kinds of faults.
pub(crate) const FAULTS: [Fault; 23] = [
    Fault::Reset,
    Fault::Cut,
    Fault::WorkerPause,
    Fault::Crash,
    Fault::Vanish,
    Fault::Relapse,
    Fault::Leave,
    Fault::Renew,
    Fault::DuplicateIdentity,
    Fault::ServerPause,
    Fault::Stutter,
    Fault::Suspend,
    Fault::Kill,
    Fault::PowerLoss,
    Fault::MassReset,
    Fault::MassSilence,
    Fault::SlowDisk,
    Fault::Overload,
    Fault::LostAnswer,
    Fault::Enrol,
    Fault::Remove,
    Fault::ClockJump,
    Fault::Flap,
];

impl Fault {
    /// Return the mean time between two faults of this kind in a mixed world, and whether that time
    /// is per worker.
    const fn mean_interval(self) -> (Ms, bool) {
        match self {
            Self::Reset => (2 * HOUR, true),
            Self::Cut => (6 * HOUR, true),
            Self::Renew => (8 * HOUR, true),
            Self::WorkerPause | Self::Crash | Self::Relapse => (12 * HOUR, true),
            Self::Vanish | Self::Leave | Self::Flap => (24 * HOUR, true),
            Self::DuplicateIdentity => (100 * HOUR, true),
            Self::Stutter | Self::LostAnswer => (5 * MINUTE, false),
            Self::SlowDisk | Self::Enrol => (10 * MINUTE, false),
            Self::Overload => (15 * MINUTE, false),
            Self::ServerPause => (20 * MINUTE, false),
            Self::Remove => (40 * MINUTE, false),
            Self::MassReset => (45 * MINUTE, false),
            Self::ClockJump => (HOUR, false),
            Self::MassSilence => (75 * MINUTE, false),
            Self::Kill => (90 * MINUTE, false),
            Self::Suspend => (3 * HOUR, false),
            Self::PowerLoss => (6 * HOUR, false),
        }
    }
}

/// A named mix of faults.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Scenario {
    /// No faults: only heartbeats may occur, and they stay within the cap.
    Steady,
    /// Messages are lost or delayed, and connections break.
    Lossy,
    /// The server is stopped, suspended or stutters, and its disk is slow.
    Pauses,
    /// All connections are repeatedly reset together, while the server stays healthy.
    Storms,
    /// The server is killed or loses power.
    Failovers,
    /// Workers enrol, leave, crash, pause, vanish, are duplicated and removed.
    Churn,
    /// Many workers fall silent at once.
    Silences,
    /// All kinds of faults; the seed decides how often each happens, if at all.
    Mix,
}

/// All scenarios.
pub const SCENARIOS: [Scenario; 8] = [
    Scenario::Steady,
    Scenario::Lossy,
    Scenario::Pauses,
    Scenario::Storms,
    Scenario::Failovers,
    Scenario::Churn,
    Scenario::Silences,
    Scenario::Mix,
];

impl Scenario {
    /// Return the name that the command line takes.
    pub fn name(self) -> &'static str {
        match self {
            Self::Steady => "steady",
            Self::Lossy => "lossy",
            Self::Pauses => "pauses",
            Self::Storms => "storms",
            Self::Failovers => "failovers",
            Self::Churn => "churn",
            Self::Silences => "silences",
            Self::Mix => "mix",
        }
    }

    /// Find a scenario by its [`Self::name`].
    pub fn named(name: &str) -> Option<Self> {
        SCENARIOS.into_iter().find(|scenario| scenario.name() == name)
    }

    /// Return the kinds of faults of this scenario. They happen twice as often as in a mixed world.
    fn faults(self) -> &'static [Fault] {
        use Fault as F;
        match self {
            Self::Steady => &[],
            Self::Lossy => &[F::Reset, F::Cut, F::Renew],
            Self::Pauses => &[
                F::ServerPause,
                F::Stutter,
                F::Suspend,
                F::SlowDisk,
                F::Overload,
                F::LostAnswer,
                F::Crash,
            ],
            Self::Storms => &[F::MassReset, F::Reset],
            Self::Failovers => &[F::Kill, F::PowerLoss, F::Crash, F::Vanish, F::SlowDisk],
            Self::Churn => &[
                F::Reset,
                F::WorkerPause,
                F::Crash,
                F::Vanish,
                F::Relapse,
                F::Leave,
                F::Renew,
                F::DuplicateIdentity,
                F::Enrol,
                F::Remove,
                F::ClockJump,
                F::Overload,
                F::LostAnswer,
                F::Flap,
            ],
            Self::Silences => &[F::MassSilence, F::Reset, F::Relapse, F::Crash, F::Vanish],
            Self::Mix => &FAULTS,
        }
    }
}

/// Rates of all faults in one world.
#[derive(Debug, Clone)]
pub(crate) struct FaultPlan {
    /// Messages per million that are lost, together with all later messages on their connection.
    pub(crate) lost_ppm: u32,
    /// Messages per million that are late, by up to 8 s.
    pub(crate) late_ppm: u32,
    /// Mean time between two faults of each kind, in the whole world.
    pub(crate) gaps: Vec<(Fault, Ms)>,
}

impl FaultPlan {
    pub(crate) fn new(scenario: Scenario, seed: u64, workers: u32) -> Self {
        let mut rng = SimRng::new(seed, Stream::Scenario);
        let mixed = scenario == Scenario::Mix;
        let gaps = scenario.faults().iter().filter_map(|&fault| {
            // The frequency is in quarters of the usual rate. A large world has every kind of
            // fault.
            let min_frequency = if workers > 1_000 { 2 } else { 0 };
            let frequency =
                if mixed { [min_frequency, 2, 4, 4, 8][rng.below(5) as usize] } else { 8 };
            let (mean, each_worker) = fault.mean_interval();
            let share = if each_worker { u64::from(workers.max(1)) } else { 1 };
            (frequency > 0).then(|| (fault, (mean * 4 / frequency / share).max(1)))
        });
        let gaps = gaps.collect();
        let (lost_ppm, late_ppm) = match scenario {
            Scenario::Steady | Scenario::Storms => (0, 0),
            Scenario::Lossy => (5_000, 30_000),
            Scenario::Mix => (rng.below(800) as u32, rng.below(1_500) as u32),
            _ => (100, 200),
        };
        Self { lost_ppm, late_ppm, gaps }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_fault_is_listed_once_and_has_a_dedicated_scenario() {
        for (index, fault) in FAULTS.into_iter().enumerate() {
            assert_eq!(fault as usize, index, "{fault:?}");
            let families = SCENARIOS.iter().filter(|family| family.faults().contains(&fault));
            assert!(families.count() >= 2, "{fault:?} only happens in a mixed world");
        }
    }

    #[test]
    fn scenario_names_round_trip() {
        for scenario in SCENARIOS {
            assert_eq!(Scenario::named(scenario.name()), Some(scenario));
        }
        assert_eq!(Scenario::named("mixed"), None);
    }

    #[test]
    fn the_seed_selects_the_faults_of_a_mixed_world() {
        let kinds = |seed| -> Vec<_> {
            let plan = FaultPlan::new(Scenario::Mix, seed, 100);
            plan.gaps.into_iter().map(|(fault, _)| fault).collect()
        };
        assert_eq!(kinds(1), kinds(1));
        assert!((1..20).any(|seed| kinds(seed) != kinds(seed + 1)));
        assert!((1..20).all(|seed| kinds(seed).len() > 8));
    }
}
