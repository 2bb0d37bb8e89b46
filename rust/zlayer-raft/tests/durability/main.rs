//! What a log on a real disk keeps through kills and backups.

mod backup;
mod kill;
