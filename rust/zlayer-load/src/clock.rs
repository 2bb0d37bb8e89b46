//! The monotonic clock that all processes of a machine share, so that their times can be compared.

/// Return `CLOCK_MONOTONIC` in nanoseconds, as Python's `time.monotonic_ns()` does.
pub fn monotonic_ns() -> u64 {
    let now = rustix::time::clock_gettime(rustix::time::ClockId::Monotonic);
    now.tv_sec as u64 * 1_000_000_000 + now.tv_nsec as u64
}

/// Return the CPU time of this thread in milliseconds: what else runs on the machine does not count.
pub(crate) fn thread_cpu_ms() -> f64 {
    let now = rustix::time::clock_gettime(rustix::time::ClockId::ThreadCPUTime);
    now.tv_sec as f64 * 1_000.0 + now.tv_nsec as f64 / 1_000_000.0
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn it_goes_on() {
        let before = monotonic_ns();
        std::thread::yield_now();
        assert!(monotonic_ns() > before && before > 0);
    }
}
