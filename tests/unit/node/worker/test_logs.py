"""A daemon's log: one line for each record, structured, and without secrets."""

import json
import logging
from collections.abc import Callable, Iterator

import pytest

from zlayer_native.node.daemon import logs
from zlayer_native.system.log import get_logger


@pytest.fixture
def told(capsys: pytest.CaptureFixture[str]) -> Iterator[Callable[[], str]]:
    """What was written to standard error; every logger is as before afterwards."""
    loggers = [logging.getLogger(name) for name in ("root", "zlayer", "zlayer_native")]
    handlers, levels = loggers[0].handlers[:], [logger.level for logger in loggers]
    yield lambda: capsys.readouterr().err
    loggers[0].handlers[:] = handlers
    for logger, before in zip(loggers, levels, strict=True):
        logger.setLevel(before)


def test_off_a_terminal_a_line_is_an_object(told: Callable[[], str]):
    logs.configure("info", "auto")
    get_logger("zlayer.a").info("up", port=1)
    logging.getLogger("zlayer.b").warning("plain %s", "text")
    first, second = [json.loads(line) for line in told().splitlines()]
    assert list(first) == ["timestamp", "level", "logger", "event", "port"]
    assert (first["level"], first["logger"], first["event"]) == ("info", "zlayer.a", "up")
    assert (second["level"], second["event"]) == ("warning", "plain text")


@pytest.mark.parametrize(
    ("level", "ours", "others"),
    [
        ("debug", ["debug", "info", "error"], ["info", "error"]),
        ("info", ["info", "error"], ["error"]),
        ("error", ["error"], ["error"]),
    ],
)
def test_libraries_are_quieter_than_we(
    told: Callable[[], str], level: logs.Level, ours: list[str], others: list[str]
):
    logs.configure(level, "json")
    for name in ("zlayer.x", "zlayer_native.y", "uvicorn"):
        for method in ("debug", "info", "error"):
            getattr(logging.getLogger(name), method)(method)
    seen = [json.loads(line) for line in told().splitlines()]
    for name in ("zlayer.x", "zlayer_native.y"):
        assert [line["event"] for line in seen if line["logger"] == name] == ours
    assert [line["event"] for line in seen if line["logger"] == "uvicorn"] == others


def test_the_library_s_records_keep_their_fields(told: Callable[[], str]):
    logs.configure("info", "json")
    get_logger("zlayer_native.worker.agent").info("enrolled", node_id=1000)
    (line,) = [json.loads(line) for line in told().splitlines()]
    assert (line["logger"], line["event"]) == ("zlayer_native.worker.agent", "enrolled")
    assert line["node_id"] == 1000


KEY = "-----BEGIN PRIVATE KEY-----\nQUJDREVGR0g\n-----END PRIVATE KEY-----\n"
SECRETS = ["zlt1" + "A" * 60, "zlat_" + "b" * 43, KEY, KEY[:40]]


@pytest.mark.parametrize("secret", SECRETS, ids=["token", "api secret", "key", "half a key"])
@pytest.mark.parametrize("format_", ["json", "text"])
def test_a_secret_that_somebody_logs_is_hidden(
    told: Callable[[], str], format_: logs.Format, secret: str
):
    logs.configure("info", format_)
    log = get_logger("zlayer.a")
    log.info("a field", value=secret, after=1)
    log.info(f"in the text {secret}")
    logging.getLogger("x").error("an argument: %s", secret)
    try:
        raise ValueError(secret)
    except ValueError as error:
        log.error("a traceback", exc_info=error)
    text = told()
    for hidden in ("A" * 16, "b" * 16, "QUJD"):
        assert hidden not in text
    assert text.count("***") == 4
    if format_ == "json":
        assert json.loads(text.splitlines()[0])["after"] == 1


def test_local_variables_are_not_shown_beside_a_traceback(told: Callable[[], str]):
    logs.configure("info", "text")
    password = "hunter2hunter2"
    try:
        raise ValueError(str(len(password)))
    except ValueError as error:
        get_logger("zlayer.a").error("bad", exc_info=error)
    text = told()
    assert "ValueError: 14" in text
    assert password not in text
