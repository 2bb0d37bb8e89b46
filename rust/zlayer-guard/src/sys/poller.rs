//! `epoll`, with tokens that are never used twice.

use std::os::fd::{AsFd, OwnedFd};

use rustix::event::epoll::{self, CreateFlags, EventData, EventFlags};

/// The descriptor is readable.
pub(crate) const READ: EventFlags = EventFlags::IN;
/// A kernel file such as `cgroup.events` has changed.
pub(crate) const CHANGE: EventFlags = EventFlags::PRI;

/// Names a watched descriptor. A token is never used again, so a late event can not reach a wrong
/// one.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct Token(u64);

impl Token {
    pub(crate) const fn number(self) -> u64 {
        self.0
    }
}

/// Watches descriptors.
pub(crate) struct Poller {
    fd: OwnedFd,
    next: u64,
}

impl Poller {
    pub(crate) fn new() -> std::io::Result<Self> {
        Ok(Self { fd: epoll::create(CreateFlags::CLOEXEC)?, next: 0 })
    }

    pub(crate) fn add(&mut self, fd: impl AsFd, flags: EventFlags) -> std::io::Result<Token> {
        self.next += 1;
        epoll::add(&self.fd, fd, EventData::new_u64(self.next), flags)?;
        Ok(Token(self.next))
    }

    pub(crate) fn change(
        &self,
        fd: impl AsFd,
        token: Token,
        flags: EventFlags,
    ) -> std::io::Result<()> {
        Ok(epoll::modify(&self.fd, fd, EventData::new_u64(token.0), flags)?)
    }

    /// Must be called before the descriptor is closed wherever a child may have a copy of it.
    pub(crate) fn remove(&self, fd: impl AsFd) {
        // A descriptor that is already removed is no error.
        let _ = epoll::delete(&self.fd, fd);
    }

    /// Waits for events, without a limit of time: the timer is a descriptor too.
    pub(crate) fn wait(&self, tokens: &mut Vec<(Token, EventFlags)>) -> std::io::Result<()> {
        let mut events = Vec::with_capacity(64);
        match epoll::wait(&self.fd, rustix::buffer::spare_capacity(&mut events), None) {
            Ok(_) => {}
            Err(rustix::io::Errno::INTR) => return Ok(()),
            Err(error) => return Err(error.into()),
        }
        tokens.extend(events.iter().map(|event| (Token(event.data.u64()), event.flags)));
        Ok(())
    }
}
