//! A hash of texts that is the same in every release.

/// Return the FNV-1a hash of a text. The hashes are stored, so the function must stay.
pub(crate) fn stable_hash(text: &str) -> u32 {
    text.bytes().fold(0x811C_9DC5, |hash, byte| (hash ^ u32::from(byte)).wrapping_mul(0x0100_0193))
}
