"""A progress bar for bytes, on a terminal."""

import contextlib
import functools
import sys
from collections.abc import Callable, Iterator
from typing import Any

lazy from rich import progress
lazy from rich.console import Console

#: Smaller transfers finish too quickly to need a bar.
_BAR_BYTES_MIN = 1 << 20


@contextlib.contextmanager
def transfer_bar() -> Iterator[Callable[[str, int, int | None], None]]:
    """Provide a function that shows a label, the bytes done, and the whole if that is known."""
    is_terminal = sys.stderr.isatty()
    with contextlib.ExitStack() as stack:

        @functools.cache
        def start_bar() -> tuple[Any, Any]:
            bar = progress.Progress(
                progress.TextColumn("{task.description}", markup=False),
                progress.BarColumn(),
                progress.DownloadColumn(binary_units=True),
                progress.TransferSpeedColumn(),
                progress.TimeRemainingColumn(),
                console=Console(stderr=True),
                transient=True,
            )
            return stack.enter_context(bar), bar.add_task("", total=None)

        def show(label: str, done: int, total: int | None) -> None:
            if is_terminal and (total or done) >= _BAR_BYTES_MIN:
                bar, task = start_bar()
                bar.update(task, completed=done, total=total, description=label)

        yield show
