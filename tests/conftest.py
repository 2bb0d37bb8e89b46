"""Makes the test process the same wherever it is started from, and sorts the tests for `make`.

A background job of a shell ignores SIGINT, `nohup` ignores SIGHUP, a person's shell has a umask,
a locale, a proxy and settings of its own; children inherit all of it.
"""

import gc
import os
import signal
import sys
from pathlib import Path

import hypothesis
import pytest

from tests import tiers
from tests.ports import release_ports_for_replicas

#: Programs that `make system-packages` unpacks instead of installing them.
_PROGRAMS = Path(__file__).parents[1] / "target" / "programs" / "bin"

_UMASK = 0o022
_LINES_AT_ONCE = 30

#: Signals that tests send, or that a shell or a service manager may have turned off.
_SIGNALS = (
    signal.SIGHUP,
    signal.SIGQUIT,
    signal.SIGTERM,
    signal.SIGUSR1,
    signal.SIGUSR2,
    signal.SIGALRM,
    signal.SIGCHLD,
    signal.SIGTSTP,
    signal.SIGTTIN,
    signal.SIGTTOU,
)

#: Variables that change what programs under test say or do; by name, or by their beginning or end.
_VARIABLES = (
    "COLUMNS",
    "FORCE_COLOR",
    "LANGUAGE",
    "LINES",
    "LISTEN_FDS",
    "LISTEN_PID",
    "NOTIFY_SOCKET",
    "NO_COLOR",
    "PYTHONASYNCIODEBUG",
    "PYTHONUNBUFFERED",
    "PYTHONWARNINGS",
    "SSLKEYLOGFILE",
    "SSL_CERT_DIR",
    "SSL_CERT_FILE",
    "TZ",
    "WATCHDOG_PID",
    "WATCHDOG_USEC",
    "XDG_DATA_HOME",
)
_PREFIXES = ("GRPC_", "LC_", "RUST_", "ZLAYER")
_SUFFIXES = ("_PROXY",)


class _FailuresAtOnce:
    """Prints the end of each failure when it happens; pytest's own report comes after all tests."""

    def __init__(self, config: pytest.Config) -> None:
        self._config = config

    def pytest_runtest_logreport(self, report: pytest.TestReport) -> None:
        terminal = self._config.pluginmanager.get_plugin("terminalreporter")
        if report.failed and terminal is not None:
            lines = report.longreprtext.splitlines()[-_LINES_AT_ONCE:]
            terminal.write(
                "\n".join(["", f"--- {report.nodeid} has failed", *lines, ""]), flush=True
            )


def pytest_configure(config: pytest.Config) -> None:
    """Prepares the process before any test module is imported."""
    if config.getoption("--failures-at-once") and not hasattr(config, "workerinput"):
        config.pluginmanager.register(_FailuresAtOnce(config))
    if wanted := config.getoption("--tier"):
        config.pluginmanager.register(tiers.Selection(tiers.Tiers(tiers.TABLE.read_text()), wanted))
    if folder := config.getoption("--costs"):
        config.pluginmanager.register(tiers.Costs(folder))
    reset_process()
    if not config.getoption("--hypothesis-profile"):
        hypothesis.settings.load_profile("ci")  # Seeded, also where CI is not set.
    # Earlier tests leave objects of libraries that can't be collected in a forked child.
    os.register_at_fork(after_in_child=gc.freeze)


def reset_process() -> None:
    """Sets the signals, the umask and the environment that tests expect."""
    for number in _SIGNALS:
        if signal.getsignal(number) is signal.SIG_IGN:
            signal.signal(number, signal.SIG_DFL)
    if signal.getsignal(signal.SIGINT) is signal.SIG_IGN:
        signal.signal(signal.SIGINT, signal.default_int_handler)
    signal.pthread_sigmask(signal.SIG_SETMASK, ())
    os.umask(_UMASK)
    for name in list(os.environ):
        upper = name.upper()
        if upper in _VARIABLES or upper.startswith(_PREFIXES) or upper.endswith(_SUFFIXES):
            del os.environ[name]
    os.environ["LANG"] = "C.UTF-8"
    os.environ["PATH"] += f"{os.pathsep}{_PROGRAMS}"


@pytest.hookimpl(wrapper=True)
def pytest_collection():
    """Keeps the garbage collector off the test modules: they stay, and each pass is a pause."""
    # In its first search, Hypothesis warns unless the collector finds a reference to its random
    # generator. The collector ignores frozen objects, so that search runs before the freeze.
    hypothesis.find(hypothesis.strategies.none(), lambda _: True)
    gc.disable()
    try:
        return (yield)
    finally:
        gc.freeze()
        gc.enable()


@pytest.fixture(autouse=True)
def _own_clock():
    """Forgets how far an earlier test's server was ahead of this machine."""
    # Not imported here: the recorder of releases loads this file with their packages.
    if clock := sys.modules.get("zlayer_native.model.text.cluster_clock"):
        clock._ahead = 0.0


@pytest.fixture(scope="module", autouse=True)
def _ports_for_replicas():
    yield
    release_ports_for_replicas()


def pytest_addoption(parser: pytest.Parser) -> None:
    parser.addoption(
        "--tier", action="append", choices=tiers.BUDGETS, help="run only this tier of tiers.txt"
    )
    parser.addoption("--costs", type=Path, help="write the tests' processor times into this folder")
    parser.addoption(
        "--failures-at-once", action="store_true", help="print each failure when it happens"
    )
    parser.addoption(
        "--fail-on-skip",
        action="store_true",
        help="count a skipped test as failed, on a machine that should be able to run them all",
    )


@pytest.hookimpl(wrapper=True)
def pytest_runtest_makereport(item: pytest.Item):
    report = yield
    # A captured log may have a file name that is not UTF-8, and xdist would end the whole run.
    report.sections = [
        (title, text.encode(errors="backslashreplace").decode()) for title, text in report.sections
    ]
    is_skipped = report.skipped and not hasattr(report, "wasxfail")
    if is_skipped and item.config.getoption("--fail-on-skip"):
        report.outcome = "failed"
        report.longrepr = f"--fail-on-skip: {report.longrepr[2]}"
    return report
