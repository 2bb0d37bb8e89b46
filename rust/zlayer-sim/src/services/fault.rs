//! Faults of machines, daemons, guards and connections.

use super::bug::ServiceBug;
use super::daemon::Daemon;
use super::host::Host;
use crate::Ms;
use crate::rng::SimRng;

/// A fault of one machine.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Fault {
    /// The machine lost power, and all its processes are gone.
    HostLost,
    /// The daemon was killed; the guard and the replicas keep running.
    DaemonKilled,
    /// The guard was killed, and all replicas with it.
    GuardKilled,
    /// The machine is cut off from the network.
    CutOff,
    /// The daemon became slow, or returned to normal speed.
    Slowed,
}

/// Draw a fault and inject it.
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

/// Restart the daemon if its restart is due.
pub(super) fn restart(host: &mut Host, now: Ms, bug: Option<ServiceBug>) {
    if host.daemon.is_none() && now >= host.starts_at {
        host.daemon = Some(Daemon::start(&host.guard, bug));
    }
}
