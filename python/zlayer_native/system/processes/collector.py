"""Keeps the garbage collector out of a process's start and exit.

A start creates many objects and little garbage, and an exit frees all memory anyway.
"""

from __future__ import annotations

import gc

#: New objects between collections during a start. A server's start creates fewer.
_START_OBJECTS = 200_000
_USUAL = gc.get_threshold()


def starting() -> None:
    """Make garbage collections rare until `started` is called, without disabling them."""
    gc.set_threshold(_START_OBJECTS)


def started() -> None:
    """Restore normal collection, but freeze the existing objects, most of which are permanent."""
    if gc.get_threshold()[0] == _START_OBJECTS:
        gc.freeze()
        gc.set_threshold(*_USUAL)


def exiting() -> None:
    """Freeze the garbage collector, so that the process exits faster. Exit handlers still run."""
    gc.freeze()
