//! The file-system traits that the log uses, with a real and a simulated implementation.

mod base_dir;
mod file_lock;
mod real;
#[cfg(any(test, feature = "sim"))]
pub mod sim;
mod traits;

pub use real::RealFs;
pub(crate) use traits::write_all;
pub use traits::{File, Fs, Lock, LockError, ReadFile};
