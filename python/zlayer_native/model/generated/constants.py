"""Values of the core.

Generated from the Rust types by `make bridge`; never edited.
"""

#: Of the package.
VERSION = "0.7.0"
#: What every way into the cluster goes by.
LIMITS = {
    "answer_bytes_max": 268435456,
    "item_attempts_max": 1000,
    "key_bytes_max": 256,
    "lock_ttl_ms_max": 3600000,
    "lock_ttl_ms_min": 1000,
    "permits_max": 10000,
    "queue_name_bytes_max": 200,
    "read_keys_max": 10000,
    "secret_bytes_max": 65536,
    "transaction_bytes_max": 1048576,
    "value_bytes_max": 524288,
    "value_ttl_ms_max": 3155760000000,
    "request_bytes_max": 262144,
    "values_max": 1000000,
    "values_bytes_max": 536870912,
}
#: A job's spec with every default.
SPEC_DEFAULTS: dict[str, object] = {
    "disconnect": {"lost_after_ms": 120000, "replace": True, "stop_on_worker_after_ms": None},
    "env": {},
    "health": None,
    "job": {
        "count": 1,
        "gang": False,
        "keep_for_ms": 604800000,
        "keep_runs": 10,
        "parallel": 0,
        "priority": 0,
        "retries": 0,
        "schedule": None,
        "temporary": False,
        "timeout_ms": None,
    },
    "kind": "service",
    "limit": "none",
    "logs": {"files": 5, "keep_stopped_ms": 86400000, "max_bytes": 10485760},
    "place": {
        "affinity": "spread",
        "arch": "",
        "cpu_millicores": 0,
        "devices": [],
        "max_per_node": 0,
        "max_per_zone": 0,
        "memory_bytes": 0,
        "os": "",
        "over": "",
        "ports": [],
        "selector": "",
    },
    "restart": {
        "delay_ms": 1000,
        "factor_thousandths": 2000,
        "give_up_after": None,
        "jitter_thousandths": 200,
        "max_delay_ms": 60000,
        "on": "always",
        "reset_after_ms": 600000,
    },
    "run": "attached",
    "singleton": False,
    "stop_signal": 15,
    "umask": None,
    "update": {
        "healthy_for_ms": 10000,
        "healthy_within_ms": 300000,
        "max_failures": 0,
        "on_failure": "rollback",
        "order": "start_first",
        "parallel": 1,
        "stop_within_ms": 60000,
    },
    "user": None,
    "workdir": None,
}
#: The least and the most value of a job's whole numbers.
SPEC_LIMITS = {
    "count": (1, 10000000),
    "keep_runs": (1, 100),
    "parallel": (0, 2000),
    "priority": (-2147483648, 2147483647),
    "retries": (0, 1000),
}
