"""Checks the files and directories that a configuration names, using the start-up code.

Nothing is written, created or renamed. All problems are reported, not only the first.
"""

import functools
from collections.abc import Callable, Iterator
from pathlib import Path
from typing import Any

from zlayer_native.errors import ConfigError, IdentityError, TokenInvalid, ZLayerError
from zlayer_native.identity.passphrase import read_passphrase
from zlayer_native.identity.store import IdentityStore
from zlayer_native.identity.token import decode
from zlayer_native.model.reporting.origins import Path as KeyPath
from zlayer_native.node.cluster.known_cluster import check_known_cluster
from zlayer_native.node.cluster.server_runtime import check_authority
from zlayer_native.node.config import Config, Raft, Static, WorkerTierServer, WorkerTierWorker
from zlayer_native.node.config.load import Resolved
from zlayer_native.node.serving.admin_token import check_api_tokens
from zlayer_native.replicas.account import account_of
from zlayer_native.system.files import private_files as files
from zlayer_native.system.files.token_file import read_token_file
lazy from zlayer_native.node.serving.http.tls_files import tls_context

#: A configuration key, and a function that checks the file or account that the key names.
_Check = tuple[KeyPath, Callable[[], Any]]
_SINGLE_NODE_ID = 1


def check_start(resolved: Resolved) -> None:
    """Check the files that a start would open.

    Raises:
        ConfigError: with a line for each problem, its place and its key.
    """
    problems: list[tuple[KeyPath, str]] = []
    with files.accepting_repairable_modes():
        for path, check in _checks(resolved.config):
            try:
                check()
            except (ConfigError, IdentityError, TokenInvalid) as error:
                problems.append((path, str(error)))
    if problems:
        raise resolved.error(problems)


def _checks(config: Config) -> Iterator[_Check]:
    cluster = config.cluster
    yield ("services", "user"), lambda: _check_user(config.services.user)
    yield ("cluster_id",), lambda: check_known_cluster(config)
    if isinstance(cluster, WorkerTierWorker):
        yield from _worker_checks(cluster)
        return
    yield ("data_dir",), lambda: files.check_usable_dir(config.data_dir)
    yield ("data_dir",), lambda: _check_api_tokens(config)
    yield ("http", "cert_file"), lambda: _check_tls(config)
    folder = config.data_dir / "cluster"
    servers = 1
    node_id = _SINGLE_NODE_ID
    key: KeyPath = ("data_dir",)
    if isinstance(cluster, Raft | Static | WorkerTierServer):
        servers, node_id = len(cluster.peers), cluster.node_id
    if isinstance(cluster, WorkerTierServer):
        folder, key = cluster.worker_ca_dir, ("cluster", "worker_ca_dir")
    passphrase = functools.cache(lambda: read_passphrase(config.ca))  # A command may take long.
    source = "passphrase_file" if config.ca.passphrase_file else "passphrase_command"
    yield ("ca", source), passphrase

    def check_ca() -> None:
        if folder.is_relative_to(config.data_dir) and not _is_usable(config.data_dir):
            return
        try:
            ca_passphrase = passphrase()
        except IdentityError:
            return  # Reported by its own check.
        check_authority(folder, servers, node_id, ca_passphrase)

    yield key, check_ca


def _check_user(name: str | None) -> None:
    try:
        account_of(name)
    except ZLayerError as error:
        raise ConfigError(str(error)) from None


def _is_usable(folder: Path) -> bool:
    try:
        files.check_usable_dir(folder)
    except IdentityError:
        return False  # Reported by its own check.
    return True


def _check_api_tokens(config: Config) -> None:
    if _is_usable(config.data_dir):
        check_api_tokens(config.data_dir)


def _worker_checks(cluster: WorkerTierWorker) -> Iterator[_Check]:
    store = IdentityStore(cluster.identity_dir)
    yield ("cluster", "identity_dir"), store.check
    yield ("cluster", "token_file"), lambda: _check_token(store, cluster.token_file)


def _check_token(store: IdentityStore, token_file: Path | None) -> None:
    """Check the token file, which is only read while the worker has no identity."""
    if token_file is None or str(token_file) == "-":
        return  # A flag may still name a file, and standard input can only be read once.
    try:
        if store.check():
            return
    except IdentityError:
        return  # Reported by its own check.
    decode(read_token_file(token_file))


def _check_tls(config: Config) -> None:
    if config.http.cert_file and config.http.key_file:
        tls_context(config.http.cert_file, config.http.key_file)
