//! Decides when a disk counts as full.

use serde::{Deserialize, Serialize};

/// Free space below which a disk is full, bytes. Servers accept no artifacts below it.
const FREE_MIN: u64 = 256 << 20;

/// A small disk is full only when its free space is below its size divided by this.
const FREE_SHARE: u64 = 20;

/// The file system of a data folder.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
pub struct Disk {
    /// Bytes in use.
    pub used_bytes: u64,
    /// Bytes that a process without privileges can still write.
    pub free_bytes: u64,
}

impl Disk {
    /// Whether the disk counts as full.
    pub fn is_full(self) -> bool {
        let size = self.used_bytes.saturating_add(self.free_bytes);
        self.free_bytes < FREE_MIN.min(size / FREE_SHARE)
    }

    /// Describe the disk if it is full.
    pub(super) fn trouble(self) -> Option<String> {
        self.is_full().then(|| format!("its disk is full: {} MiB free", self.free_bytes >> 20))
    }
}
