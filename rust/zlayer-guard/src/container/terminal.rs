//! Connects the launcher's terminal to the one that crun creates in the container. Only the latter
//! can be the program's controlling terminal.

// The enabled features of rustix have no safe wrappers for terminal settings.
#![allow(unsafe_code)]

use std::fs::File;
use std::io::{self, IoSliceMut, Read, Write};
use std::mem::MaybeUninit;
use std::os::fd::{AsFd, AsRawFd, BorrowedFd};
use std::os::unix::net::UnixListener;

use rustix::event::{PollFd, PollFlags, Timespec, poll};
use rustix::net::{RecvAncillaryBuffer, RecvAncillaryMessage, RecvFlags, recvmsg};

/// Maximum number of reads after the program exits: a process that outlives it may write for ever.
const LAST_READS: usize = 256;

/// The master side of the container's terminal.
pub(super) struct Terminal(File);

impl Terminal {
    /// Receive the terminal that crun has sent, and forward all input to it from now on.
    pub(super) fn receive(console: &UnixListener) -> io::Result<Self> {
        let mut space = [MaybeUninit::uninit(); rustix::cmsg_space!(ScmRights(1))];
        let mut control = RecvAncillaryBuffer::new(&mut space);
        let mut name = [0; 256];
        let parts = &mut [IoSliceMut::new(&mut name)];
        recvmsg(console.accept()?.0, parts, &mut control, RecvFlags::CMSG_CLOEXEC)?;
        let sent = control.drain().find_map(|message| match message {
            RecvAncillaryMessage::ScmRights(mut descriptors) => descriptors.next(),
            _ => None,
        });
        let file = File::from(sent.ok_or_else(|| io::Error::other("crun has sent no terminal"))?);
        let mut input = file.try_clone()?;
        std::thread::Builder::new().spawn(move || while copy(io::stdin(), &mut input) {})?;
        Ok(Self(file))
    }

    /// Copy one chunk of output; return false at the end of the output.
    pub(super) fn copy_output(&self) -> bool {
        copy(&self.0, io::stdout())
    }

    /// Copy the output that the program wrote before it exited.
    pub(super) fn drain(&self) {
        for _ in 0..LAST_READS {
            let ready = poll(&mut [PollFd::new(self, PollFlags::IN)], Some(&Timespec::default()));
            if ready != Ok(1) || !self.copy_output() {
                return;
            }
        }
    }

    /// Resize this terminal to match the launcher's.
    pub(super) fn resize(&self) {
        let size = size();
        // SAFETY: a plain system call that reads a plain value.
        unsafe { libc::ioctl(self.0.as_raw_fd(), libc::TIOCSWINSZ, &raw const size) };
    }
}

impl AsFd for Terminal {
    fn as_fd(&self) -> BorrowedFd<'_> {
        self.0.as_fd()
    }
}

fn copy(mut from: impl Read, mut to: impl Write) -> bool {
    let mut buffer = [0; 4096];
    let length = from.read(&mut buffer).unwrap_or(0);
    length > 0 && to.write_all(&buffer[..length]).and_then(|()| to.flush()).is_ok()
}

/// Return the size of the launcher's terminal.
pub(super) fn size() -> libc::winsize {
    let mut size = libc::winsize { ws_row: 0, ws_col: 0, ws_xpixel: 0, ws_ypixel: 0 };
    // SAFETY: a plain system call that fills a plain value.
    unsafe { libc::ioctl(0, libc::TIOCGWINSZ, &raw mut size) };
    size
}

/// Put the launcher's terminal, if there is one, into raw mode.
pub(super) fn make_raw() {
    // SAFETY: plain calls that fill and read a plain value.
    unsafe {
        let mut settings: libc::termios = std::mem::zeroed();
        if libc::tcgetattr(0, &raw mut settings) == 0 {
            libc::cfmakeraw(&raw mut settings);
            libc::tcsetattr(0, libc::TCSANOW, &raw const settings);
        }
    }
}
