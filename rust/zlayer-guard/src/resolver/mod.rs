//! The `resolve` subcommand: the DNS server of one replica in a private network.
//!
//! The daemon opens the listening sockets in the replica's network namespace. This process stays in
//! the node's namespace, so the queries that it forwards come from the node. README.md describes
//! its arguments and files.

mod answer;
mod confinement;
mod names;
mod tcp;
mod udp;
mod upstreams;

use std::io;
use std::net::{TcpListener, UdpSocket};
use std::os::fd::{AsFd, OwnedFd};
use std::path::Path;
use std::time::Duration;

use rustix::event::{PollFd, PollFlags, Timespec, poll};

use self::tcp::TcpServer;
use self::udp::UdpServer;

/// How often an idle resolver checks whether its files were deleted without a request to stop.
const IDLE_CHECK: Duration = Duration::from_secs(30);

/// Start serving in the background, given the descriptor numbers of two sockets and a pipe.
pub(crate) fn start(folder: &Path, udp: &str, tcp: &str, stop: &str) -> io::Result<()> {
    let udp = UdpServer::new(UdpSocket::from(inherit(udp)?))?;
    let tcp = TcpServer::new(TcpListener::from(inherit(tcp)?))?;
    let stop = inherit(stop)?;
    confinement::run_in_background(folder, || serve(udp, &tcp, &stop))
}

fn inherit(descriptor: &str) -> io::Result<OwnedFd> {
    crate::sys::fds::inherit(descriptor.parse().map_err(io::Error::other)?)
}

/// Answer queries until `stop` is readable.
fn serve(mut udp: UdpServer, tcp: &TcpServer, stop: &OwnedFd) {
    while Path::new(names::FILE).exists() {
        let sources = [stop.as_fd(), tcp.as_fd()].into_iter().chain(udp.sockets());
        let mut sources: Vec<_> =
            sources.map(|source| PollFd::from_borrowed_fd(source, PollFlags::IN)).collect();
        let timeout = Timespec::try_from(udp.next_timeout().unwrap_or(IDLE_CHECK)).ok();
        // An interrupted poll is just an early wake-up.
        let _ = poll(&mut sources, timeout.as_ref());
        let ready: Vec<bool> = sources.iter().map(|source| !source.revents().is_empty()).collect();
        let [false, has_connection, udp_ready @ ..] = ready.as_slice() else { return };
        if *has_connection {
            tcp.accept();
        }
        udp.advance(udp_ready);
    }
}
