//! Returns the heap's free memory to the system.

/// Give the heap's free pages back. glibc otherwise keeps those between blocks in use for ever.
#[allow(unsafe_code, reason = "a call of the C library")]
pub(super) fn trim() {
    #[cfg(target_env = "gnu")]
    // SAFETY: it has no preconditions, and touches no block that is in use.
    unsafe {
        libc::malloc_trim(0);
    }
}
