//! Tests that a log on a real disk survives kills, and tests of backups.

mod backup;
mod kill;
