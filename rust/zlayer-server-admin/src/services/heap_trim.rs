//! Returns the heap's free memory to the system.

/// Return the heap's free pages to the system. Otherwise glibc keeps free pages between allocated
/// blocks indefinitely.
#[allow(unsafe_code, reason = "a call of the C library")]
pub(super) fn trim() {
    #[cfg(target_env = "gnu")]
    // SAFETY: it has no preconditions, and touches no block that is in use.
    unsafe {
        libc::malloc_trim(0);
    }
}
