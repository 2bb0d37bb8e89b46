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

/// Above so many bytes that wait to be sent, nothing more is read, so that a daemon that does not listen costs no memory.
const FULL: usize = 256 << 10;

/// The most requests of one connection that wait for output of a replica.
const MAX_FOLLOWS: usize = 4_096;

/// A request for logs that waits for more.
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
    /// Those that came last with a request.
    pub(super) descriptors: Vec<OwnedFd>,
    /// Replicas whose change was not told yet: however long that takes, each is told once, as it is then.
    pub(super) changed: BTreeSet<String>,
    pub(super) follows: Vec<Follow>,
    /// Requests wait until there is room for their answers.
    pub(super) stalled: bool,
    /// Whether the poller tells when there is room to write.
    pub(super) wants_room: bool,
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
            wants_room: false,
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

    /// Reads what is there; false when the other side is gone.
    pub(super) fn receive(&mut self) -> bool {
        let mut buffer = [0; 16 << 10];
        loop {
            match self.read(&mut buffer) {
                Ok(0) => return false,
                Ok(length) => {
                    self.input.extend(&buffer[..length]);
                    // The rest stays in the socket: a frame more than fits is refused before it is whole.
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

    /// Sends what the socket takes; false when the other side is gone.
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
