//! The protocol between the guard and a daemon, which README.md describes.

pub(crate) mod frame;
pub(crate) mod message;
