//! Closes the connections of workers whose hosts are gone, by the rules of
//! [`zlayer_core::liveness::host_probe`].
//!
//! Only a host's TCP stack has to answer, so this works for every kind of worker, and a paused one
//! stays connected.

use std::collections::BTreeMap;
use std::io;
use std::sync::{Arc, Mutex, PoisonError, Weak};

use zlayer_core::liveness::ConnectionEnd;
use zlayer_core::liveness::host_probe::{
    HostProbe, HostVerdict, QUICK_PROBE_MS, is_mass_silence, keepalive_secs,
};
use zlayer_core::time::MonoMs;

use super::connection::Connection;
use super::meter::SocketState;

/// Monitors the hosts of all connections that have carried a session.
///
/// A large fleet needs about 1,400 checks a second, each on uncached memory. So the hosts of one
/// tick are stored contiguously, and checking a responsive host touches only its socket.
#[derive(Debug, Default)]
pub(crate) struct HostWatch {
    added: Mutex<Vec<Host>>,
    /// Hosts by the time of their next check, rounded down to whole ticks. Only the tick uses this.
    due: Mutex<BTreeMap<MonoMs, Vec<Host>>>,
}

#[derive(Debug)]
struct Host {
    socket: Arc<SocketState>,
    connection: Weak<Connection>,
    /// The keepalive time that is set on the socket; 0 before the first check.
    keepalive_secs: u64,
    probe: HostProbe,
}

impl HostWatch {
    /// Watch a connection until it is closed.
    pub(crate) fn add(&self, connection: &Arc<Connection>) {
        if connection.begin_host_watch() {
            self.added.lock().unwrap_or_else(PoisonError::into_inner).push(Host::new(connection));
        }
    }

    /// Check the hosts that are due, in a fleet of `nodes`. If most are silent, they are given
    /// `user_timeout_ms` to respond.
    pub(crate) fn tick(&self, now: MonoMs, nodes: usize, user_timeout_ms: u64) {
        let mut hosts =
            std::mem::take(&mut *self.added.lock().unwrap_or_else(PoisonError::into_inner));
        let mut due = self.due.lock().unwrap_or_else(PoisonError::into_inner);
        hosts.extend(due.extract_if(..=now, |_, _| true).flat_map(|(_, batch)| batch));
        // A separate pass without system calls, so that the processor can prefetch the sockets'
        // states together.
        hosts.retain(|host| host.socket.end().is_none());
        // A silent host is due at every tick.
        let silent = hosts.iter().filter(|host| host.probe.is_silent()).count();
        let is_mass = silent > 0
            && is_mass_silence(silent, hosts.len() + due.values().map(Vec::len).sum::<usize>());
        let patience_ms = if is_mass { user_timeout_ms } else { 0 };
        let keepalive_secs = keepalive_secs(nodes);
        for mut host in hosts {
            // After an error the socket is closed, or left to the user timeout.
            if let Ok(Some(wait_ms)) = host.check(keepalive_secs, patience_ms) {
                let due_ms = now.plus(wait_ms).0;
                due.entry(MonoMs(due_ms - due_ms % QUICK_PROBE_MS)).or_default().push(host);
            }
        }
    }
}

impl Host {
    fn new(connection: &Arc<Connection>) -> Self {
        Self {
            socket: Arc::clone(&connection.socket),
            connection: Arc::downgrade(connection),
            keepalive_secs: 0,
            probe: HostProbe::default(),
        }
    }

    /// Act on the kernel's TCP statistics. Return the milliseconds until the next check, or `None`
    /// if the host is gone.
    fn check(&mut self, keepalive_secs: u64, patience_ms: u64) -> io::Result<Option<u64>> {
        let tcp = &self.socket.tcp;
        if self.keepalive_secs != keepalive_secs {
            tcp.keep_alive_after(keepalive_secs)?;
            self.keepalive_secs = keepalive_secs;
        }
        match self.probe.check(tcp.read_peer_activity()?, keepalive_secs, patience_ms) {
            HostVerdict::Answers(wait_ms) => Ok(Some(wait_ms)),
            HostVerdict::Probe => {
                // Probe with data too: Linux answers only two keepalive probes a second, but
                // acknowledges all data.
                tcp.keep_alive_after(keepalive_secs)?;
                if let Some(connection) = self.connection.upgrade() {
                    connection.ask_for_probe();
                }
                Ok(Some(0))
            }
            HostVerdict::Gone => {
                self.socket.record_end(ConnectionEnd::TimedOut);
                tcp.shut_down().map(|()| None)
            }
        }
    }
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)] // A test fails by panicking.

    use std::io::Read;
    use std::net::{TcpListener, TcpStream};
    use std::time::Duration;

    use socket2::{SockFilter, SockRef};
    use zlayer_core::time::UnixMs;

    use super::super::meter::Metered;
    use super::*;
    use zlayer_net::clock::Clock;
    use zlayer_net::peer_identity::WorkerIdentity;

    /// A watched connection that the kernel would keep for ten minutes, with the server's and the
    /// worker's socket.
    fn connect(watch: &HostWatch, id: u64) -> (Arc<Connection>, Metered<TcpStream>, TcpStream) {
        let listener = TcpListener::bind("127.0.0.1:0").unwrap();
        let worker = TcpStream::connect(listener.local_addr().unwrap()).unwrap();
        let (socket, address) = listener.accept().unwrap();
        zlayer_net::accept::set_up(&socket, Duration::from_secs(600)).unwrap();
        let socket = Metered::new(socket, Clock::default(), 0).attached();
        let identity = WorkerIdentity { node_id: id, replica: None, not_after: UnixMs(0) };
        let connection = Arc::new(Connection::new(id, identity, address, socket.state()));
        watch.add(&connection);
        (connection, socket, worker)
    }

    #[test]
    fn a_host_that_drops_packets_is_disconnected_but_an_idle_host_is_not() {
        let watch = HostWatch::default();
        let clock = Clock::default();
        let (dead, _dead_socket, mut dead_worker) = connect(&watch, 1);
        let (quiet, _quiet_socket, _quiet_worker) = connect(&watch, 2);
        let drop_all = SockFilter::new((libc::BPF_RET | libc::BPF_K) as u16, 0, 0, 0);
        SockRef::from(&dead_worker).attach_filter(&[drop_all]).unwrap();
        let limit = clock.now().plus(60_000);
        while dead.socket.end().is_none() && clock.now() < limit {
            watch.tick(clock.now(), 2, 600_000);
            std::thread::sleep(Duration::from_millis(100));
        }
        assert_eq!(dead.socket.end(), Some(ConnectionEnd::TimedOut));
        assert!(dead.take_probe());
        assert_eq!(quiet.socket.end(), None);

        // A worker that was only cut off finds its connection closed when the network returns.
        SockRef::from(&dead_worker).detach_filter().unwrap();
        dead_worker.set_read_timeout(Some(Duration::from_secs(60))).unwrap();
        assert_eq!(dead_worker.read(&mut [0]).unwrap(), 0);
    }

    #[test]
    fn a_responsive_host_is_not_checked_again_before_it_is_due() {
        let watch = HostWatch::default();
        let _connected = connect(&watch, 1);
        let next_checks = || watch.due.lock().unwrap().keys().copied().collect::<Vec<_>>();
        watch.tick(MonoMs(0), 10_000, 0);
        let planned = next_checks();
        assert!(matches!(planned[..], [MonoMs(1..=8_000)]), "{planned:?}");
        watch.tick(MonoMs(planned[0].0 - 1), 10_000, 0);
        assert_eq!(next_checks(), planned);
    }

    #[test]
    fn a_closed_socket_is_forgotten() {
        let watch = HostWatch::default();
        let (_connection, socket, _worker) = connect(&watch, 1);
        drop(socket);
        watch.tick(MonoMs(0), 1, 0);
        assert!(watch.due.lock().unwrap().is_empty());
    }
}
