//! One daemon's connection.

use std::collections::BTreeSet;
use std::io::{self, IoSliceMut, Write};
use std::mem::MaybeUninit;
use std::os::fd::OwnedFd;
use std::os::unix::net::UnixStream;

use rustix::net::{RecvAncillaryBuffer, RecvAncillaryMessage, RecvFlags, recvmsg};
use serde::Serialize;

use crate::wire::frame;
use crate::wire::message::{Answer, LogRequest, Refusal, Refused};

/// Unsent bytes above which no more requests are read, so that a daemon that does not read can't
/// use up memory.
const FULL: usize = 256 << 10;

/// Maximum number of requests per connection that wait for a replica's output.
const MAX_FOLLOWS: usize = 4_096;

/// A log request that waits for new output.
#[derive(Debug)]
pub(super) struct Follow {
    pub(super) id: u64,
    pub(super) request: LogRequest,
    pub(super) until: u64,
}

/// A connection.
#[allow(clippy::struct_excessive_bools)] // Four facts that do not depend on each other.
pub(crate) struct Connection {
    pub(super) stream: UnixStream,
    pub(super) greeted: bool,
    pub(super) watching: bool,
    pub(super) input: Vec<u8>,
    pub(super) output: Vec<u8>,
    /// The descriptors most recently received with a request.
    pub(super) descriptors: Vec<OwnedFd>,
    /// Replicas with an unsent change. Changes are coalesced: each replica is sent once, in its
    /// state at that time.
    pub(super) changed: BTreeSet<String>,
    pub(super) follows: Vec<Follow>,
    /// Requests are paused until the output buffer has space for their responses.
    pub(super) stalled: bool,
    /// Whether the poller reports when the socket is writable.
    pub(super) wants_writable: bool,
}

impl Connection {
    pub(super) const fn new(stream: UnixStream) -> Self {
        Self {
            stream,
            greeted: false,
            watching: false,
            input: Vec::new(),
            output: Vec::new(),
            descriptors: Vec::new(),
            changed: BTreeSet::new(),
            follows: Vec::new(),
            stalled: false,
            wants_writable: false,
        }
    }

    pub(super) fn deadline(&self) -> Option<u64> {
        self.follows.iter().map(|follow| follow.until).min()
    }

    pub(super) fn is_full(&self) -> bool {
        self.output.len() > FULL
    }

    pub(super) fn answer(&mut self, id: u64, ok: impl Serialize, bytes: &[u8]) {
        frame::put(&mut self.output, &Answer { id, ok }, bytes);
    }

    pub(super) fn refuse(&mut self, id: u64, error: Refusal) {
        frame::put(&mut self.output, &Refused { id, error }, &[]);
    }

    pub(super) fn follow(&mut self, follow: Follow) -> Result<(), Refusal> {
        if self.follows.len() >= MAX_FOLLOWS {
            return Err(Refusal::new(
                "too_many",
                format!("{MAX_FOLLOWS} requests for logs wait on this connection"),
            ));
        }
        self.follows.push(follow);
        Ok(())
    }

    /// Reads the available bytes; false if the peer has disconnected.
    pub(super) fn receive(&mut self) -> bool {
        let mut buffer = [0; 16 << 10];
        loop {
            match self.read(&mut buffer) {
                Ok(0) => return false,
                Ok(length) => {
                    self.input.extend(&buffer[..length]);
                    // Leave the rest in the socket: an oversized frame is rejected before it is
                    // complete.
                    if self.input.len() > frame::MAX + 8 {
                        return true;
                    }
                }
                Err(error) if error.kind() == io::ErrorKind::WouldBlock => return true,
                Err(error) if error.kind() == io::ErrorKind::Interrupted => {}
                Err(_) => return false,
            }
        }
    }

    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        let mut space = [MaybeUninit::uninit(); rustix::cmsg_space!(ScmRights(3))];
        let mut control = RecvAncillaryBuffer::new(&mut space);
        let parts = &mut [IoSliceMut::new(buffer)];
        let received = recvmsg(&self.stream, parts, &mut control, RecvFlags::CMSG_CLOEXEC)?;
        for message in control.drain() {
            if let RecvAncillaryMessage::ScmRights(descriptors) = message {
                self.descriptors = descriptors.collect();
            }
        }
        Ok(received.bytes)
    }

    /// Sends as much as the socket accepts; false if the peer has disconnected.
    pub(super) fn send(&mut self) -> bool {
        let mut sent = 0;
        while sent < self.output.len() {
            match self.stream.write(&self.output[sent..]) {
                Ok(length) => sent += length,
                Err(error) if error.kind() == io::ErrorKind::WouldBlock => break,
                Err(error) if error.kind() == io::ErrorKind::Interrupted => {}
                Err(_) => return false,
            }
        }
        self.output.drain(..sent);
        if self.output.is_empty() {
            self.output.shrink_to(4 << 10);
        }
        true
    }
}
