//! Fault injection: faults of the server, its host, its disk, and of many workers at once.

use super::server::ProcessState;
use super::{ConnectionId, Process, SimEvent, ToWorker, World};
use crate::Ms;
use crate::fact::{Fact, Impact};
use crate::scenario::Fault;
use crate::worker::Ending;

/// Time that a server needs to read its sockets' backlog after a pause. It is less than
/// `drain_hold_ms`, the time for which the liveness engine then delays expiry.
const DRAIN_MS: Ms = 250;
/// Time within which timers and commit responses are handled after the server's process resumes.
const FIRST_MS: Ms = 30;

impl World {
    pub(super) fn inject_server_fault(&mut self, fault: Fault) {
        match fault {
            Fault::MassReset => self.mass_reset(),
            Fault::MassSilence => self.mass_silence(),
            Fault::ClockJump => {
                let hour = 3_600_000;
                self.journal.clock_off_ms += self.rng.faults.below(2 * hour) as i64 - hour as i64;
            }
            _ if !self.server.is_up() => {}
            Fault::ServerPause => {
                let ms = self.draw_duration(1_000, 60_000);
                self.pause_server(ms);
            }
            Fault::Stutter => {
                let ms = self.rng.faults.between(50, 450);
                self.pause_server(ms);
            }
            Fault::Suspend => self.suspend(),
            Fault::Kill => {
                let ms = self.draw_duration(200, 120_000);
                self.kill_server(ms, false);
            }
            Fault::PowerLoss => {
                let ms = self.draw_duration(20_000, 180_000);
                self.kill_server(ms, true);
            }
            Fault::SlowDisk => {
                let ms = self.rng.faults.between(1_000, 15_000);
                self.server.disk_slow_until = self.now + ms;
                self.server.commit_ms_max = self.rng.faults.skewed(200, 3_000);
            }
            Fault::Overload => {
                let ms = self.draw_duration(100, 3_000);
                self.server.overloaded_until = self.now + ms;
                self.record(Fact::Busy { until: self.now + ms });
            }
            Fault::LostAnswer => {
                self.server.loses_answer = true;
            }
            Fault::Enrol => self.enrol_one(),
            _ => {}
        }
    }

    fn pause_server(&mut self, ms: Ms) {
        self.server.state = ProcessState::Paused { since: self.now };
        self.record(Fact::Stopped);
        self.queue.push(self.now + ms, SimEvent::Resume);
    }

    /// Suspend the server's host. Open connections time out at the workers, and at the server when
    /// it resumes.
    fn suspend(&mut self) {
        let ms = self.rng.faults.between(13_000, 60_000);
        self.pause_server(ms);
        self.server.suspended_until = self.now + ms;
        for worker in 0..self.hosts.len() as u32 {
            let node = self.host(worker).node;
            self.record(Fact::Affected { node, impact: Impact::Light });
            self.time_out_connections(worker);
        }
    }

    /// Continue after SIGCONT. Buffered events are handled in a random order, which is preserved
    /// within each connection.
    pub(super) fn resume(&mut self) {
        let ProcessState::Paused { since } = self.server.state else { return };
        self.server.state = ProcessState::Up;
        let waiting = std::mem::take(&mut self.server.inbox);
        self.record(Fact::Slept { ms: self.now - since });
        for event in waiting {
            let now = self.now;
            let rng = &mut self.rng.server;
            let first = now + rng.below(FIRST_MS);
            let drained = now + rng.below(DRAIN_MS);
            if let SimEvent::AtServer { id, .. } = event {
                let Some(connection) = self.connection(id) else { continue };
                if connection.read_at <= now {
                    connection.read_at = drained;
                }
                let at = connection.read_at;
                self.queue.push(at, event);
            } else {
                self.queue.push(first, event);
            }
        }
    }

    /// Kill the server's process. If the host is gone too, no connection is closed.
    fn kill_server(&mut self, down_ms: Ms, with_host: bool) {
        let survives = self.rng.faults.below(self.journal.pending() as u64 + 1) as usize;
        let before = self.journal.state().revision();
        self.journal.crash(self.now, survives);
        self.server.die(with_host);
        self.record(Fact::Died);
        self.record_recovered(before);
        for worker in 0..self.hosts.len() as u32 {
            self.lose_server(worker, with_host);
        }
        self.queue.push(self.now + down_ms, SimEvent::Boot);
    }

    /// Record the facts of entries that became durable without a response.
    fn record_recovered(&mut self, revision: u64) {
        let page = self.journal.state().events_after(revision, usize::MAX);
        for event in page.events {
            use zlayer_core::events::record::EventKind as Kind;
            let node = event.node_id;
            match event.kind {
                Kind::Enrolled => self.on_enrolled(node),
                Kind::Removed => self.record(Fact::Removed { node }),
                _ => {
                    let record = self.journal.state().node(node);
                    if let Some(liveness) = record.map(|record| record.liveness) {
                        self.record(Fact::Recorded { node, liveness });
                    }
                }
            }
        }
    }

    fn lose_server(&mut self, worker: u32, with_host: bool) {
        if with_host {
            self.time_out_connections(worker);
        }
        let links: Vec<_> =
            self.host(worker).connections.iter().map(|connection| connection.link).collect();
        for link in links {
            let id = ConnectionId { worker, link };
            let Some(connection) = self.connection(id) else { continue };
            connection.served = None;
            connection.handshaking = false;
            if connection.worker_open && !with_host {
                self.send_down(id, ToWorker::End(Ending::Lost));
            }
        }
        self.sweep(worker);
    }

    fn mass_reset(&mut self) {
        let share = [100, 100, 50, 10][self.rng.faults.below(4) as usize];
        for worker in 0..self.hosts.len() as u32 {
            if self.rng.faults.below(100) < share {
                self.reset_all(worker);
            }
        }
    }

    /// Silence many workers, as when a rack loses its network or a hypervisor stops; connections
    /// seem to stay open.
    fn mass_silence(&mut self) {
        let share = [5, 20, 50, 95][self.rng.faults.below(4) as usize];
        let stopped = self.rng.faults.once_in(2);
        let ms = self.draw_duration(20_000, 240_000);
        for worker in 0..self.hosts.len() as u32 {
            let runs = self.host(worker).process == Process::Running;
            if !runs || self.rng.faults.below(100) >= share {
                continue;
            }
            if stopped {
                self.pause_for(worker, ms + self.now % 7);
            } else {
                self.cut(worker, ms);
            }
        }
    }
}
