//! Access to a connection's TCP socket from other threads, for as long as the socket is open.

// No safe wrapper has `TCP_INFO`. Each block states why it is sound.
#![allow(unsafe_code)]

use std::io;
use std::os::fd::{AsRawFd, BorrowedFd, RawFd};
use std::sync::{Mutex, PoisonError};
use std::time::Duration;

use rustix::net::{Shutdown, shutdown, sockopt};
use zlayer_core::liveness::host_probe::Heard;

/// A handle to a socket that is owned elsewhere. Every call fails with `NotConnected` while no
/// socket is attached.
#[derive(Debug, Default)]
pub(crate) struct TcpHandle(Mutex<Option<RawFd>>);

impl TcpHandle {
    /// Attach a socket. Only [`super::meter::Metered`] calls this: it owns the socket, and detaches
    /// it before closing it.
    pub(super) fn attach(&self, socket: Option<RawFd>) {
        *self.0.lock().unwrap_or_else(PoisonError::into_inner) = socket;
    }

    fn with<T>(&self, call: impl FnOnce(BorrowedFd<'_>) -> io::Result<T>) -> io::Result<T> {
        let attached = self.0.lock().unwrap_or_else(PoisonError::into_inner);
        let socket = attached.ok_or(io::ErrorKind::NotConnected)?;
        // SAFETY: the owner detaches the socket before it closes it, and needs the lock that is
        // held here for that.
        call(unsafe { BorrowedFd::borrow_raw(socket) })
    }

    /// Read from the kernel's `TCP_INFO` how long the peer has been silent.
    pub(crate) fn read_peer_activity(&self) -> io::Result<Heard> {
        self.with(|socket| {
            // SAFETY: the struct has only integers.
            let mut info: libc::tcp_info = unsafe { std::mem::zeroed() };
            let mut size = size_of::<libc::tcp_info>() as libc::socklen_t;
            let socket = socket.as_raw_fd();
            let buffer = (&raw mut info).cast();
            // SAFETY: the kernel writes at most `size` bytes, which `info` has.
            let result = unsafe {
                libc::getsockopt(socket, libc::IPPROTO_TCP, libc::TCP_INFO, buffer, &raw mut size)
            };
            if result != 0 {
                return Err(io::Error::last_os_error());
            }
            // A peer that does not read can't be probed; the user timeout covers it.
            let is_blocked =
                info.tcpi_unacked == 0 && info.tcpi_notsent_bytes > 0 && info.tcpi_probes == 0;
            let silent_ms = info.tcpi_last_ack_recv.min(info.tcpi_last_data_recv);
            Ok(Heard {
                silent_ms: if is_blocked { 0 } else { silent_ms.into() },
                round_trip_ms: u64::from(info.tcpi_min_rtt.min(info.tcpi_rtt)) / 1_000,
            })
        })
    }

    /// Have the kernel probe the peer after this much silence; at once if it has been silent for
    /// that long.
    pub(crate) fn keep_alive_after(&self, secs: u64) -> io::Result<()> {
        self.with(|socket| Ok(sockopt::set_tcp_keepidle(socket, Duration::from_secs(secs))?))
    }

    /// Shut the socket down, which ends the owner's reads and writes.
    pub(crate) fn shut_down(&self) -> io::Result<()> {
        self.with(|socket| Ok(shutdown(socket, Shutdown::Both)?))
    }
}
