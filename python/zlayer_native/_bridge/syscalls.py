"""Functions of `os` that conda-forge's Python lacks. Wraps `rust/zlayer-py/src/syscalls.rs`."""

from zlayer_native import _native

memfd_create = _native.memfd_create
pidfd_open = _native.pidfd_open
