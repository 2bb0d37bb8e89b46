//! `zlayer-guard hold`: runs the command of `zlayerd lock`, and ends it before its lock can pass to
//! another holder.
//!
//! There are two processes between the holder and its command. The relay stays in the holder's
//! process group, as does the command, which therefore keeps its terminal and job control. The
//! supervisor, the command's parent, has its own session, so no signal to the group can stop or
//! kill it. Both adopt orphans, so no process can leave the tree.

mod channel;
mod kernel;
mod relay;
mod stop;
mod supervisor;
mod tree;

use std::ffi::OsString;
use std::io;

use rustix::net::{AddressFamily, SocketFlags, SocketType, socketpair};

use channel::{Channel, Lease};
use kernel::Signals;
use stop::Stop;

const USAGE: &str = "hold: expected DESCRIPTOR STOP-TIMEOUT-MS STOP-AT-MS KILL-AT-MS COMMAND...";

/// Runs the `hold` subcommand; README.md describes its arguments and messages. The command's
/// arguments need not be UTF-8.
pub(crate) fn run(arguments: &[OsString]) -> Result<u8, String> {
    let [descriptor, timeout, stop_at, kill_at, program, rest @ ..] = arguments else {
        return Err(USAGE.into());
    };
    let lease = Lease { stop_at: number(stop_at)?, kill_at: number(kill_at)? };
    let stop = Stop::new(number(timeout)?, lease);
    hold(number(descriptor)?, stop, program, rest)
        .map(|()| 0)
        .map_err(|error| format!("hold: {error}"))
}

fn hold(descriptor: i32, stop: Stop, program: &OsString, rest: &[OsString]) -> io::Result<()> {
    let signals = Signals::block_all()?;
    let holder = Channel::new(crate::sys::fds::inherit(descriptor)?);
    let (relay_end, supervisor_end) =
        socketpair(AddressFamily::UNIX, SocketType::SEQPACKET, SocketFlags::CLOEXEC, None)?;
    kernel::adopt_orphans();
    if let Some(supervisor) = kernel::fork()? {
        drop(supervisor_end);
        relay::run(signals, &holder, Channel::new(relay_end), supervisor);
    } else {
        drop(relay_end);
        kernel::adopt_orphans();
        holder.send(&supervisor::run(
            signals,
            &holder,
            Channel::new(supervisor_end),
            stop,
            program,
            rest,
        ));
    }
    Ok(())
}

fn number<T: std::str::FromStr>(text: &OsString) -> Result<T, String> {
    text.to_str().and_then(|text| text.parse().ok()).ok_or_else(|| USAGE.into())
}
