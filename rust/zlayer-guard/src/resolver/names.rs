//! The names that one replica may know.

use std::net::Ipv4Addr;
use std::{fs, io};

/// The file of names, which the daemon replaces atomically.
pub(super) const FILE: &str = "names";

/// Lines of the form `NAME [ADDRESS...]`. The first line that matches decides.
pub(super) struct Names(String);

impl Names {
    /// Read the file. Reading it for each query keeps answers current and an idle resolver small.
    pub(super) fn read() -> io::Result<Self> {
        fs::read_to_string(FILE).map(Self)
    }

    /// Return the addresses of a name in any letter case; `None` if the name is unknown.
    pub(super) fn addresses_of(&self, name: &str) -> Option<Vec<Ipv4Addr>> {
        let (_, addresses) = self.entries().find(|(known, _)| known.eq_ignore_ascii_case(name))?;
        Some(addresses.split(' ').filter_map(|address| address.parse().ok()).collect())
    }

    /// Return the first name that has this address.
    pub(super) fn name_of(&self, address: &str) -> Option<&str> {
        self.entries().find_map(|(name, addresses)| {
            addresses.split(' ').any(|known| known == address).then_some(name)
        })
    }

    fn entries(&self) -> impl Iterator<Item = (&str, &str)> {
        self.0.lines().map(|line| line.split_once(' ').unwrap_or((line, "")))
    }
}
