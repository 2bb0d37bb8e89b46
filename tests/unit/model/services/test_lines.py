"""Assembling lines from chunks of output, for each replica and stream."""

from zlayer_native.model.output.lines import MISSING, OutputLines, Piece


def piece(at_ms: int, text: str, replica: str = "web.0", stream: str = "stdout") -> Piece:
    return {
        "replica": replica,
        "node_name": "w0",
        "at_ms": at_ms,
        "stream": stream,
        "text": text,
    }


def test_a_line_is_whole_and_of_the_time_at_which_it_began() -> None:
    lines = OutputLines()
    first = [piece(1, "a\nb"), piece(2, "x", "web.1"), piece(3, "y", stream="stderr")]
    assert [*lines.take(first, [])] == [piece(1, "a")]
    assert [*lines.take([piece(4, ""), piece(5, "c\n\nd\ne")], [])] == [
        piece(1, "bc"),
        piece(5, ""),
        piece(5, "d"),
    ]
    assert [*lines.end()] == [piece(2, "x", "web.1"), piece(3, "y", stream="stderr"), piece(5, "e")]
    assert [*lines.end()] == []


def test_a_line_without_an_end_is_not_kept_for_ever() -> None:
    lines = OutputLines()
    (long,) = lines.take([piece(1, "a" * 40_000), piece(2, "b" * 40_000)], [])
    assert (long["at_ms"], len(long["text"])) == (1, 80_000)
    assert [*lines.end()] == []


def test_missing_output_is_reported_once() -> None:
    lines = OutputLines()
    error = {"replica": "web.0", "node_name": "w0", "text": "its worker is not connected"}
    (told,) = lines.take([], [error, error])  # type: ignore[list-item]
    assert (told["stream"], told["text"]) == (MISSING, "its worker is not connected")
    assert [*lines.take([], [error])] == []  # type: ignore[list-item]
