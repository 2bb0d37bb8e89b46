"""A temporary cluster on this machine, for `zlayerd dev`, the pytest plugin and benchmarks."""
