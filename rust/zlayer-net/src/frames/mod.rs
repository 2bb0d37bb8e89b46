//! The compact transport of sessions and calls, as both ends use it: protobuf messages in frames,
//! directly over TLS.
//!
//! A frame is its kind (one byte), the length of its payload (four bytes, big-endian) and the
//! payload. Nothing here keeps a buffer once it is empty. `docs/protocol.md` has the rules.

mod call;
mod kind;
mod reader;
mod status;
mod writer;

pub use call::{OK_TRAILERS, decode_trailers, encode_trailers};
pub use kind::{CREDIT_BYTES, FrameKind, PART_BYTES, WATCHES_MAX, WINDOW_BYTES};
pub use reader::{Frame, FrameReader};
pub use status::{decode_status, encode_status};
pub use writer::FrameWriter;

#[cfg(test)]
mod tests;
