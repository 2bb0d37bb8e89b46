//! Fault injection: choice of the target, faults of workers and of their network.

use zlayer_core::record::NodeId;

use super::network::BRIDGED_MS;
use super::{ConnectionId, Process, SimEvent, World};
use crate::Ms;
use crate::fact::{Fact, Impact};
use crate::scenario::Fault;
use crate::worker::Input;

impl World {
    /// Inject a fault, and schedule the next fault of its kind.
    pub(super) fn inject_fault(&mut self, fault: Fault) {
        if self.calm {
            return;
        }
        let mean = self.plan.gaps.iter().find(|(kind, _)| *kind == fault).map(|(_, mean)| *mean);
        if let Some(mean) = mean {
            let after_ms = self.rng.faults.gap(mean);
            self.queue.push(self.now + after_ms, SimEvent::InjectFault(fault));
        }
        self.summary.faults += 1;
        self.fault_kinds |= 1 << fault as u32;
        self.record(Fact::Fault(fault));
        match fault {
            Fault::Reset
            | Fault::Cut
            | Fault::WorkerPause
            | Fault::Crash
            | Fault::Vanish
            | Fault::Relapse
            | Fault::Leave
            | Fault::Renew
            | Fault::DuplicateIdentity
            | Fault::Remove
            | Fault::Flap => {
                let worker = self.rng.faults.below(self.hosts.len() as u64) as u32;
                self.inject_worker_fault(worker, fault);
            }
            _ => self.inject_server_fault(fault),
        }
    }

    /// Draw the length of a fault: mostly short, and not beyond the end of fault injection.
    pub(super) fn draw_duration(&mut self, min: Ms, max: Ms) -> Ms {
        let left = self.calm_at.saturating_sub(self.now);
        self.rng.faults.skewed(min, max).min(left)
    }

    fn inject_worker_fault(&mut self, worker: u32, fault: Fault) {
        let node = self.host(worker).node;
        match fault {
            Fault::Reset => self.reset_all(worker),
            Fault::Cut => {
                let ms = self.draw_duration(1_000, 600_000);
                self.cut(worker, ms);
            }
            Fault::WorkerPause => {
                let ms = self.draw_duration(500, 600_000);
                if self.rng.faults.once_in(4) {
                    self.host(worker).stops_after_report = Some(ms);
                } else {
                    self.pause_for(worker, ms);
                }
            }
            Fault::Crash if self.host(worker).process != Process::Off => {
                self.stop_process(worker);
                self.schedule_restart(worker, 1_000);
            }
            Fault::Vanish => self.vanish(worker),
            Fault::Relapse => {
                self.reset_all(worker);
                let ms = self.draw_duration(500, 15_000);
                self.queue.push(self.now + ms, SimEvent::Vanish { worker });
            }
            Fault::Leave => {
                self.record(Fact::Affected { node, impact: Impact::Heavy });
                self.input(worker, Input::Leave);
                self.schedule_restart(worker, 10_000);
            }
            Fault::Renew => self.input(worker, Input::NewIdentity),
            Fault::DuplicateIdentity => self.add_duplicate(node),
            Fault::Remove => self.remove_if_member(node),
            Fault::Flap => self.flap(worker),
            _ => {}
        }
    }

    pub(super) fn reset_all(&mut self, worker: u32) {
        let links: Vec<_> =
            self.host(worker).connections.iter().map(|connection| connection.link).collect();
        for link in links {
            self.reset(ConnectionId { worker, link });
        }
    }

    /// Reset the worker's connections many times, so that it reconnects in between.
    fn flap(&mut self, worker: u32) {
        let until = self.now + self.draw_duration(2_000, 30_000);
        let mut at = self.now;
        while at < until {
            self.queue.push(at, SimEvent::Reset { worker });
            at += self.rng.faults.between(20, 500);
        }
    }

    /// Cut the host's network for `ms`.
    pub(super) fn cut(&mut self, worker: u32, ms: Ms) {
        let restored_at = self.now + ms;
        let host = self.host(worker);
        host.cut_until = host.cut_until.max(restored_at);
        let node = host.node;
        let cut_until = host.cut_until;
        // Retransmitting the packets sent during the cut can take as long as the cut.
        let until = cut_until + ms.min(BRIDGED_MS);
        self.record(Fact::Cut { node, until });
        if ms > BRIDGED_MS {
            self.time_out_connections(worker);
        }
    }

    pub(super) fn pause_for(&mut self, worker: u32, ms: Ms) {
        let left = self.calm_at.saturating_sub(self.now);
        let ms = ms.min(left);
        self.pause(worker);
        self.queue.push(self.now + ms, SimEvent::Unpause { worker });
    }

    /// Remove a host without closing its connections.
    pub(super) fn vanish(&mut self, worker: u32) {
        if self.host(worker).process == Process::Off {
            return;
        }
        self.process_is_gone(worker);
        self.time_out_connections(worker);
        for connection in &mut self.host(worker).connections {
            connection.worker_open = false;
        }
        self.schedule_restart(worker, 20_000);
    }

    /// Schedule the restart of a process, five times out of six.
    fn schedule_restart(&mut self, worker: u32, earliest_ms: Ms) {
        if self.host(worker).is_duplicate || self.rng.faults.once_in(6) {
            return;
        }
        let after_ms = self.draw_duration(earliest_ms, 600_000);
        self.queue.push(self.now + after_ms, SimEvent::Start { worker });
    }

    /// Start a second process with the same identity on another host, for a while.
    fn add_duplicate(&mut self, node: NodeId) {
        let is_first = self.hosts_by_node(node).len() == 1;
        if !is_first || self.journal.state().node(node).is_none() {
            return;
        }
        let worker = self.add_host(node, true);
        self.start(worker);
        let ms = self.draw_duration(1_000, 300_000);
        self.queue.push(self.now + ms, SimEvent::End { worker });
    }

    /// Stop a duplicate permanently.
    pub(super) fn end_duplicate(&mut self, worker: u32) {
        self.host(worker).is_over = true;
        self.stop_process(worker);
    }

    fn remove_if_member(&mut self, node: NodeId) {
        if self.server.is_up() && self.journal.state().node(node).is_some() {
            self.remove_one(node);
        }
    }
}
