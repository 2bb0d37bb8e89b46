//! Formatting of byte sizes for messages.

use std::fmt;

/// A number of bytes, displayed in the largest unit that gives at least 1, with up to one decimal.
pub struct Bytes(pub u64);

impl fmt::Display for Bytes {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let units = ["B", "KiB", "MiB", "GiB", "TiB"];
        let mut unit_index = 0;
        let mut unit = 1_u64;
        while unit_index + 1 < units.len() && self.0 / unit >= 1_024 {
            unit *= 1_024;
            unit_index += 1;
        }
        // Round down, so that free capacity is never overstated.
        let tenths = u128::from(self.0) * 10 / u128::from(unit);
        match tenths % 10 {
            0 => write!(f, "{} {}", tenths / 10, units[unit_index]),
            decimal => write!(f, "{}.{decimal} {}", tenths / 10, units[unit_index]),
        }
    }
}
