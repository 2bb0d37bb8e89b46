"""Keeps the garbage collector out of a process's start and exit.

A start creates many objects and little garbage, and an exit frees all memory anyway.
"""

import gc

#: New objects between collections during a start. A server's start creates fewer.
_START_OBJECTS = 200_000
_USUAL = gc.get_threshold()


def throttle_for_startup() -> None:
    """Make garbage collections rare until `restore_after_startup`, without disabling them."""
    gc.set_threshold(_START_OBJECTS)


def restore_after_startup() -> None:
    """Restore normal collection, but freeze the existing objects, most of which are permanent."""
    if gc.get_threshold()[0] == _START_OBJECTS:
        gc.freeze()
        gc.set_threshold(*_USUAL)


def freeze_before_exit() -> None:
    """Freeze the garbage collector, so that the process exits faster. Exit handlers still run."""
    gc.freeze()
