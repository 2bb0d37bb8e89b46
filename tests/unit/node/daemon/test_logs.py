"""The daemon's log: colours for people who want them, levels that change."""

import contextlib
import io
import logging
from collections.abc import Iterator

import pytest

from zlayer_native.node.daemon import logs
from zlayer_native.system.log import get_logger

SECRET = "zlat_" + "x" * 40


class Terminal(io.StringIO):
    def isatty(self) -> bool:
        return True


@pytest.fixture
def terminal(monkeypatch: pytest.MonkeyPatch) -> Iterator[Terminal]:
    root = logging.getLogger()
    handlers, level = root.handlers[:], root.level
    found = Terminal()
    monkeypatch.setenv("TERM", "xterm")
    monkeypatch.delenv("NO_COLOR", raising=False)
    yield found
    logs.set_level("info")
    for name in ("zlayer", "zlayer_native", "zlayer_native.core"):
        logging.getLogger(name).setLevel(logging.NOTSET)
    root.handlers[:] = handlers
    root.setLevel(level)


def line(terminal: Terminal) -> str:
    with contextlib.redirect_stderr(terminal):  # In the test: the capture of pytest comes before.
        logs.configure("info", "auto")
    logging.getLogger("zlayer_native.x").warning("hello")
    return terminal.getvalue()


def test_a_terminal_gets_colours(terminal: Terminal) -> None:
    assert "\x1b[" in line(terminal)


@pytest.mark.parametrize(("variable", "value"), [("NO_COLOR", "1"), ("TERM", "dumb")])
def test_colours_can_be_disabled_by_a_variable(
    terminal: Terminal, monkeypatch: pytest.MonkeyPatch, variable: str, value: str
) -> None:
    monkeypatch.setenv(variable, value)
    assert "hello" in line(terminal)
    assert "\x1b" not in terminal.getvalue()


@pytest.mark.parametrize("form", ["json", "text"])
def test_an_error_of_the_library_has_its_traceback_once(
    terminal: Terminal, form: logs.Format
) -> None:
    with contextlib.redirect_stderr(terminal):
        logs.configure("info", form)
    try:
        raise KeyError("lost")
    except KeyError as error:
        get_logger("zlayer_native.x").error("a task has failed", exc_info=error, task="t")
        logging.getLogger("zlayer_native.x").exception("the same")
    first, second = terminal.getvalue().split("the same")
    assert first.count("KeyError: 'lost'") == second.count("KeyError: 'lost'") == 1


def test_levels_of_modules_change_and_change_back(terminal: Terminal) -> None:
    logs.configure("warning,zlayer_native.enroll=debug", "json")
    assert logging.getLogger("zlayer_native.enroll.service").isEnabledFor(logging.DEBUG)
    assert not logging.getLogger("zlayer_native.worker").isEnabledFor(logging.INFO)
    logs.set_level("info")
    assert not logging.getLogger("zlayer_native.enroll.service").isEnabledFor(logging.DEBUG)
    assert logging.getLogger("zlayer_native.worker").isEnabledFor(logging.INFO)
    with pytest.raises(ValueError, match="'loud' is not a log level"):
        logs.set_level("loud")
    assert logging.getLogger("zlayer_native.worker").isEnabledFor(logging.INFO)


@pytest.mark.parametrize("form", ["json", "text"])
@pytest.mark.parametrize(
    ("message", "arguments"),
    [({"token": SECRET}, ()), ("%d", (SECRET,)), ("%s and %s", (SECRET,))],
)
def test_a_strange_record_of_a_library_is_written_without_its_secrets(
    terminal: Terminal, form: logs.Format, message: object, arguments: tuple[str, ...]
) -> None:
    with contextlib.redirect_stderr(terminal):
        logs.configure("info", form)
        logging.getLogger("library").warning(message, *arguments)
    written = terminal.getvalue()
    assert "***" in written
    assert SECRET not in written
    assert "Traceback" not in written
