"""Written by tools/gen_keys.py from the models. Do not edit."""

from typing import Any

DEFAULTS: dict[str, Any] = {
    "http": {
        "bind": "127.0.0.1:3669",
        "advertise": None,
        "allowed_hosts": (),
        "cert_file": None,
        "key_file": None,
    },
    "log": {"level": "info", "format": "auto"},
    "services": {
        "enabled": True,
        "ports": "20000-29999",
        "stop_timeout": 30,
        "user": None,
        "project_accounts": True,
        "max_unpacked_size": 2147483648,
        "max_unpacked_files": 200000,
        "cache_size": 5368709120,
        "image_cache_size": 53687091200,
        "kept_files_size": 53687091200,
        "refuse": (),
        "network": {"range": "10.199.0.0/16", "port": 3672, "mtu": 1420},
    },
    "advertise": None,
    "dns": {"bind": None},
    "artifacts": {"max_size": 2147483648, "keep_unused": 3600, "max_outputs_per_job": 21474836480},
    "backups": {"every": None, "keep": None, "dir": None},
    "ca": {"passphrase_file": None, "passphrase_command": None},
    "cluster": {"mode": "single-node"},
    "cluster_id": None,
    "config_version": 1,
}
