"""Outputs a new secret, which is shown only once, to standard output or a new file of mode 0600."""

from collections.abc import Callable, Iterator
from contextlib import contextmanager
from pathlib import Path

from zlayer_native.cli import output
from zlayer_native.system.files.new_file import NewFile


@contextmanager
def secret_sink(file: Path | None) -> Iterator[Callable[[str], None]]:
    """Yield a function that outputs a secret. The file is opened first, so no secret is lost.

    Args:
        file: a new file; None for standard output.

    Raises:
        ConfigError: the file is there already, or can't be written.
    """
    if file is None:
        yield output.plain_line
        return
    with NewFile(file) as new:
        yield lambda secret: new.write(secret.encode() + b"\n")
    output.note(f"the secret is in {file}, which only you can read")
