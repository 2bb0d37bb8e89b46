"""Start-up check that the data folders belong to the cluster that `cluster_id` names."""

from pathlib import Path

from zlayer_native.errors import IdentityError
lazy from zlayer_native.identity.authority_files import has_authority, read_cluster_id
lazy from zlayer_native.identity.store import IdentityStore
lazy from zlayer_native.node.config import Config, WorkerTierWorker
lazy from zlayer_native.node.config.default_config import DefaultConfig
lazy from zlayer_native.system.files import presence
lazy from zlayer_native.system.files import private_files as files


def check_known_cluster(config: Config | DefaultConfig) -> None:
    """Check that the folders hold the data of the cluster that `cluster_id` names; change nothing.

    Raises:
        IdentityError: the data is missing, or is another cluster's.
    """
    cluster = config.cluster
    if config.cluster_id is None:
        return
    with files.accepting_repairable_modes():
        if isinstance(cluster, WorkerTierWorker):
            _check_worker(config.cluster_id, cluster.identity_dir)
        else:
            ca_dir = getattr(cluster, "worker_ca_dir", None) or config.data_dir / "cluster"
            _check_server(config.cluster_id, ca_dir, config.data_dir)


def _check_server(cluster_id: str, ca_dir: Path, data_dir: Path) -> None:
    if not has_authority(ca_dir):
        raise _missing_data_error(ca_dir, cluster_id)
    _check_same_cluster(ca_dir, read_cluster_id(ca_dir), cluster_id)
    log = data_dir / "control"  # It may be on another disk than the CA.
    if not presence.matching(log, "*"):
        raise _missing_data_error(log, cluster_id)


def _check_worker(cluster_id: str, identity_dir: Path) -> None:
    store = IdentityStore(identity_dir)
    if not store.check():
        raise _missing_data_error(identity_dir, cluster_id)
    if (identity := store.peek()) is not None:
        _check_same_cluster(identity_dir, identity.cluster_id, cluster_id)


def _missing_data_error(folder: Path, cluster_id: str) -> IdentityError:
    return IdentityError(
        f"{folder} holds no data of cluster {cluster_id}, which cluster_id names: mount its disk."
        " If the data is lost for good, take cluster_id out of the configuration, and set this"
        " machine up anew"
    )


def _check_same_cluster(folder: Path, actual_id: str, cluster_id: str) -> None:
    if actual_id != cluster_id:
        raise IdentityError(
            f"{folder} belongs to cluster {actual_id}, but cluster_id is {cluster_id}: mount the"
            " right disk, or correct the configuration"
        )
