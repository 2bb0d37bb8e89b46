"""`zlayerd init`: a cluster's keys and certificates, without starting a server."""

import contextlib
from pathlib import Path
from typing import Annotated, TypedDict

from zlayer_native.cli import options, output
from zlayer_native.cli.output import Format
from zlayer_native.errors import ConfigError, IdentityError
from zlayer_native.system.files.limited_input import read_limited
from zlayer_native.system.files.new_file import NewFile
lazy from zlayer_native.client.http.target import ADMIN_FILE
lazy from zlayer_native.identity.authority import Authority
lazy from zlayer_native.identity.authority_files import has_authority
lazy from zlayer_native.identity.key_file import (
    KEY_FILE_BYTES_MAX,
    export_key_file,
    install_key_file,
)
lazy from zlayer_native.identity.passphrase import read_passphrase
lazy from zlayer_native.identity.server_certificates import ServerCertificates
lazy from zlayer_native.node.daemon.server_process import require_server_config
lazy from zlayer_native.node.daemon.settings import resolve_config, single_server_defaults
lazy from zlayer_native.node.serving.admin_token import api_tokens
lazy from zlayer_native.system.files import private_files as files

app = options.new_app()


@app.command()
def init(
    config: options.ConfigFile = None,
    data_dir: options.DataDir = None,
    cluster_id: options.ClusterId = None,
    save_keys: Annotated[
        Path | None,
        options.file(
            "Also write the cluster's keys to this new file, for --keys on other machines."
            " This works for an existing cluster too, even while its server runs."
        ),
    ] = None,
    keys: Annotated[
        Path | None,
        options.file(
            "Use the keys that --save-keys wrote instead of creating a cluster; - for standard"
            " input."
        ),
    ] = None,
    output_format: options.Output = Format.TABLE,
) -> None:
    """Create a cluster's ID, CA, keys and server certificates without starting a server.

    A server does the same on its first start. A directory that already contains a cluster is left
    unchanged.

    All machines of a raft or static cluster need the same keys: run --save-keys on one, and --keys
    on each of the others. Anyone who has that file controls the cluster.

    Examples:
        zlayerd init --data-dir /var/lib/zlayerd
        zlayerd init -c node.yaml --save-keys cluster.keys
        zlayerd init -c node.yaml --keys cluster.keys
    """
    if keys is not None and cluster_id is not None:
        raise ConfigError(
            "--cluster-id is for a new cluster; the --keys file already has a cluster ID"
        )
    if save_keys is not None and (str(save_keys) == "-" or files.exists(save_keys)):
        raise ConfigError(
            f"--save-keys {save_keys}: expected the path of a file that does not exist yet"
        )
    content = b"" if keys is None else _read_keys(keys)
    flags = {"data_dir": None if data_dir is None else str(data_dir)}
    loaded = resolve_config(config, flags, implied=single_server_defaults()).config
    cluster = require_server_config(loaded)
    files.make_private_dir(loaded.data_dir)
    folder: Path = getattr(cluster, "worker_ca_dir", loaded.data_dir / "cluster")
    passphrase = read_passphrase(loaded.ca)
    is_new = not has_authority(folder)
    # Opened first: a file that can't be written must not leave a new cluster behind.
    with contextlib.nullcontext() if save_keys is None else NewFile(save_keys) as saved:
        if keys is not None:
            authority = install_key_file(content, keys, folder, passphrase)
        elif saved is not None:
            authority = Authority.open_or_create(folder, cluster_id, passphrase=passphrase)
        else:
            authority = Authority.create(folder, cluster_id, passphrase=passphrase)
        if saved is not None:
            saved.write(export_key_file(folder))
    if is_new:
        certificates = ServerCertificates(authority, folder, getattr(cluster, "node_id", 1))
        certificates.server()
        certificates.join()
        api_tokens(loaded.data_dir)
    created: _Created = {
        "cluster_id": authority.cluster_id,
        "ca_fingerprints": list(authority.fingerprints()),
        "ca_dir": str(folder),
        "admin_token_file": str(loaded.data_dir / ADMIN_FILE),
    }
    output.show(output_format, created, [authority.cluster_id], lambda _: _print(created))
    if save_keys is not None:
        output.note(
            f"{save_keys} has the cluster's keys: keep it secret, and run `zlayerd init --keys`"
            " with it on each of the other machines"
        )


def _read_keys(file: Path) -> bytes:
    try:
        return read_limited(file, KEY_FILE_BYTES_MAX)
    except OSError as error:
        raise IdentityError(f"--keys {file}: {error.strerror}") from None


class _Created(TypedDict):
    cluster_id: str
    ca_fingerprints: list[str]
    ca_dir: str
    admin_token_file: str


def _print(created: _Created) -> None:
    output.plain_line(f"cluster {created['cluster_id']}")
    for fingerprint in created["ca_fingerprints"]:
        output.plain_line(f"CA sha256:{fingerprint}")
    output.plain_line(
        f"keys in {created['ca_dir']}, operator's token in {created['admin_token_file']}"
    )
