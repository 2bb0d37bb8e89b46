"""Files that another process removes between two looks at them."""

import contextlib
import itertools
import os
from collections.abc import Iterator
from pathlib import Path

import pytest


@contextlib.contextmanager
def vanishing(path: Path, after_looks: int = 0) -> Iterator[None]:
    """Remove a file or an empty folder just before a call on it, once so many have been made."""
    remove = path.rmdir if path.is_dir() else path.unlink
    looks = itertools.count()

    def watched(call):
        def look(target, *args, **kwargs):
            if str(target) == str(path) and next(looks) == after_looks:
                remove()
            return call(target, *args, **kwargs)

        return look

    with pytest.MonkeyPatch.context() as patch:
        for name in ("stat", "lstat", "listdir", "scandir", "open"):
            patch.setattr(os, name, watched(getattr(os, name)))
        yield
