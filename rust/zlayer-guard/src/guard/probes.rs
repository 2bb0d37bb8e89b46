//! Non-blocking health probes: TCP, HTTP, HTTPS, or running a program.

use std::collections::BTreeMap;
use std::net::{IpAddr, SocketAddr};
use std::os::fd::OwnedFd;
use std::path::Path;

use rustix::event::epoll::EventFlags;
use rustix::io::Errno;
use rustix::net::{AddressFamily, SocketFlags, SocketType, connect, socket_with};

use super::abandoned::{AbandonedStart, StartKind};
use super::entry::ProbeRun;
use super::lifecycle::pipe;
use super::starts::describe_start_blocker;
use super::{Child, Guard, Source};
use crate::policy::Now;
use crate::policy::container::CANCEL_SIGNAL;
use crate::policy::exit::WaitStatus;
use crate::policy::health::{HealthSpec, Probe, Verdict};
use crate::policy::listening::Scope;
use crate::policy::phase::ReplicaEvent;
use crate::sys::listeners::LOOPBACK;
use crate::sys::network::within;
use crate::sys::poller::READ;
use crate::sys::process::{Start, signal};
use crate::sys::process_table::{self, Process};
use crate::sys::tree::Tree;

impl Guard {
    /// Starts a probe; returns an event if it failed immediately.
    pub(super) fn start_probe(&mut self, now: Now, name: &str) -> Option<ReplicaEvent> {
        let entry = self.replicas.get(name)?;
        let HealthSpec { probe, headers, .. } = entry.replica.spec.health.clone()?;
        let started = match probe {
            Probe::Tcp { port, address } => {
                let target = self.target(now, name, address, port)?;
                self.connect_probe(name, target, None)
            }
            Probe::Http { port, path, address } => {
                let target = self.target(now, name, address, port)?;
                self.connect_probe(name, target, Some(request(target, &path, &headers)))
            }
            Probe::Https { port, path, address, mut client } => {
                let target = self.target(now, name, address, port)?;
                client.extend([target.ip().to_string(), port.to_string(), path.clone()]);
                client.extend((!headers.is_empty()).then(|| request(target, &path, &headers)));
                self.spawn_client(name, &client).map_err(ReplicaEvent::NotProbed)
            }
            Probe::Exec { argv } => self.spawn_probe(name, &argv).map_err(ReplicaEvent::NotProbed),
        };
        match started {
            Ok(run) => {
                let entry = self.replicas.get_mut(name)?;
                entry.probe = Some(run);
                None
            }
            Err(event) => Some(event),
        }
    }

    /// Finds the addresses on which the replica's ports listen, using socket tables read at `since`
    /// or later.
    pub(super) fn find_listeners(
        &mut self,
        now: Now,
        name: &str,
        since: u64,
    ) -> Option<ReplicaEvent> {
        let spec = &self.replicas.get(name)?.replica.spec;
        let scopes = spec.ports.values().map(|&port| {
            let scope = self
                .listeners
                .within(spec.network(), |listeners| listeners.scope(now.boot, since, port));
            (port, scope.unwrap_or(Scope::Nowhere))
        });
        Some(ReplicaEvent::Listening(scopes.collect()))
    }

    /// Returns the address to probe: the declared one, else the one that last responded, else each
    /// of the port's listeners in turn.
    fn target(
        &mut self,
        now: Now,
        name: &str,
        declared: Option<IpAddr>,
        port: u16,
    ) -> Option<SocketAddr> {
        let entry = self.replicas.get_mut(name)?;
        let health = entry.replica.health.as_ref()?;
        let answered = entry.probed_at.filter(|_| health.verdict == Verdict::Healthy);
        let address = declared.or(answered).unwrap_or_else(|| {
            let namespace = entry.replica.spec.network();
            let addresses =
                self.listeners.within(namespace, |listeners| listeners.addresses(now.boot, port));
            addresses
                .map_or(LOOPBACK, |addresses| addresses[health.failures as usize % addresses.len()])
        });
        entry.probed_at = Some(address);
        Some(SocketAddr::new(address, port))
    }

    fn network_namespace(&self, name: &str) -> Option<&Path> {
        self.replicas.get(name)?.replica.spec.network()
    }

    fn connect_probe(
        &mut self,
        name: &str,
        target: SocketAddr,
        request: Option<String>,
    ) -> Result<ProbeRun, ReplicaEvent> {
        let text = |error: Errno| format!("{target}: {}", std::io::Error::from(error));
        let flags = SocketFlags::NONBLOCK | SocketFlags::CLOEXEC;
        let family = if target.is_ipv4() { AddressFamily::INET } else { AddressFamily::INET6 };
        let fd = within(self.network_namespace(name), || {
            socket_with(family, SocketType::STREAM, flags, None)
        })
        .map_err(|error| ReplicaEvent::NotProbed(error.to_string()))?
        .map_err(|error| ReplicaEvent::NotProbed(text(error)))?;
        match connect(&fd, &target) {
            Ok(()) | Err(Errno::INPROGRESS) => {}
            Err(error) => return Err(ReplicaEvent::Probed(Err(text(error)))),
        }
        let token = self
            .poller
            .add(&fd, EventFlags::OUT)
            .map_err(|error| ReplicaEvent::NotProbed(error.to_string()))?;
        self.sources.insert(token, Source::Probe { replica: name.to_owned() });
        Ok(ProbeRun::Socket { fd, token, target, request, sent: false, answer: Vec::new() })
    }

    fn spawn_probe(&mut self, name: &str, argv: &[String]) -> Result<ProbeRun, String> {
        let Some(entry) = self.replicas.get(name) else {
            return Err("the replica no longer exists".into());
        };
        let mut start = Start::for_replica(&entry.replica.spec, argv, &self.instance, self.files);
        if let Some(Tree::Cgroup(group)) = &entry.tree {
            start.cgroup = Some(group.directory().map_err(|error| format!("cgroup: {error}"))?);
        }
        self.abandoned.admit(name, StartKind::Probe).map_err(|error| error.detail)?;
        let (pid, report) = start.spawn().map_err(|error| error.detail)?;
        self.children.insert(pid, Child::Probe { replica: name.to_owned() });
        Ok(ProbeRun::Exec { pid, report, output: None })
    }

    /// Starts the client of an HTTPS probe. It runs as a helper of the guard, so the replica's user
    /// and limits do not apply.
    fn spawn_client(&mut self, name: &str, argv: &[String]) -> Result<ProbeRun, String> {
        let (output, stdout) = pipe(None).map_err(|error| format!("pipe: {error}"))?;
        let mut start = Start::helper(argv, self.files);
        start.stdout = Some(stdout);
        self.abandoned.admit(name, StartKind::Probe).map_err(|error| error.detail)?;
        let (pid, report) = within(self.network_namespace(name), || start.spawn())
            .map_err(|error| error.to_string())?
            .map_err(|error| error.detail)?;
        self.children.insert(pid, Child::Probe { replica: name.to_owned() });
        Ok(ProbeRun::Exec { pid, report, output: Some(output) })
    }

    /// Abandons a probe that timed out before its program started.
    pub(super) fn abandon_probe(&mut self, now: Now, name: &str) {
        let Some(entry) = self.replicas.get(name) else { return };
        let Some(ProbeRun::Exec { pid, report, .. }) = &entry.probe else { return };
        let spec = &entry.replica.spec;
        let health = entry.replica.health.as_ref();
        if !health.is_some_and(|health| health.is_overdue(now.boot)) || report.has_begun() {
            return;
        }
        let Some(HealthSpec { probe, timeout_ms, .. }) = &spec.health else { return };
        let source = match probe {
            Probe::Exec { argv } => describe_start_blocker(spec, argv, report),
            _ => "the file system of the worker's Python".into(),
        };
        let detail = format!("no answer within {timeout_ms} ms from {source}");
        let processes = with_descendants(*pid);
        let replica = name.to_owned();
        let kind = StartKind::Probe;
        self.abandoned.add(
            now,
            AbandonedStart { replica, kind, detail: detail.clone(), processes, tree: None },
        );
        self.cancel_probe(name);
        self.drive(now, name, ReplicaEvent::NotProbed(detail));
    }

    /// Cancels the probe in flight.
    pub(super) fn cancel_probe(&mut self, name: &str) {
        let Some(run) = self.replicas.get_mut(name).and_then(|entry| entry.probe.take()) else {
            return;
        };
        match run {
            ProbeRun::Socket { fd, token, .. } => {
                self.poller.remove(&fd);
                self.sources.remove(&token);
            }
            ProbeRun::Exec { pid, output, .. } => {
                self.children.remove(&pid);
                let cancelled = AbandonedStart {
                    replica: name.to_owned(),
                    kind: StartKind::CancelledProbe,
                    detail: "its health check does not end when it is killed".into(),
                    processes: with_descendants(pid),
                    tree: None,
                };
                self.abandoned.follow(crate::sys::clock::now(), cancelled);
                if output.is_none() && self.replicas[name].replica.spec.container.is_some() {
                    signal(pid, CANCEL_SIGNAL, false);
                } else {
                    signal(pid, libc::SIGKILL, true);
                }
            }
        }
    }

    pub(super) fn exec_probe_ended(&mut self, now: Now, name: &str, status: WaitStatus) {
        let run = self.replicas.get_mut(name).and_then(|entry| entry.probe.take());
        let Some(ProbeRun::Exec { report, output, .. }) = run else { return };
        if let Some(failure) = report.failure() {
            return self.drive(now, name, ReplicaEvent::NotProbed(failure.detail));
        }
        let message = output.as_ref().and_then(read_text);
        let result = match status {
            WaitStatus::Code(0) => Ok(()),
            WaitStatus::Code(code) => {
                Err(message.unwrap_or_else(|| format!("the probe exited with {code}")))
            }
            WaitStatus::Signal(signal) => Err(format!("the probe was killed by signal {signal}")),
        };
        self.drive(now, name, ReplicaEvent::Probed(result));
    }

    /// Continues a probe whose socket is ready.
    pub(super) fn continue_probe(&mut self, now: Now, name: &str) {
        let Some(entry) = self.replicas.get_mut(name) else { return };
        let allow_4xx = entry.replica.spec.health.as_ref().is_some_and(|health| health.allow_4xx);
        let Some(ProbeRun::Socket { fd, token, target, request, sent, answer }) = &mut entry.probe
        else {
            return;
        };
        let result = if *sent {
            read_status(fd, answer, allow_4xx)
        } else {
            match rustix::net::sockopt::socket_error(&*fd) {
                Ok(Ok(())) => request.as_ref().map_or(Some(Ok(())), |request| {
                    *sent = true;
                    // The request fits into any socket's buffer, so one send is enough.
                    match rustix::net::send(
                        &*fd,
                        request.as_bytes(),
                        rustix::net::SendFlags::NOSIGNAL,
                    ) {
                        Ok(_) => self
                            .poller
                            .change(&*fd, *token, READ)
                            .err()
                            .map(|error| Err(error.to_string())),
                        Err(error) => Some(Err(std::io::Error::from(error).to_string())),
                    }
                }),
                Ok(Err(error)) | Err(error) => {
                    Some(Err(format!("{target}: {}", std::io::Error::from(error))))
                }
            }
        };
        if let Some(result) = result {
            self.cancel_probe(name);
            self.drive(now, name, ReplicaEvent::Probed(result));
        }
    }
}

fn with_descendants(pid: i32) -> Vec<Process> {
    let table = process_table::all();
    let pids = process_table::descendants(&table, pid).into_iter().chain([pid]);
    pids.filter_map(|pid| table.get(&pid).copied()).collect()
}

fn request(target: SocketAddr, path: &str, headers: &BTreeMap<String, String>) -> String {
    let host = if target.ip().is_loopback() { "localhost".to_owned() } else { target.to_string() };
    let is_unset =
        |(name, _): &(&str, &str)| !headers.keys().any(|key| key.eq_ignore_ascii_case(name));
    let defaults = [("Host", &*host), ("User-Agent", "zlayer-guard"), ("Connection", "close")];
    let declared = headers.iter().map(|(name, value)| (&**name, &**value));
    let fields = defaults.into_iter().filter(is_unset).chain(declared);
    let lines: String = fields.flat_map(|(name, value)| [name, ": ", value, "\r\n"]).collect();
    format!("GET {path} HTTP/1.0\r\n{lines}\r\n")
}

/// Reads the first bytes in a pipe as text; `None` if the pipe is empty.
fn read_text(pipe: &OwnedFd) -> Option<String> {
    let mut buffer = [0; 160];
    let length = rustix::io::read(pipe, &mut buffer).ok().filter(|&length| length > 0)?;
    Some(String::from_utf8_lossy(&buffer[..length]).trim().to_owned())
}

/// Reads the status line; `None` while it is incomplete.
fn read_status(
    fd: &OwnedFd,
    response: &mut Vec<u8>,
    allow_4xx: bool,
) -> Option<Result<(), String>> {
    let mut buffer = [0; 512];
    match rustix::io::read(fd, &mut buffer) {
        Ok(0) => return Some(verdict(response, allow_4xx)),
        Ok(length) => response.extend(&buffer[..length]),
        Err(Errno::AGAIN | Errno::INTR) => return None,
        Err(error) => return Some(Err(std::io::Error::from(error).to_string())),
    }
    (response.contains(&b'\n') || response.len() > 256).then(|| verdict(response, allow_4xx))
}

/// Evaluates an HTTP status line: 200 to 399 is healthy, and with `allow_4xx` up to 499.
fn verdict(response: &[u8], allow_4xx: bool) -> Result<(), String> {
    let line = response.split(|&byte| byte == b'\r' || byte == b'\n').next().unwrap_or_default();
    let text = String::from_utf8_lossy(&line[..line.len().min(80)]).into_owned();
    let code = text
        .strip_prefix("HTTP/1.")
        .and_then(|rest| rest.get(2..5))
        .and_then(|code| code.parse::<u16>().ok());
    match code {
        Some(200..=399) => Ok(()),
        Some(400..=499) if allow_4xx => Ok(()),
        Some(_) => Err(format!("the health check got {text:?}")),
        None => Err(format!("the health check got {text:?}, which is not HTTP")),
    }
}

#[cfg(test)]
mod tests {
    use super::verdict;

    #[test]
    fn only_a_good_status_is_healthy() {
        assert!(verdict(b"HTTP/1.1 204 No Content\r\n", false).is_ok());
        assert!(verdict(b"HTTP/1.0 302 Found\r\n", false).is_ok());
        for bad in [
            &b"HTTP/1.1 500 Oh\r\n"[..],
            b"HTTP/1.1 99",
            b"SSH-2.0-x\r\n",
            b"",
            b"HTTP/1.",
            &[255; 300],
        ] {
            assert!(verdict(bad, false).is_err());
            assert!(verdict(bad, true).is_err());
        }
    }

    #[test]
    fn a_client_error_is_healthy_only_if_it_is_allowed() {
        for response in [&b"HTTP/1.1 400 Bad Request\r\n"[..], b"HTTP/1.1 499\r\n"] {
            assert!(verdict(response, true).is_ok());
            assert!(verdict(response, false).is_err());
        }
    }
}
