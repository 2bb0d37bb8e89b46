//! Accepts daemons' connections, and handles their requests.

use super::connection::Connection;
use super::entry::Entry;
use super::journal::Journal;
use super::{Guard, Source};
use crate::logs::directory;
use crate::logs::kept::UNTIL_RELEASED_MS;
use crate::logs::writer::LogWriter;
use crate::policy::Now;
use crate::policy::phase::ReplicaEvent;
use crate::policy::replica::Replica;
use crate::policy::spec::{SPEC_VERSION, Spec};
use crate::sys::clock::now;
use crate::sys::poller::{READ, Token};
use crate::wire::frame::{self, Frame};
use crate::wire::message::{Event, Hello, Refusal, Request, Status, VERSION};

/// Maximum number of connections. Each caller's command uses one.
const MAX_CONNECTIONS: usize = 320;

/// Maximum number of replicas, including ended ones.
const MAX_REPLICAS: usize = 20_000;

impl Guard {
    pub(super) fn accept(&mut self) {
        while let Ok((stream, _)) = self.listener.accept() {
            let owner =
                rustix::net::sockopt::socket_peercred(&stream).ok().map(|peer| peer.uid.as_raw());
            let guard_uid = rustix::process::geteuid().as_raw();
            let is_allowed = owner.is_some_and(|uid| uid == guard_uid || uid == 0);
            if !is_allowed
                || self.connections.len() >= MAX_CONNECTIONS
                || stream.set_nonblocking(true).is_err()
            {
                super::log_line(&format!("a connection of user {owner:?} was closed at once"));
                continue;
            }
            self.connect(Connection::new(stream));
        }
    }

    pub(super) fn connect(&mut self, connection: Connection) {
        if let Ok(token) = self.poller.add(&connection.stream, READ) {
            self.sources.insert(token, Source::Connection);
            self.connections.insert(token, connection);
        }
    }

    fn disconnect(&mut self, token: Token) {
        if let Some(connection) = self.connections.remove(&token) {
            self.poller.remove(&connection.stream);
            self.sources.remove(&token);
            self.caller_disconnected(now(), token);
        }
    }

    /// Reads from a ready connection, and handles its requests.
    pub(super) fn serve(&mut self, now: Now, token: Token) {
        let Some(connection) = self.connections.get_mut(&token) else { return };
        let is_open = connection.is_full() || connection.receive();
        self.handle_requests(now, token);
        if !is_open {
            self.disconnect(token);
        }
    }

    pub(super) fn handle_requests(&mut self, now: Now, token: Token) {
        loop {
            let Some(connection) = self.connections.get_mut(&token) else { return };
            if connection.is_full() {
                connection.stalled = true;
                return;
            }
            match frame::take(&mut connection.input) {
                Ok(Some(frame)) => self.handle_frame(now, token, &frame),
                Ok(None) => return,
                Err(error) => {
                    super::log_line(&format!("a connection was closed: {error}"));
                    return self.disconnect(token);
                }
            }
        }
    }

    fn handle_frame(&mut self, now: Now, token: Token, frame: &Frame) {
        let (id, request) = match parse(&frame.json) {
            Ok(parsed) => parsed,
            Err((id, error)) => {
                if let Some(connection) = self.connections.get_mut(&token) {
                    connection.refuse(id, error);
                }
                return;
            }
        };
        if let Err(error) = self.handle_request(now, token, id, request)
            && let Some(connection) = self.connections.get_mut(&token)
        {
            connection.refuse(id, error);
        }
    }

    fn handle_request(
        &mut self,
        now: Now,
        token: Token,
        id: u64,
        request: Request,
    ) -> Result<(), Refusal> {
        let Some(connection) = self.connections.get_mut(&token) else { return Ok(()) };
        if let Request::Hello { min_version, max_version } = request {
            if !(min_version..=max_version).contains(&VERSION) {
                let text = format!(
                    "the guard speaks version {VERSION}, the daemon {min_version} to {max_version}"
                );
                return Err(Refusal::new("version", text));
            }
            connection.greeted = true;
            let hello = self.hello();
            self.answer(token, id, hello);
            return Ok(());
        }
        if !connection.greeted {
            return Err(Refusal::new("hello_first", "the first request must be hello"));
        }
        match request {
            Request::Hello { .. } => {}
            Request::Start { spec } => {
                let status = self.start(now, *spec)?;
                self.answer(token, id, status);
            }
            Request::Stop { replica, fence, timeout_ms } => {
                let timeout = self.find(&replica, fence)?.replica.spec.stop.timeout_ms;
                let timeout_ms = timeout_ms.unwrap_or(timeout);
                self.reap_exited_task(now, &replica);
                self.drive(now, &replica, ReplicaEvent::Stop { timeout_ms });
                self.changed(&replica);
                let status = self.find(&replica, fence)?.status();
                self.answer(token, id, status);
            }
            Request::Tasks { replica, fence, handed } => {
                self.assign_tasks((&replica, fence), &handed)?;
                self.answer(token, id, ());
            }
            Request::Clean(request) => {
                self.watch_folders(request)?;
                self.answer(token, id, ());
            }
            Request::Forget { replica, fence } => {
                self.forget(&replica, fence)?;
                self.answer(token, id, ());
            }
            Request::Write { replica, fence, stream, text, keep_ms } => {
                self.write_log(now, (&replica, fence), stream, &text, keep_ms)?;
                self.answer(token, id, ());
            }
            Request::Release { replica, fence } => {
                self.kept.release(&replica, fence);
                self.answer(token, id, ());
            }
            Request::List {} => {
                let statuses = self.statuses();
                self.answer(token, id, statuses);
            }
            Request::Watch {} => {
                connection.watching = true;
                connection.changed.extend(self.replicas.keys().cloned());
                self.answer(token, id, ());
            }
            Request::Lease { until_boot_ms } => {
                if self.lease.renew(until_boot_ms) {
                    self.refresh_fenced();
                }
                let until = self.lease.until();
                self.answer(token, id, until);
            }
            Request::Address { ip } => {
                self.change_address(now, &ip);
                self.answer(token, id, ());
            }
            Request::Logs(request) => self.logs(now, token, id, request)?,
            Request::Exec { replica, fence, argv, env, user } => {
                self.exec(now, (token, id), (&replica, fence), &argv, env, user)?;
            }
            Request::Attach { replica, fence, env } => {
                self.attach((token, id), (&replica, fence), env)?;
            }
            Request::Upgrade { path } => self.check_upgrade(now, token, id, path)?,
            Request::Shutdown { timeout_ms } => {
                self.answer(token, id, ());
                // Count tasks that have already exited as finished. SIGTERM skips this, because the
                // tasks may have got the signal too, as when the machine shuts down.
                for name in self.replicas.keys().cloned().collect::<Vec<_>>() {
                    self.reap_exited_task(now, &name);
                }
                self.shut_down(now, timeout_ms);
            }
        }
        Ok(())
    }

    pub(super) fn answer(&mut self, token: Token, id: u64, ok: impl serde::Serialize) {
        if let Some(connection) = self.connections.get_mut(&token) {
            connection.answer(id, ok, &[]);
        }
    }

    fn hello(&self) -> Hello {
        Hello {
            version: VERSION,
            program: env!("CARGO_PKG_VERSION"),
            spec_version: SPEC_VERSION,
            until_released_ms: UNTIL_RELEASED_MS,
            pid: std::process::id(),
            instance: self.instance.clone(),
            isolation: self.isolation.clone(),
            upgrades: self.upgrades,
            lease_until_boot_ms: self.lease.until(),
        }
    }

    fn start(&mut self, now: Now, spec: Spec) -> Result<Status, Refusal> {
        spec.check().map_err(|text| Refusal::new("bad_spec", text))?;
        if self.ending {
            return Err(Refusal::new("ending", "the guard is ending"));
        }
        let name = spec.replica.clone();
        if let Some(entry) = self.replicas.get_mut(&name) {
            let current_fence = entry.replica.spec.fence;
            let ended = entry.replica.is_ended();
            if spec.fence < current_fence {
                let text = format!(
                    "{name}: fence {} is older than {current_fence}, which is here",
                    spec.fence
                );
                return Err(Refusal::new("stale_fence", text));
            }
            if entry.replica.is_survivor {
                let text =
                    format!("{name}: its processes under an earlier guard have not ended yet");
                return Err(Refusal::new("busy", text));
            }
            if spec.fence == current_fence {
                return self.start_again(now, &name, spec);
            }
            if !ended {
                let text = format!("{name}: fence {current_fence} is not ended yet; stop it first");
                return Err(Refusal::new("still_running", text));
            }
        } else if self.replicas.len() >= MAX_REPLICAS {
            return Err(Refusal::new(
                "too_many",
                format!("{MAX_REPLICAS} replicas are here; forget ended ones"),
            ));
        }
        self.check_lease(now, &spec)?;
        self.kept.remove(&name, spec.fence);
        let log = LogWriter::open(directory(&self.logs_dir(), &name, spec.fence));
        let journal = Journal::for_lane(&self.settings.dir, &spec);
        let mut replica = Replica::new(now, spec);
        let is_lane = replica.lane.is_some();
        if let (Some(lane), Some(journal)) = (&mut replica.lane, &journal) {
            lane.recover(journal.read());
        }
        self.replicas.insert(name.clone(), Box::new(Entry::new(replica, log, journal)));
        let event = if is_lane {
            // Gives the lane a log even if its tasks print nothing.
            self.log_message(now, &name, "ready for tasks");
            ReplicaEvent::Tick
        } else {
            self.spawn(now, &name)
        };
        self.drive(now, &name, event);
        self.changed(&name);
        Ok(self.find_by_name(&name)?.status())
    }

    /// Handles a repeated start of the same assignment: applies new policies, and keeps the program
    /// running.
    fn start_again(&mut self, now: Now, name: &str, spec: Spec) -> Result<Status, Refusal> {
        let entry = self.find_by_name(name)?;
        if entry.replica.spec == spec {
            return Ok(entry.status());
        }
        if !entry.replica.spec.runs_the_same_as(&spec) {
            let text = format!(
                "{name}: fence {} is here with another program; a new one needs a higher fence",
                spec.fence
            );
            return Err(Refusal::new("spec_differs", text));
        }
        if !entry.replica.is_ended() {
            self.check_lease(now, &spec)?;
        }
        self.cancel_probe(name);
        let entry = self.find_by_name(name)?;
        entry.replica.amend(now, spec);
        self.refresh(name);
        self.changed(name);
        Ok(self.find_by_name(name)?.status())
    }

    fn check_lease(&self, now: Now, spec: &Spec) -> Result<(), Refusal> {
        match spec.fence_after_ms {
            Some(after) if self.lease.fence_at(after) <= now.boot => {
                let text = format!(
                    "{}: must not run without the worker's lease, which has ended",
                    spec.replica
                );
                Err(Refusal::new("no_lease", text))
            }
            _ => Ok(()),
        }
    }

    pub(super) fn forget(&mut self, name: &str, fence: u64) -> Result<(), Refusal> {
        if !self.find(name, fence)?.replica.is_ended() {
            return Err(Refusal::new(
                "still_running",
                format!("{name}: fence {fence} is not ended yet; stop it first"),
            ));
        }
        if let Some(journal) = self.replicas.remove(name).and_then(|entry| entry.journal) {
            journal.remove();
        }
        for connection in self.connections.values_mut().filter(|connection| connection.watching) {
            connection.changed.remove(name);
            frame::put(
                &mut connection.output,
                &Event::<()>::Forgotten { name: name.to_owned() },
                &[],
            );
        }
        Ok(())
    }

    pub(super) fn find(&mut self, name: &str, fence: u64) -> Result<&mut Entry, Refusal> {
        let entry = self.find_by_name(name)?;
        let current_fence = entry.replica.spec.fence;
        if current_fence == fence {
            return Ok(entry);
        }
        Err(Refusal::new(
            "not_found",
            format!("{name}: fence {current_fence} is here, not {fence}"),
        ))
    }

    fn find_by_name(&mut self, name: &str) -> Result<&mut Entry, Refusal> {
        self.replicas
            .get_mut(name)
            .map(Box::as_mut)
            .ok_or_else(|| Refusal::new("not_found", format!("{name:?}: no such replica is here")))
    }

    fn statuses(&mut self) -> Vec<Status> {
        self.replicas.values_mut().map(|entry| entry.status()).collect()
    }

    /// Queues a replica's status to be sent to all watchers.
    pub(super) fn changed(&mut self, name: &str) {
        for connection in self.connections.values_mut().filter(|connection| connection.watching) {
            connection.changed.insert(name.to_owned());
        }
    }

    fn refresh_fenced(&mut self) {
        let fenced: Vec<String> = self
            .replicas
            .iter()
            .filter(|(_, entry)| entry.replica.spec.fence_after_ms.is_some())
            .map(|(name, _)| name.clone())
            .collect();
        for name in fenced {
            self.refresh(&name);
        }
    }

    /// Sends queued changes to watchers, and flushes each connection as far as its socket allows.
    pub(super) fn send_changes(&mut self) {
        let tokens: Vec<Token> = self.connections.keys().copied().collect();
        for token in tokens {
            while self.send_to(token) {
                self.handle_requests(now(), token);
            }
            let Some(connection) = self.connections.get_mut(&token) else { continue };
            let wants_writable = !connection.output.is_empty();
            let full = connection.is_full();
            if wants_writable != connection.wants_writable {
                connection.wants_writable = wants_writable;
                let mut flags = rustix::event::epoll::EventFlags::empty();
                flags.set(READ, !full);
                flags.set(rustix::event::epoll::EventFlags::OUT, wants_writable);
                // On failure the old flags stay, and the next round tries again.
                let _ = self.poller.change(&connection.stream, token, flags);
            }
        }
    }

    /// Flushes one connection; true if its stalled requests can now be handled.
    fn send_to(&mut self, token: Token) -> bool {
        let Some(connection) = self.connections.get_mut(&token) else { return false };
        while !connection.is_full()
            && let Some(name) = connection.changed.pop_first()
        {
            if let Some(entry) = self.replicas.get_mut(&name) {
                frame::put(
                    &mut connection.output,
                    &Event::Replica { replica: entry.status() },
                    &[],
                );
            }
        }
        if !connection.send() {
            self.disconnect(token);
            return false;
        }
        !connection.is_full() && std::mem::take(&mut connection.stalled)
    }
}

fn parse(json: &[u8]) -> Result<(u64, Request), (u64, Refusal)> {
    let bad = |id, error: String| (id, Refusal::new("bad_request", error));
    let mut value: serde_json::Value =
        serde_json::from_slice(json).map_err(|error| bad(0, error.to_string()))?;
    let id = value
        .as_object_mut()
        .and_then(|object| object.remove("id"))
        .and_then(|id| id.as_u64())
        .ok_or_else(|| bad(0, "id: a request needs a number".into()))?;
    let request = serde_json::from_value(value).map_err(|error| bad(id, error.to_string()))?;
    Ok((id, request))
}
