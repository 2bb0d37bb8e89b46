//! The relay: passes the holder's requests to the supervisor, and kills the tree if the supervisor
//! is killed.
//!
//! The relay is in the holder's process group. If it receives the same signal as the holder, the
//! signal was sent to the whole group, as by Ctrl-C or `kill %1`. The command has then received it
//! already, and must not get it twice.

use std::collections::BTreeSet;
use std::time::Duration;

use super::channel::{Channel, Report, Request};
use super::kernel::{self, Signals};
use super::stop::ENDING;
use super::tree;

/// How long to wait for a signal to reach the group after it reached the holder: timeout(1) signals
/// its child first, and then the group.
const GROUP_DELAY: Duration = Duration::from_millis(20);
/// Polling interval while idle, in milliseconds.
const IDLE_MS: u64 = 200;
/// Milliseconds between two rounds of SIGKILL.
pub(super) const KILL_INTERVAL_MS: u64 = 20;

/// Runs until the supervisor and all its descendants have exited.
pub(super) fn run(
    mut signals: Signals,
    holder: &Channel,
    supervisor_channel: Channel,
    supervisor: i32,
) {
    let mut supervisor_channel = Some(supervisor_channel);
    // Signals that were forwarded before the holder reported them.
    let mut forwarded_early = BTreeSet::new();
    let code = loop {
        signals.wait(
            &[supervisor_channel.as_ref().map(|_| holder), supervisor_channel.as_ref()],
            IDLE_MS,
        );
        if let (Some(code), _) = kernel::reap(supervisor) {
            break code;
        }
        // A supervisor that is stopped could not act when the lease ends.
        kernel::signal(supervisor, libc::SIGCONT);
        let Some(channel) = &supervisor_channel else { continue };
        let (requests, holder_lives) = holder.receive();
        for request in requests {
            match request {
                Request::Signal(signal) if forwarded_early.remove(&signal) => {}
                Request::Signal(signal) => channel.send(&classify(signal, &mut signals)),
                other => channel.send(&other),
            }
        }
        let (flushes, supervisor_lives) = channel.receive();
        if !flushes.is_empty() {
            for signal in ENDING.into_iter().filter(|&signal| signals.take(signal)) {
                forwarded_early.insert(signal);
                channel.send(&Request::GroupSignal(signal));
            }
            channel.send(&Request::Flush);
        }
        if !(holder_lives && supervisor_lives) {
            supervisor_channel = None;
        }
    };
    while kernel::reap(supervisor).1 {
        tree::kill();
        signals.wait(&[], KILL_INTERVAL_MS);
    }
    if code != 0 {
        holder.send(&Report::SupervisorKilled);
    }
}

fn classify(signal: i32, signals: &mut Signals) -> Request {
    std::thread::sleep(GROUP_DELAY);
    if signals.take(signal) { Request::GroupSignal(signal) } else { Request::Signal(signal) }
}
