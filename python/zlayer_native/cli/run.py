"""Entry of `zlayerd`, and handling of errors that end a command.

`zlayerd worker` loads no typer, so it also runs where only `requirements/worker.txt` is installed.
`docs/decisions/0021-a-worker-installs-what-a-worker-needs.md` has the reasons.
"""

import os
import sys
from typing import Any, NoReturn

from zlayer_native.cli.verb_table import LINUX_VERBS, SLURM_COMMANDS, overview
from zlayer_native.errors import NotSupported, ZLayerError
from zlayer_native.model import optional_core
from zlayer_native.model.text import suggested, text
from zlayer_native.system.processes import exits
lazy from zlayer_native import __version__
lazy from zlayer_native.cli import direct
lazy from zlayer_native.cli.main import report, run_verb
lazy from zlayer_native.cli.verbs.slurm.running import run_command
lazy from zlayer_native.node.daemon.worker import run_worker
lazy from zlayer_native.system.processes.child_process import die_with_parent
lazy from zlayer_native.system.processes.lean_imports import defer_init, without

#: Modules that other verbs need, and that an installation for workers alone lacks.
_NOT_OF_WORKERS = frozenset(
    {"prometheus_client", "rich", "starlette", "typer", "uvicorn", "websockets"}
)

#: Set by a developer who wants the traceback of an unexpected error.
_TRACEBACK_VARIABLE = "ZLAYERD_TRACEBACK"


def run() -> NoReturn:
    """Run `sys.argv` and exit. A traceback is shown only on request."""
    if sys.argv[1:2] == ["help"]:
        sys.argv = [sys.argv[0], *sys.argv[2:], "--help"]
    try:
        code = _run_verb()
        if not code:
            print(end="", flush=True)  # A verb has not succeeded until its output is written.
    except ZLayerError as error:
        fail(error)
    except KeyboardInterrupt:
        sys.exit(exits.INTERRUPTED)
    except BrokenPipeError:
        _end_output()
        sys.exit(exits.ERROR)
    except OSError as error:  # Such as a full disk behind standard output.
        _end_output()
        _print_error(f"error: {error.strerror or error}")
        sys.exit(exits.ERROR)
    except Exception as error:
        if os.environ.get(_TRACEBACK_VARIABLE):
            raise
        if isinstance(error, UnicodeEncodeError) and (position := _undecodable_argument()):
            _print_error(f"error: argument {position} is not valid UTF-8: convert it, or retype it")
            sys.exit(exits.USAGE)
        _print_error(
            f"error: unexpected {type(error).__name__}: {error}",
            f"hint: {_TRACEBACK_VARIABLE}=1 shows where",
        )
        sys.exit(exits.ERROR)
    finally:
        suggested.end()
    sys.exit(code)


def _undecodable_argument() -> int | None:
    """Return the position of the first argument that is not valid text, such as an odd path."""
    words = enumerate(sys.argv[1:], 1)
    return next((at for at, word in words if word.encode(errors="replace").decode() != word), None)


def _end_output() -> None:
    """Flush standard output, and discard the buffered text if that fails.

    Otherwise Python would try to flush again when it exits, and then exit with code 120.
    """
    try:
        print(end="", flush=True)
    except OSError:
        os.dup2(os.open(os.devnull, os.O_WRONLY), sys.stdout.fileno())


def _run_verb() -> Any:
    """Run the verb of `sys.argv`; return its exit code.

    Raises:
        NotSupported: the verb needs a package that is not installed.
    """
    if sys.argv[1:] == ["--version"]:
        print(f"zlayerd {__version__}")
        return exits.OK
    if sys.argv[1:] in (["-h"], ["--help"]):
        print(overview())
        return exits.OK
    verb = sys.argv[1] if len(sys.argv) > 1 else ""
    if "ZLAYER_PARENT_PID" in os.environ and sys.platform == "linux":
        die_with_parent()
    if verb in LINUX_VERBS:
        optional_core.require(f"zlayerd {verb}")
    if verb == "worker":
        with without("ssl"):  # The core makes the TLS connections.
            import asyncio  # noqa: F401
        return run_worker(sys.argv[2:])
    if verb != "server":
        defer_init("ssl")  # `http.client` imports it, also for plain HTTP.
    defer_init("typer", Option="params", Argument="params", Context="models")
    try:
        return _run_declared()
    except ModuleNotFoundError as error:
        if error.name == "cryptography":  # macOS and Windows get it only with the extra `dask`.
            raise NotSupported("this command needs `pip install cryptography`") from error
        if error.name not in _NOT_OF_WORKERS:
            raise
        raise NotSupported(
            f"`{f'zlayerd {verb}'.strip()}` needs {error.name}, which is not installed:"
            " install the wheel of zlayer-native again, without --no-deps"
        ) from error


def _run_declared() -> Any:
    match sys.argv[1:]:
        case ["slurm", name, *words] if name in SLURM_COMMANDS:
            return run_command(name, words)
    if (call := direct.read(sys.argv[1:])) is None:
        try:
            return run_verb()
        except SystemExit as ended:  # typer never returns.
            return ended.code
    try:
        call.run()
    except ZLayerError, OSError:
        raise
    except Exception as error:
        return report(error)
    return exits.OK


def fail(error: ZLayerError) -> NoReturn:
    """Print an error with its notes and its hint, and exit with its code."""
    hint = getattr(error, "hint", "")
    notes = getattr(error, "__notes__", ())
    _print_error(f"error: {error}", *notes, *([f"hint: {hint}"] if hint else []))
    sys.exit(exits.code_of(error))


def _print_error(*paragraphs: str) -> None:
    lines = suggested.completed("\n".join(paragraphs)).split("\n")
    print("\n".join(text.plain(line) for line in lines), file=sys.stderr)
