"""What a forked child does with its parent's objects: it closes some, and reopens others.

A child has its parent's descriptors, but none of its threads. An object that reopens is *dormant*
in the child: its state is put aside, and the first look at that state opens a new object, whose
state it then shares. Objects that came from the old state, such as held locks and mirrors, still
refer to it, and so stay with the parent.
"""

import contextlib
import functools
import os
import socket
import sys
import threading
import weakref
from collections.abc import Callable
from dataclasses import dataclass
from io import FileIO
from typing import Any, NamedTuple

from zlayer_native.errors import Closed
from zlayer_native.system.process_bound import ProcessBound

#: Advice for a child that uses such an object.
STAYS_WITH_PARENT = (
    "held locks, watches, mirrors and open objects stay with the parent: get another one after the"
    " fork"
)


class _Reopening(NamedTuple):
    reopen: Callable[[], Any]
    kind: type
    is_in_use: Callable[[Any], bool] | None


@dataclass
class _Dormancy:
    """The state of a dormant object, which its public parts, such as `values`, share."""

    owner: object
    parts: dict[str, object]
    inherited: dict[str, Any]
    parent: int
    is_closed: bool = False


_closed_in_child: weakref.WeakSet[FileIO | socket.socket] = weakref.WeakSet()
_reopenings: weakref.WeakKeyDictionary[object, _Reopening] = weakref.WeakKeyDictionary()
#: The parent's states. Their destructors would act on descriptors that the parent still uses.
_inherited: list[object] = []
#: Holds the lock of `_wake`, which is made at its first use: gevent may patch after the fork.
_waking: dict[str, contextlib.AbstractContextManager[object]] = {}
_opening = threading.RLock()


def postponing_forks() -> contextlib.AbstractContextManager[object]:
    """Return a context during which another thread's fork waits. Keep the block short."""
    return _opening


def closed_in_child[T: FileIO | socket.socket](open_descriptor: Callable[[], T]) -> T:
    """Open a file or a socket that a forked child closes at once. No fork happens meanwhile."""
    with _opening:
        opened = open_descriptor()
        _closed_in_child.add(opened)
        return opened


def reopen_after_fork[T](
    owner: T,
    reopen: Callable[[], T],
    *,
    kind: type[T] | None = None,
    unless: Callable[[T], bool] | None = None,
) -> None:
    """Make an object and its public parts reopen at their first use in a forked child.

    Args:
        owner: the object.
        reopen: returns a new object, in the child. It must not refer to `owner`.
        kind: the class of the new object, if that is not the class of `owner`.
        unless: returns whether the object stays with the parent; it is called at the fork.
    """
    _reopenings[owner] = _Reopening(reopen, kind or type(owner), unless)


def reopens(owner: object) -> bool:
    """Whether an object reopens in a forked child."""
    return owner in _reopenings


def stop_reopening(owner: object) -> Callable[[], Any] | None:
    """Undo `reopen_after_fork`; return the function that would have reopened the object."""
    reopening = _reopenings.pop(owner, None)
    return None if reopening is None else reopening.reopen


def close_if_dormant(owner: object) -> bool:
    """Stop reopening an object that is being closed; return whether it has nothing to close."""
    stop_reopening(owner)
    dormancy = _dormancy(owner)
    if dormancy is not None:
        dormancy.is_closed = True
    return dormancy is not None


def _dormancy(subject: object) -> _Dormancy | None:
    return vars(subject).get("_dormancy")


@functools.cache
def _dormant_class(kind: type) -> type:
    def get_attribute(self: object, name: str) -> Any:
        if name.startswith("__"):
            raise AttributeError(name)
        _wake(self)
        return getattr(self, name)

    def describe(self: object) -> str:
        return f"of process {vars(self)['_dormancy'].parent}"

    members = {"__getattr__": get_attribute, "_describe": describe, "__module__": kind.__module__}
    for name in _made_at_first_use(kind):  # These must be cached in the new state.
        members[name] = functools.cached_property(functools.partial(get_attribute, name=name))
    return type(kind)(kind.__name__, (kind,), members)


def _made_at_first_use(kind: type) -> set[str]:
    members = (member for base in kind.__mro__ for member in vars(base).items())
    return {name for name, value in members if isinstance(value, functools.cached_property)}


def _make_dormant(subject: object, kind: type, dormancy: _Dormancy) -> None:
    _inherited.append(state := vars(subject))
    subject.__class__ = _dormant_class(kind)
    subject.__dict__ = {
        name: value
        for name, value in state.items()
        if not name.startswith("_") and isinstance(value, ProcessBound | str | int)
    } | {"_dormancy": dormancy}


def _wake(subject: object) -> None:
    with _waking.setdefault("lock", threading.RLock()):
        if (dormancy := _dormancy(subject)) is None:
            return  # Another thread was first.
        if dormancy.is_closed:
            raise Closed
        reopened = _reopenings[dormancy.owner].reopen()
        for name, part in dormancy.parts.items():
            _adopt(part, vars(getattr(reopened, name)))
        state = vars(reopened)
        # A subclass may have more attributes.
        for name in dormancy.inherited.keys() - state.keys() - _made_at_first_use(type(reopened)):
            state[name] = dormancy.inherited[name]
        state |= dormancy.parts
        _adopt(dormancy.owner, state)


def _adopt(subject: object, state: dict[str, Any]) -> None:
    subject.__dict__ = state
    subject.__class__ = type(subject).__bases__[0]


def _after_fork_in_child() -> None:
    _opening.release()
    _waking.clear()
    for opened in [*_closed_in_child]:
        with contextlib.suppress(OSError):
            if isinstance(opened, FileIO):
                opened.close()
            elif opened.fileno() >= 0:
                os.close(opened.detach())  # gevent's `close` would wait for its event loop.
    for owner, (_, kind, is_in_use) in [*_reopenings.items()]:
        if _dormancy(owner) is None and not (is_in_use and is_in_use(owner)):
            state = vars(owner)
            parts: dict[str, object] = {
                name: value
                for name, value in state.items()
                if not name.startswith("_") and isinstance(value, ProcessBound)
            }
            dormancy = _Dormancy(owner, parts, state, os.getppid())
            for part in parts.values():
                _make_dormant(part, type(part), dormancy)
            _make_dormant(owner, kind, dormancy)


if sys.platform != "win32":
    os.register_at_fork(
        before=_opening.acquire,
        after_in_parent=_opening.release,
        after_in_child=_after_fork_in_child,
    )
