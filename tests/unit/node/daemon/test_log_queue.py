"""Standard error that nobody reads blocks no writer."""

import os
import sys
from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor
from typing import TextIO

import pytest

from tests.patience import PATIENCE
from zlayer_native.node.daemon import log_queue
from zlayer_native.node.daemon.log_queue import QueuedStream, queued_stderr

#: Several times what a pipe and the queue hold.
LINES = [f"{number:0999}\n" for number in range(4_000)]


@pytest.fixture
def pipe() -> Iterator[tuple[TextIO, TextIO]]:
    reading, writing = os.pipe()
    with os.fdopen(writing, "w") as writer, os.fdopen(reading) as reader:
        yield reader, writer


@pytest.mark.parametrize("is_blocking", [True, False])
def test_each_line_is_written_in_order_or_counted(
    pipe: tuple[TextIO, TextIO], caplog: pytest.LogCaptureFixture, is_blocking: bool
) -> None:
    reader, writer = pipe
    os.set_blocking(writer.fileno(), is_blocking)
    stream = QueuedStream(writer)
    for line in LINES:
        print(line.strip(), file=stream)
    with ThreadPoolExecutor(1) as thread:
        reading = thread.submit(reader.readlines)
        has_ended = stream.end(PATIENCE)
        writer.close()
        written = reading.result()
    assert has_ended
    assert 1_000 < len(written) < 2_200
    assert written == sorted({*written} & {*LINES})
    assert stream.dropped == len(LINES) - len(written)
    assert f"count={stream.dropped}" in caplog.text


def test_a_closed_pipe_only_loses_the_lines(pipe: tuple[TextIO, TextIO]) -> None:
    reader, writer = pipe
    reader.close()
    stream = QueuedStream(writer)
    stream.write("first\nsecond\n")
    assert stream.end(PATIENCE)
    assert stream.dropped == 2


def test_the_last_lines_are_written_at_the_end(
    pipe: tuple[TextIO, TextIO], monkeypatch: pytest.MonkeyPatch
) -> None:
    reader, writer = pipe
    monkeypatch.setattr(sys, "stderr", writer)
    with queued_stderr():
        print("stopped", file=sys.stderr)
    assert sys.stderr is writer
    writer.close()
    assert reader.read() == "stopped\n"


def test_an_error_message_at_the_end_does_not_wait_for_a_blocked_pipe(
    pipe: tuple[TextIO, TextIO], monkeypatch: pytest.MonkeyPatch
) -> None:
    reader, writer = pipe
    monkeypatch.setattr(sys, "stderr", writer)
    monkeypatch.setattr(log_queue, "_DRAIN_SECS", 0.01)
    with queued_stderr():
        sys.stderr.writelines(LINES)
    dropped = log_queue.lines_dropped()
    print(f"error: {LINES[0] * 100}", file=sys.stderr, flush=True)
    assert log_queue.lines_dropped() > dropped > 0
    reader.close()
    assert isinstance(sys.stderr, QueuedStream)
    assert sys.stderr.end(PATIENCE)
