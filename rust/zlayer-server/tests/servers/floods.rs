//! Floods of silent sockets on the raft port.

use std::io::Read;
use std::net::{SocketAddr, TcpStream};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::thread::JoinHandle;
use std::time::Duration;

use socket2::{Domain, Socket, Type};

use crate::fleet::{Fleet, until};
use crate::identity::call;

/// Pause between two dials of a flood, which limits it to a few thousand per second.
const PACE: Duration = Duration::from_millis(1);

/// Silent sockets that are dialled anew whenever they are closed, until this is dropped.
struct Flood {
    stop: Arc<AtomicBool>,
    dialling: Option<JoinHandle<()>>,
}

fn dial(last: u8, port: SocketAddr) -> Option<TcpStream> {
    let socket = Socket::new(Domain::IPV4, Type::STREAM, None).unwrap();
    socket.bind(&SocketAddr::from(([127, 0, 0, last], 0)).into()).unwrap();
    // The server may be down.
    socket.connect(&port.into()).ok()?;
    socket.set_nonblocking(true).unwrap();
    Some(socket.into())
}

fn is_open(stream: &TcpStream) -> bool {
    let mut stream = stream;
    matches!(stream.read(&mut [0; 1]), Err(error) if error.kind() == std::io::ErrorKind::WouldBlock)
}

impl Flood {
    /// Keep 600 sockets open from `127.0.0.{first}`, and 64 from each of the next three addresses.
    fn of(first: u8, port: SocketAddr) -> Self {
        let sources = [(first, 600), (first + 1, 64), (first + 2, 64), (first + 3, 64)];
        let mut open: Vec<_> = sources
            .into_iter()
            .flat_map(|(last, count)| std::iter::repeat_n(last, count))
            .map(|last| (last, dial(last, port)))
            .collect();
        let stop = Arc::<AtomicBool>::default();
        let stopped = Arc::clone(&stop);
        let dialling = std::thread::spawn(move || {
            while !stopped.load(Ordering::SeqCst) {
                for (last, stream) in &mut open {
                    if !stream.as_ref().is_some_and(is_open) {
                        *stream = dial(*last, port);
                        std::thread::sleep(PACE);
                    }
                }
                std::thread::sleep(Duration::from_millis(20));
            }
        });
        Self { stop, dialling: Some(dialling) }
    }
}

impl Drop for Flood {
    fn drop(&mut self) {
        self.stop.store(true, Ordering::SeqCst);
        let _ = self.dialling.take().unwrap().join();
    }
}

#[test]
fn a_server_connects_despite_hundreds_of_silent_sockets() {
    let fleet = Fleet::formed(1);
    let port = fleet.server(0).raft_addr().unwrap();
    let _flood = Flood::of(1, port);
    until("the flood is at its limit", || {
        fleet.metric(0, "raft_refused_connections_total_source_limit") >= 400
    });
    let member = fleet.ca.member(2);
    for round in 0..15 {
        let called = call(&fleet.ca, &port.to_string(), Some(&member));
        assert!(called.is_ok(), "round {round}: {}", called.unwrap_err().why);
    }
    until("those without a word are closed and counted", || {
        fleet.metric(0, "raft_handshakes_failed_total_no_request") > 0
    });
}

#[test]
fn restarted_servers_elect_a_leader_despite_silent_sockets() {
    let mut fleet = Fleet::formed(3);
    let ports: Vec<_> = fleet.up().map(|at| fleet.server(at).raft_addr().unwrap()).collect();
    let jti = fleet.token();
    // Avoid the servers' own address as the source: a socket that dials a closed port could be
    // given that same port.
    let _floods: Vec<_> = ports.into_iter().map(|port| Flood::of(2, port)).collect();
    for at in fleet.up() {
        until("the flood is at its limit", || {
            fleet.metric(at, "raft_refused_connections_total_source_limit") >= 400
        });
    }
    let follower = fleet.follower();
    fleet.kill(follower);
    fleet.start(follower);
    let (first, _) = fleet.enrol(&jti);
    until("the follower has it", || fleet.state(follower, first) != "unknown");
    let leader = fleet.leader();
    fleet.kill(leader);
    let (second, _) = fleet.enrol(&jti);
    fleet.start(leader);
    until("the old leader has it", || fleet.state(leader, second) != "unknown");
}
