//! Messages between the holder of a lock, the relay and the supervisor. Each packet is one JSON
//! document.

use std::os::fd::{AsFd, BorrowedFd, OwnedFd};

use rustix::io::Errno;
use rustix::net::{RecvFlags, SendFlags, recv, send};
use serde::{Deserialize, Serialize};

/// How long the lock is safe without another renewal, in milliseconds of `CLOCK_BOOTTIME`.
#[derive(Debug, Clone, Copy, Serialize, Deserialize)]
pub(super) struct Lease {
    /// The lock counts as lost: the command is asked to stop.
    pub(super) stop_at: u64,
    /// Another holder may have the lock soon: the command is killed.
    pub(super) kill_at: u64,
}

/// A message to the supervisor.
#[derive(Debug, Clone, Copy, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub(super) enum Request {
    Lease(Lease),
    /// The holder got this signal.
    Signal(i32),
    /// The holder's whole process group got this signal.
    GroupSignal(i32),
    /// Sent by the supervisor, and echoed by the relay once it has forwarded every signal that the
    /// group has received so far.
    Flush,
}

/// A message to the holder.
#[derive(Debug, Serialize)]
#[serde(tag = "type", rename_all = "snake_case")]
pub(super) enum Report {
    /// The lease ran out.
    Lost,
    /// The main process has ended, and processes that it started are still running.
    Outlived,
    /// The stop took too long: the tree is being killed.
    Killing,
    /// Last report: the command could not be started.
    NotStarted { reason: String },
    /// Last report: the tree is empty. `code` is the main process's exit code, as a shell would
    /// report it.
    Ended { code: i32 },
    /// Last report: the supervisor was killed, and the relay has killed the tree.
    SupervisorKilled,
}

/// One end of a `SOCK_SEQPACKET` pair. No call blocks: the other end may be stopped.
pub(super) struct Channel(OwnedFd);

impl Channel {
    pub(super) const fn new(fd: OwnedFd) -> Self {
        Self(fd)
    }

    /// Sends a message. It is dropped if the other end is gone, or has not read for a long time.
    pub(super) fn send(&self, message: &impl Serialize) {
        if let Ok(packet) = serde_json::to_vec(message) {
            let _ = send(&self.0, &packet, SendFlags::DONTWAIT | SendFlags::NOSIGNAL);
        }
    }

    /// Returns the requests that have arrived, and whether the other end is still open.
    pub(super) fn receive(&self) -> (Vec<Request>, bool) {
        let mut requests = Vec::new();
        let mut packet = [0_u8; 256];
        loop {
            match recv(&self.0, &mut packet[..], RecvFlags::DONTWAIT) {
                Err(Errno::AGAIN | Errno::INTR) => return (requests, true),
                Ok((0, _)) | Err(_) => return (requests, false),
                Ok((length, _)) => {
                    requests.extend(serde_json::from_slice::<Request>(&packet[..length]).ok());
                }
            }
        }
    }
}

impl AsFd for Channel {
    fn as_fd(&self) -> BorrowedFd<'_> {
        self.0.as_fd()
    }
}
