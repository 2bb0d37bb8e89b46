//! The workers' processes: timers, received messages, and the actions of their sessions.

use super::{ConnectionId, Process, SimEvent, ToServer, ToWorker, World};
use crate::Ms;
use crate::connection::Connection;
use crate::fact::{Fact, Impact};
use crate::planted_bug::PlantedBug;
use crate::worker::{Action, Ending, Input, Worker, WorkerBugs};

/// Maximum delay of a timer, as on a loaded machine.
const TIMER_LATE_MS: Ms = 3;

impl World {
    /// Fire a worker's timer.
    pub(super) fn wake(&mut self, worker: u32) {
        let now = self.now;
        let host = self.host(worker);
        if host.wake_at != Some(now) {
            return;
        }
        host.wake_at = None;
        if host.process == Process::Running {
            self.input(worker, Input::Tick);
        }
    }

    /// Handle a message at a worker's socket.
    pub(super) fn at_worker(&mut self, id: ConnectionId, down: ToWorker) {
        let host = self.host(id.worker);
        if host.process == Process::Paused {
            host.inbox.push((id.link, down));
            return;
        }
        let Some(connection) = self.connection(id).filter(|connection| connection.worker_open)
        else {
            return;
        };
        if matches!(down, ToWorker::End(_)) {
            connection.worker_open = false;
        }
        self.read(id, down);
        self.sweep(id.worker);
    }

    fn read(&mut self, id: ConnectionId, down: ToWorker) {
        let node = self.host(id.worker).node;
        let link = id.link;
        let input = match down {
            ToWorker::Opened => Input::Opened(link),
            ToWorker::Answer(answer) => {
                self.record(Fact::Acknowledged { node, lease_end: answer.lease_end });
                Input::Acked(link, answer)
            }
            ToWorker::End(reason) => {
                // A member whose identity no other process has must not be refused.
                let alone = self.hosts_by_node(node).len() == 1;
                let member = self.journal.state().node(node).is_some();
                if reason == Ending::Refused && !(alone && member) {
                    self.record(Fact::Affected { node, impact: Impact::Refused });
                }
                Input::Ended(link, reason)
            }
        };
        self.input(id.worker, input);
    }

    /// Give a worker's session an input and carry out its actions.
    pub(super) fn input(&mut self, worker: u32, input: Input) {
        let now = self.now;
        let mut actions = Vec::new();
        let host = &mut self.hosts[worker as usize];
        if host.process != Process::Running {
            return;
        }
        host.session.handle(now, input, &mut self.rng.workers, &mut actions);
        for action in actions {
            self.perform_action(worker, action);
        }
        let host = self.host(worker);
        if host.session.is_over() && host.process == Process::Running {
            self.stop_process(worker);
        }
        self.plan_wake(worker);
    }

    fn perform_action(&mut self, worker: u32, action: Action) {
        match action {
            Action::Dial(link) => {
                self.host(worker).connections.push(Connection::new(link));
                self.send_up(ConnectionId { worker, link }, ToServer::Dial);
            }
            Action::Send(link, report) => {
                self.send_up(ConnectionId { worker, link }, ToServer::Report(report));
                if let Some(ms) = self.host(worker).stops_after_report.take() {
                    self.pause_for(worker, ms);
                }
            }
            Action::Close(link) => self.close(ConnectionId { worker, link }),
        }
    }

    /// Close the worker's end; its kernel notifies the server.
    fn close(&mut self, id: ConnectionId) {
        let Some(connection) = self.connection(id).filter(|connection| connection.worker_open)
        else {
            return;
        };
        connection.worker_open = false;
        self.send_up(id, ToServer::Fin);
        self.sweep(id.worker);
    }

    fn plan_wake(&mut self, worker: u32) {
        let host = &self.hosts[worker as usize];
        let Some(at) = host.session.next_wakeup().filter(|_| host.process == Process::Running)
        else {
            return;
        };
        if host.wake_at.is_some_and(|wake_at| wake_at <= at + TIMER_LATE_MS) {
            return;
        }
        let at = at.max(self.now) + self.rng.workers.between(0, TIMER_LATE_MS);
        self.host(worker).wake_at = Some(at);
        self.queue.push(at, SimEvent::Wake { worker });
    }

    /// Remove the connections that both ends have dropped.
    pub(super) fn sweep(&mut self, worker: u32) {
        self.host(worker).connections.retain(|connection| !connection.is_gone());
    }

    /// Start a process on a host.
    pub(super) fn start(&mut self, worker: u32) {
        if self.host(worker).process != Process::Off || self.host(worker).is_over {
            return;
        }
        let incarnation = 1 + self.rng.workers.below(u64::MAX - 1);
        let bugs = WorkerBugs {
            no_ack_timeout: self.settings.bug == Some(PlantedBug::AnswerAwaited),
            trusts_late_answers: self.settings.bug == Some(PlantedBug::LateAnswerTrusted),
            believes_refusals: self.settings.bug == Some(PlantedBug::RefusalBelieved),
        };
        let now = self.now;
        let host = self.host(worker);
        host.session = Worker::new(now, incarnation, host.session.links(), bugs);
        host.process = Process::Running;
        host.wake_at = None;
        let node = host.node;
        self.record(Fact::Process { node, running: true });
        self.input(worker, Input::Tick);
    }

    /// End a process; its kernel closes its connections.
    pub(super) fn stop_process(&mut self, worker: u32) {
        let links: Vec<_> =
            self.host(worker).connections.iter().map(|connection| connection.link).collect();
        self.process_is_gone(worker);
        for link in links {
            self.close(ConnectionId { worker, link });
        }
    }

    /// End a process without closing its connections.
    pub(super) fn process_is_gone(&mut self, worker: u32) {
        let host = self.host(worker);
        let previous_state = std::mem::replace(&mut host.process, Process::Off);
        host.inbox.clear();
        let node = host.node;
        if previous_state == Process::Running {
            self.record(Fact::Process { node, running: false });
        }
    }

    /// Stop a process (SIGSTOP).
    pub(super) fn pause(&mut self, worker: u32) {
        let host = self.host(worker);
        if host.process != Process::Running {
            return;
        }
        host.process = Process::Paused;
        let node = host.node;
        self.record(Fact::Process { node, running: false });
    }

    /// Continue a process (SIGCONT): timers and sockets are ready at once, in either order.
    pub(super) fn unpause(&mut self, worker: u32) {
        let host = self.host(worker);
        if host.process != Process::Paused {
            return;
        }
        host.process = Process::Running;
        host.wake_at = None;
        let node = host.node;
        let waiting = std::mem::take(&mut host.inbox);
        self.record(Fact::Process { node, running: true });
        if self.rng.workers.once_in(2) {
            self.input(worker, Input::Tick);
        }
        for (link, down) in waiting {
            self.at_worker(ConnectionId { worker, link }, down);
        }
        self.input(worker, Input::Tick);
    }
}
