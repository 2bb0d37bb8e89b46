//! Faults of machines, daemons, guards and connections.

use super::bug::ServiceBug;
use super::daemon::Daemon;
use super::host::Host;
use crate::Ms;
use crate::rng::SimRng;

/// What happened to a machine.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Fault {
    /// The power went: everything on it is gone.
    HostLost,
    /// The daemon was killed; the guard and the replicas go on.
    DaemonKilled,
    /// The guard was killed, and all replicas with it.
    GuardKilled,
    /// Nothing goes through the network.
    CutOff,
    /// The daemon has little time from now on, or again.
    Slowed,
}

/// Draw a fault and let it happen.
pub(super) fn inject(host: &mut Host, now: Ms, bug: Option<ServiceBug>, rng: &mut SimRng) -> Fault {
    let ends_at = now + rng.skewed(500, 60_000);
    match rng.below(10) {
        0 | 1 => {
            host.guard.die();
            host.daemon = None;
            host.starts_at = ends_at;
            Fault::HostLost
        }
        2..=4 => {
            host.daemon = None;
            host.starts_at = ends_at;
            Fault::DaemonKilled
        }
        5 | 6 => {
            if bug == Some(ServiceBug::GuardDeathUnseen)
                && let Some(daemon) = &mut host.daemon
            {
                daemon.stale_replicas =
                    daemon.reported.iter().flat_map(|report| report.replicas.clone()).collect();
            }
            host.guard.die();
            Fault::GuardKilled
        }
        7 | 8 => {
            host.cut_until = ends_at;
            Fault::CutOff
        }
        _ => {
            host.is_slow = !host.is_slow;
            Fault::Slowed
        }
    }
}

/// Start the daemon again when its time has come.
pub(super) fn restart(host: &mut Host, now: Ms, bug: Option<ServiceBug>) {
    if host.daemon.is_none() && now >= host.starts_at {
        host.daemon = Some(Daemon::start(&host.guard, bug));
    }
}
