"""The system calls that the core makes, because some builds of Python lack them."""

import os

import pytest

from zlayer_native._bridge import syscalls


def test_a_file_in_memory_is_not_inherited():
    with os.fdopen(syscalls.memfd_create("key"), "wb", buffering=0) as file:
        file.write(b"secret")
        assert os.pread(file.fileno(), 10, 0) == b"secret"
        assert not os.get_inheritable(file.fileno())


def test_invalid_numbers_raise_errors():
    with pytest.raises(ProcessLookupError):
        syscalls.pidfd_open(2**31 - 1)
    with pytest.raises(OSError, match=r"Invalid argument$"):
        syscalls.pidfd_open(-1)
