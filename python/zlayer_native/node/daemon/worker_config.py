"""A worker daemon's configuration, which a short-lived subprocess reads.

The code that reads and validates a configuration needs more memory than a running worker, so only
the subprocess loads it. `docs/decisions/0026-a-running-worker-loads-what-it-uses.md` has the
figures.
"""

import contextlib
import json
import os
import pickle
import subprocess
import sys
import traceback
from collections.abc import Mapping, Sequence
from dataclasses import dataclass, replace
from pathlib import Path
from types import SimpleNamespace
from typing import Any, NoReturn
lazy from argparse import Namespace

from zlayer_native.errors import ConfigError, IdentityError, NotSupported, ZLayerError
from zlayer_native.system.files import presence
from zlayer_native.system.processes import collector, own_package
from zlayer_native.system.processes.child_process import as_child, die_with_parent
from zlayer_native.system.processes.interpreter import find_interpreter
lazy from zlayer_native.enrollment.token_source import TokenSource
lazy from zlayer_native.identity.store import Identity, IdentityStore
lazy from zlayer_native.node.cluster.known_cluster import check_known_cluster
lazy from zlayer_native.node.config import Config, WorkerTierWorker
lazy from zlayer_native.node.config.display.plain import to_values
lazy from zlayer_native.node.config.private_paths import private_paths
lazy from zlayer_native.node.config.service_settings import service_settings
lazy from zlayer_native.node.daemon.settings import resolve_config
lazy from zlayer_native.node.daemon.worker_options import parse_options
lazy from zlayer_native.node.worker.agent import Settings
lazy from zlayer_native.system.files import private_files as files
lazy from zlayer_native.system.files.token_file import read_token_file

#: Defaults of `zlayerd worker` without a configured cluster mode.
WORKER_DEFAULTS = {"cluster.mode": "worker-tier", "cluster.role": "worker"}

#: Program of the subprocess. Its arguments: `sys.path`, then those of `main`.
_BOOT = (
    "import json, sys; sys.path[:] = json.loads(sys.argv.pop(1));"
    " from zlayer_native.node.daemon.worker_config import main; main()"
)
#: First byte of the response, sent once the options have been parsed.
_PARSED = b"+"


@dataclass(frozen=True, kw_only=True)
class WorkerConfig:
    """The configuration that the subprocess returns to a worker daemon.

    Attributes:
        settings: the agent's settings.
        identity: the identity of this machine, checked; None if it has none, or it can't be used.
        file: where the configuration came from, if from a file.
        values: all values by key, such as `log.level`.
    """

    settings: "(Settings)"
    identity: "(Identity | None)"
    file: Path | None
    values: Mapping[str, Any]


def read_in_subprocess(arguments: Sequence[str]) -> WorkerConfig:
    """Read the configuration for `zlayerd worker ARGUMENTS`. Warnings go to standard error.

    The subprocess inherits standard input and open pipes, which may carry a configuration or a
    token. On `--help` or wrong usage, this process exits with the subprocess's exit code.

    Raises:
        ConfigError: with a line for each problem.
        NotSupported: the mode has no workers, or the role is a server's.
        ZLayerError: as `TokenSource.read`; or the subprocess gave no answer.
    """
    config: WorkerConfig = _run_subprocess(arguments, is_start=True)
    return config


def reread_in_subprocess(arguments: Sequence[str]) -> Mapping[str, Any]:
    """Return the values by key for a reload. Raises as `read_in_subprocess`, but reads no token."""
    values: Mapping[str, Any] = _run_subprocess(arguments, is_start=False).values
    return values


def _run_subprocess(arguments: Sequence[str], *, is_start: bool) -> Any:
    paths = own_package.search_path()
    reader, writer = os.pipe()
    os.set_inheritable(writer, True)
    child = subprocess.Popen(  # noqa: S603 - the same interpreter, with the code above
        [
            *(find_interpreter(), "-I", "-c", _BOOT),
            *(json.dumps(paths), str(writer), str(int(is_start)), *arguments),
        ],
        start_new_session=True,  # Ctrl-C in a terminal is handled by this process.
        close_fds=False,
        env=as_child(os.environ),
    )
    os.close(writer)
    try:
        with open(reader, "rb") as pipe:  # noqa: PTH123 - a descriptor
            if is_parsed := bool(pipe.read(len(_PARSED))):
                # The daemon needs this module next. Import it while the subprocess is still
                # working.
                import zlayer_native.node.worker.agent  # noqa: F401

            content = pipe.read()
        code = child.wait()
    except BaseException:  # Such as Ctrl-C.
        child.kill()
        child.wait()
        raise
    if content:
        response = pickle.loads(content)  # noqa: S301 - written by `main`
        if isinstance(response, Exception):
            raise response
        return response
    if not is_parsed and code >= 0:
        sys.exit(code)
    raise ZLayerError(f"the program that reads the configuration exited with {code}")


def main() -> NoReturn:
    """Run the subprocess's side, and respond through the pipe in the first argument."""
    collector.throttle_for_startup()
    die_with_parent()
    pipe, is_start, *arguments = sys.argv[1:]
    os.set_inheritable(int(pipe), False)
    with contextlib.suppress(BrokenPipeError), open(int(pipe), "wb") as output:  # noqa: PTH123
        options = parse_options(arguments)
        output.write(_PARSED)
        output.flush()
        response: WorkerConfig | SimpleNamespace | Exception
        try:
            response = _read(options, is_start=is_start == "1")
        except Exception as error:
            if not isinstance(error, ZLayerError):
                error.add_note(traceback.format_exc())  # It is re-raised in the parent.
            response = error
        pickle.dump(response, output)
    collector.freeze_before_exit()
    sys.exit(0)


def _read(options: Namespace, *, is_start: bool) -> WorkerConfig | SimpleNamespace:
    flags: dict[str, Any] = {
        "name": options.name,
        "advertise": options.advertise,
        "data_dir": options.data_dir,
        "log.level": options.log_level,
        "cluster.servers": options.servers,
        "cluster.token_file": options.token_file,
        "cluster.labels": labels_of(options.labels or ()) or None,
    }
    file = Path(options.config) if options.config else None
    config = resolve_config(file, flags, options.settings, implied=WORKER_DEFAULTS).config
    settings = settings_of(config)
    if not is_start:
        # Plain data, because the daemon may run another release, with other classes.
        return SimpleNamespace(values=to_values(config))
    check_known_cluster(config)
    settings = _with_piped_token(settings)
    identity = None
    # The worker reports any problem with the identity, once it has locked the folder.
    with files.accepting_repairable_modes(), contextlib.suppress(IdentityError):
        identity = IdentityStore(settings.identity_dir).peek()
    return WorkerConfig(settings=settings, identity=identity, file=file, values=to_values(config))


def labels_of(texts: Sequence[str]) -> dict[str, str]:
    """Parse the values of `--label` options.

    Raises:
        ConfigError: a value is not KEY=VALUE.
    """
    labels: dict[str, str] = {}
    for text in texts:
        key, equals, value = text.partition("=")
        if not equals:
            raise ConfigError(f"--label {text!r}: expected KEY=VALUE, such as zone=a")
        labels[key] = value
    return labels


def settings_of(config: Config) -> Settings:
    """Return the agent's settings.

    Raises:
        NotSupported: the mode has no workers, or the role is a server's.
    """
    cluster = config.cluster
    if cluster.is_worker_tier_server():
        raise NotSupported("this configuration is for a server: run `zlayerd server`")
    if not isinstance(cluster, WorkerTierWorker):
        raise NotSupported(f"mode {cluster.mode} has no workers; use mode worker-tier")
    return Settings(
        servers=cluster.servers,
        identity_dir=cluster.identity_dir,
        data_dir=config.data_dir,
        name=config.name,
        is_host_name="name" not in config.model_fields_set,
        labels=dict(cluster.labels),
        token=TokenSource(file=cluster.token_file),
        enrol_secs=None,
        services=service_settings(
            config.services, advertise=config.advertise, private=private_paths(config)
        ),
    )


def _with_piped_token(settings: Settings) -> Settings:
    """Read a token that comes through a pipe, if one is needed.

    The agent would read it on the event loop, blocking the loop until the writer closes the pipe.
    """
    file = settings.token.file
    if file is None or not (
        str(file) == "-" or (presence.exists(file) and not presence.is_file(file))
    ):
        return settings
    with files.accepting_repairable_modes():
        if IdentityStore(settings.identity_dir).check():
            return settings
    return replace(settings, token=TokenSource(line=read_token_file(file)))
