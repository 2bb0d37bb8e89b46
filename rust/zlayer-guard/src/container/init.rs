//! Process 1 of a container.
//!
//! The program does not run as PID 1, because PID 1 ignores the signals that it does not handle,
//! and its exit kills all other processes. This init is a fork of the launcher, so it needs no file
//! in the image.
//!
//! With `init: false` the program gets a PID namespace of its own, and this process only holds the
//! user namespace.

use std::io::{self, Read, Write};
use std::os::unix::net::UnixStream;
use std::time::Duration;

use rustix::process::{WaitOptions, wait};

use super::kernel;
use crate::policy::container::INIT_NAME;
use crate::sys::process::signal;
use crate::sys::start_report::Reporter;

/// Interval for polling the processes that outlive the program.
const POLL_INTERVAL: Duration = Duration::from_millis(20);

/// The launcher's handle to the init process.
pub(super) struct Init {
    pub(super) pid: i32,
    channel: UnixStream,
}

impl Init {
    /// Start init in a new PID namespace and, without root, in a new user namespace.
    pub(super) fn start(is_rootless: bool, reporter: &mut Option<Reporter>) -> io::Result<Self> {
        std::fs::create_dir("empty")?;
        let (channel, child_end) = UnixStream::pair()?;
        let pid = kernel::fork_into_namespaces(is_rootless)?;
        if pid == 0 {
            drop((channel, reporter.take()));
            std::process::exit(i32::from(serve(child_end).is_err()));
        }
        Ok(Self { pid, channel })
    }

    /// Let init exit after the container's last process. If none is left, wait for init to exit.
    pub(super) fn release(mut self) {
        let _ = self.channel.write_all(b".");
        if self.channel.read_exact(&mut [0]).is_err() {
            wait_for_children();
        }
    }

    /// Kill init, and with it all processes of the container.
    pub(super) fn kill(self) {
        signal(self.pid, libc::SIGKILL, false);
        wait_for_children();
    }
}

fn wait_for_children() {
    while wait(WaitOptions::empty()).is_ok() {}
}

fn serve(mut channel: UnixStream) -> io::Result<()> {
    kernel::set_name(INIT_NAME);
    kernel::detach();
    // This process is visible in the container, so its root and working directory must not expose
    // the host's files.
    std::env::set_current_dir("empty")?;
    std::os::unix::fs::chroot(".")?;
    // Block until the program or the launcher has exited.
    let _ = channel.read_exact(&mut [0]);
    if kernel::has_other_processes() {
        let _ = channel.write_all(b".");
    }
    while kernel::has_other_processes() {
        std::thread::sleep(POLL_INTERVAL);
    }
    Ok(())
}
