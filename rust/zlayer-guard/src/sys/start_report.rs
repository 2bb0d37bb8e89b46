//! The pipe on which a child reports the progress of its start. The guard never blocks on it.
//!
//! The child writes one byte once it is in its working directory, and then the reason if it fails.
//! The start of the program closes the pipe.

use std::io;
use std::os::fd::OwnedFd;

use rustix::event::{PollFd, PollFlags, Timespec, poll};
use rustix::pipe::{PipeFlags, pipe_with};

use crate::policy::exit::Reason;

const ENTERED: &[u8] = b".";

/// Transient start errors, which are not the program's fault. `ETXTBSY`: its file is being written.
const TRANSIENT_ERRORS: [i32; 9] = [
    libc::EAGAIN,
    libc::EDQUOT,
    libc::EIO,
    libc::EMFILE,
    libc::ENFILE,
    libc::ENOMEM,
    libc::ENOSPC,
    libc::ESTALE,
    libc::ETXTBSY,
];

/// Why a program was not started.
#[derive(Debug, thiserror::Error)]
#[error("{detail}")]
pub(crate) struct NotStarted {
    pub(crate) detail: String,
    /// The cause is the machine's state, not the program: the same start may succeed later.
    pub(crate) is_transient: bool,
}

impl NotStarted {
    /// Describe an I/O error. `context` names the file or the step that failed.
    pub(crate) fn from_io(context: &str, error: &io::Error) -> Self {
        let number = error.raw_os_error().unwrap_or(0);
        let advice = match number {
            libc::ENOEXEC => ": build it for this machine's processor, or begin a script with #!",
            _ => "",
        };
        Self {
            detail: format!("{context}: {error}{advice}"),
            is_transient: TRANSIENT_ERRORS.contains(&number),
        }
    }
}

impl From<NotStarted> for Reason {
    fn from(NotStarted { detail, is_transient }: NotStarted) -> Self {
        if is_transient { Self::Machine { detail } } else { Self::Spawn { detail } }
    }
}

/// The child's end of the pipe.
pub(crate) struct Reporter(pub(crate) OwnedFd);

impl Reporter {
    pub(crate) fn entered_workdir(&self) {
        let _ = rustix::io::write(&self.0, ENTERED);
    }

    pub(crate) fn failed(&self, failure: &NotStarted) {
        let _ = rustix::io::write(
            &self.0,
            &[&[failure.is_transient.into()], failure.detail.as_bytes()].concat(),
        );
    }
}

/// The guard's end of the pipe.
pub(crate) struct StartReport(pub(crate) OwnedFd);

impl StartReport {
    pub(crate) fn pair() -> io::Result<(Self, Reporter)> {
        let (read, write) = pipe_with(PipeFlags::CLOEXEC | PipeFlags::NONBLOCK)?;
        Ok((Self(read), Reporter(write)))
    }

    /// Whether the start is over and has not failed. That is also true of a child that was killed.
    pub(crate) fn has_begun(&self) -> bool {
        let mut pipe = [PollFd::new(&self.0, PollFlags::empty())];
        poll(&mut pipe, Some(&Timespec::default())) == Ok(1) && self.length() <= ENTERED.len()
    }

    pub(crate) fn has_entered_workdir(&self) -> bool {
        self.length() > 0
    }

    /// Take the reason why a child that has ended did not start its program.
    pub(crate) fn failure(&self) -> Option<NotStarted> {
        let mut buffer = [0; 8_192];
        let length = rustix::io::read(&self.0, &mut buffer).ok()?;
        let message = &buffer[..length];
        let (&kind, text) = message.strip_prefix(ENTERED).unwrap_or(message).split_first()?;
        Some(NotStarted {
            detail: String::from_utf8_lossy(text).into_owned(),
            is_transient: kind != 0,
        })
    }

    fn length(&self) -> usize {
        rustix::io::ioctl_fionread(&self.0).unwrap_or(0) as usize
    }
}
