//! Writes to a log until the power is cut, and prints the recovered contents on the next run.
//! `tests/cluster/faults/test_power_cuts.py` runs this program, and simulates the power cuts.
//!
//! ```console
//! $ power_cut raft-log|single-voter|replicated|plain read|write DIR [--life N] [--from N] [--in-flight N] [--unsynced]
//! ```
//!
//! The program prints `found …` for the recovered data, and `open` when recovery is complete. It
//! then prints `+ N …` before each operation, and `= N` once the operation is acknowledged. It
//! exits with status 3 on a disk error, which is how it sees a simulated power cut.
//!
//! `plain` is a baseline with one write and one `fdatasync` per record. `--unsynced` turns every
//! sync into a no-op, to check that the test detects lost data.
#![allow(clippy::unwrap_used, clippy::expect_used, reason = "a failed unwrap is a failed run")]
#![allow(clippy::print_stderr, reason = "it says why it ends")]

mod control;
mod forgetful;
mod plain;
mod raft_log;

use std::io::{self, Write};
use std::path::PathBuf;
use std::process::ExitCode;
use std::sync::Arc;

use zlayer_core::command::Command;
use zlayer_core::record::Value;
use zlayer_raft::{Environment, WalLimits};

/// Exit code after an error of the disk.
const NO_DISK: u8 = 3;

/// Small sizes, so that a run of a second has many segments and grows each of them.
const LIMITS: WalLimits = WalLimits {
    segment_bytes: 256 << 10,
    prepare_bytes: 32 << 10,
    record_bytes_max: 1 << 20,
    batch_bytes_max: 4 << 20,
    queue_records_max: 8_192,
    queue_bytes_max: 32 << 20,
};

/// The command-line arguments.
pub(crate) struct Settings {
    pub(crate) dir: PathBuf,
    /// Whether to append to the recovered data until the disk fails.
    writes: bool,
    /// Number of this run of the program. It is included in every command.
    pub(crate) life: u64,
    /// Number of the first write.
    pub(crate) from: u64,
    /// Number of writes that may wait for their acknowledgement.
    pub(crate) in_flight: usize,
    pub(crate) unsynced: bool,
}

impl Settings {
    pub(crate) fn environment(&self) -> Environment {
        let environment = Environment { limits: LIMITS, ..Environment::default() };
        if self.unsynced {
            return Environment {
                fs: Arc::new(forgetful::Forgetful(environment.fs)),
                ..environment
            };
        }
        environment
    }

    /// Prints `open`, which ends the list of recovered data. Returns whether the program should go
    /// on to write.
    pub(crate) fn finish_recovery(&self) -> bool {
        print_line("open");
        self.writes
    }
}

/// Prints a line immediately, in a single write.
pub(crate) fn print_line(line: &str) {
    io::stdout().lock().write_all(format!("{line}\n").as_bytes()).unwrap();
}

/// Returns a command that contains its number and its run, with a length that follows from the number.
pub(crate) fn command(key: &str, number: u64, life: u64) -> Command {
    let mut value = format!("{number} {life} ").into_bytes();
    // Make some values span several pages.
    let length = if number.is_multiple_of(97) { 20_000 } else { number * 7_919 % 601 };
    value.extend((0..length).map(|at| (number + at * 31) as u8));
    Command::Put { key: key.into(), value: Value(value), if_revision: None }
}

/// Returns the number and the run of a command that was read back, and checks that it is whole.
pub(crate) fn parse_and_verify(key: &str, value: &Value) -> (u64, u64) {
    let mut words = value.0.split(|byte| *byte == b' ');
    let mut next = || str::from_utf8(words.next().unwrap()).unwrap().parse().unwrap();
    let (number, life) = (next(), next());
    let Command::Put { value: whole, .. } = command(key, number, life) else { unreachable!() };
    assert!(*value == whole, "number {number} of life {life} is not what was written");
    (number, life)
}

fn main() -> ExitCode {
    let mut args = std::env::args().skip(1);
    let mut word = || args.next().expect("see the head of this program");
    let (subject, mode, dir) = (word(), word(), PathBuf::from(word()));
    assert!(["read", "write"].contains(&mode.as_str()), "{mode}: it reads or it writes");
    let writes = mode == "write";
    let mut settings = Settings { dir, writes, life: 0, from: 1, in_flight: 1, unsynced: false };
    while let Some(arg) = args.next() {
        if arg == "--unsynced" {
            settings.unsynced = true;
            continue;
        }
        let number: u64 = args.next().and_then(|n| n.parse().ok()).expect("a number");
        match arg.as_str() {
            "--life" => settings.life = number,
            "--from" => settings.from = number,
            "--in-flight" => settings.in_flight = number as usize,
            other => panic!("{other} is not known"),
        }
    }
    let runtime = tokio::runtime::Builder::new_current_thread().enable_time().build().unwrap();
    let done = match subject.as_str() {
        "raft-log" => runtime.block_on(raft_log::run(&settings)),
        "single-voter" => runtime.block_on(control::run(&settings, control::single_voter)),
        "replicated" => runtime.block_on(control::run(&settings, control::replicated)),
        "plain" => plain::run(&settings),
        other => panic!("{other} is not known"),
    };
    match done {
        Ok(()) => ExitCode::SUCCESS,
        Err(error) => {
            eprintln!("{error}");
            ExitCode::from(NO_DISK)
        }
    }
}
