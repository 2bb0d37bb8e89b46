//! The file in which a leader notes when each lease of a lock was last renewed, so that the next
//! leader continues the leases instead of restarting them.
//!
//! The file is never synced. It is complete after the end of a process, because a renewal is written
//! before it is acknowledged. After a reboot it may lack renewals, but all of those are older than
//! the boot.
//!
//! It consists of little-endian numbers of eight bytes. The header has the leader's term and id, and
//! a hash of the boot id. Each entry has a fence, and the times of its renewal by the boot clock and
//! by the wall clock. The fence 0 stands for the start of the file.

use std::fs::{self, File};
use std::io;
use std::os::unix::fs::{FileExt, OpenOptionsExt};
use std::path::Path;
use std::sync::LazyLock;
use std::time::Duration;

use zlayer_net::clock::{Clock, since_boot};
use zlayer_raft::LeaderId;
use zlayer_requests::answers::coordination::LastRenewals;

/// Name of the file, in the folder of the control log.
const NAME: &str = "RENEWALS";

/// Bytes of the header, and of each entry.
const ROW_BYTES: u64 = 24;

/// Identifies this boot of this machine; 0 if that is unknown.
static BOOT: LazyLock<u64> = LazyLock::new(|| {
    let id = fs::read_to_string("/proc/sys/kernel/random/boot_id").unwrap_or_default();
    let digits = id.chars().filter_map(|digit| digit.to_digit(16));
    digits.fold(0, |hash: u64, digit| hash.rotate_left(4) ^ u64::from(digit))
});

/// Return the milliseconds since the boot, which all processes of a machine agree on.
pub(super) fn boot_ms() -> u64 {
    millis(since_boot())
}

fn millis(duration: Duration) -> u64 {
    duration.as_millis().try_into().unwrap_or(u64::MAX)
}

/// The open file. One that can't be opened or written records nothing.
#[derive(Debug, Default)]
pub(super) struct RenewalFile {
    file: Option<File>,
    /// Number of rows, with the header; 0 while the file is not valid.
    rows: u64,
}

impl RenewalFile {
    pub(super) fn open(control_dir: &Path) -> Self {
        let mut options = File::options();
        options.read(true).write(true).create(true).truncate(false).mode(0o600);
        Self { file: options.open(control_dir.join(NAME)).ok(), rows: 0 }
    }

    /// Return what the last leader on this server has recorded, if anything.
    pub(super) fn read(&self) -> Option<LastRenewals> {
        let file = self.file.as_ref()?;
        let mut bytes = vec![0; file.metadata().ok()?.len().try_into().ok()?];
        file.read_exact_at(&mut bytes, 0).ok()?;
        let numbers: Vec<u64> =
            bytes.as_chunks().0.iter().copied().map(u64::from_le_bytes).collect();
        let (&[term, node, boot], entries) = numbers.as_chunks().0.split_first()?;
        let (boot_now, wall_now) = (boot_ms(), Clock::unix().0);
        let age = |&[fence, boot_then, wall_then]: &[u64; 3]| {
            if boot == *BOOT && boot != 0 {
                (fence, boot_now.saturating_sub(boot_then))
            } else {
                (fence, wall_now.saturating_sub(wall_then).min(boot_now))
            }
        };
        (term != 0).then(|| LastRenewals { term, node, ages_ms: entries.iter().map(age).collect() })
    }

    /// Whether most of the file's entries are obsolete, if there are `leases` now.
    pub(super) fn is_wasteful(&self, leases: usize) -> bool {
        self.rows > 4 * leases as u64 + 1_024
    }

    /// Replace the content with these fences and their renewals, by [`boot_ms`].
    pub(super) fn rewrite(&mut self, leader: LeaderId, renewals: &[(u64, u64)]) {
        let entries = [encode(&[(0, boot_ms())]), encode(renewals)].concat();
        let header = [leader.term, leader.node, *BOOT].map(u64::to_le_bytes);
        self.rows = 1 + entries.len() as u64 / ROW_BYTES;
        let length = self.rows * ROW_BYTES;
        // The header is valid only around complete entries, wherever the process is killed.
        self.write(|file| {
            file.write_all_at(&[0; 8], 0)?;
            file.write_all_at(&entries, ROW_BYTES)?;
            file.set_len(length)?;
            file.write_all_at(header.as_flattened(), 0)
        });
    }

    /// Add fences and their renewals, by [`boot_ms`].
    pub(super) fn append(&mut self, renewals: &[(u64, u64)]) {
        if self.rows > 0 && !renewals.is_empty() {
            let offset = self.rows * ROW_BYTES;
            self.rows += renewals.len() as u64;
            self.write(|file| file.write_all_at(&encode(renewals), offset));
        }
    }

    /// Empty the file if a write fails: a file that lacks a renewal would end its lease too soon.
    fn write(&mut self, write: impl FnOnce(&File) -> io::Result<()>) {
        if let Some(file) = &self.file
            && let Err(error) = write(file)
        {
            tracing::debug!(%error, "the renewals of locks can't be recorded");
            let _ = file.set_len(0);
            self.rows = 0;
        }
    }
}

fn encode(renewals: &[(u64, u64)]) -> Vec<u8> {
    let wall_at_boot = Clock::unix().0.saturating_sub(boot_ms());
    let numbers = renewals.iter().flat_map(|&(fence, at)| [fence, at, wall_at_boot + at]);
    numbers.flat_map(u64::to_le_bytes).collect()
}
