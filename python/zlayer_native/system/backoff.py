"""The delays between retries."""

from collections.abc import Iterator


def backoff[Delay: (int, float)](first: Delay, longest: Delay) -> Iterator[Delay]:
    """Yield delays without end, doubling from `first` up to `longest`. Callers add any jitter."""
    delay = min(first, longest)
    while True:
        yield delay
        delay = min(2 * delay, longest)
