"""The version of zlayer-native that introduced each configuration key."""

#: Version, and its new keys by dotted name; `[]` stands for an item of a list. Add a key here with
#: the version that it will be released in.
_NEW_KEYS = {
    "0.1.0": """
        config_version name advertise data_dir dns.bind
        http.bind http.advertise http.allowed_hosts http.cert_file http.key_file
        log.level log.format
        services.enabled services.ports services.stop_timeout services.user
        services.max_unpacked_size services.max_unpacked_files services.cache_size
        artifacts.max_size artifacts.keep_unused
        ca.passphrase_file ca.passphrase_command
        cluster.mode cluster.role cluster.node_id cluster.labels
        cluster.peers cluster.peers[].id cluster.peers[].raft_addr cluster.peers[].api_addr
        cluster.peers[].os cluster.peers[].labels cluster.raft_bind
        cluster.heartbeat_interval cluster.failure_threshold cluster.act_with
        cluster.heartbeat_min_ttl cluster.heartbeat_max_ttl cluster.heartbeat_grace
        cluster.max_heartbeats_per_second cluster.failover_heartbeat_ttl
        cluster.worker_grpc_addr cluster.worker_advertise cluster.worker_ca_dir
        cluster.worker_limits.connections_max cluster.worker_limits.connections_per_source_max
        cluster.worker_limits.beats_per_second_per_worker
        cluster.worker_limits.bytes_per_second_per_worker
        cluster.token_max_ttl cluster.node_retention cluster.servers cluster.token_file
        cluster.identity_dir
    """,
    "0.2.0": "services.refuse artifacts.max_outputs_per_job services.image_cache_size",
    "0.3.0": "cluster.election_timeout services.kept_files_size",
    "0.4.0": """
        cluster_id cluster.renewal_grace
        services.network.range services.network.port services.network.mtu
    """,
    "0.5.0": "backups.every backups.keep backups.dir",
    "0.7.0": "services.project_accounts",
}

#: Maps each dotted key to the version that introduced it.
SINCE = {key: version for version, keys in _NEW_KEYS.items() for key in keys.split()}
