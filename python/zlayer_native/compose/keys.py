"""What becomes of each key of a Compose service, for the notes and docs/reference/compose.md."""

from collections.abc import Iterator, Mapping
from typing import Any

#: Keys that are carried over, and what they become.
CARRIED = {
    "image pull_policy": "`image`, with `pull: once` unless the policy is `always`",
    "build": "with `--registry`, [`image` and `image_build`](#builds)",
    "entrypoint command": "`exec`, or `args` if there is no entrypoint",
    "environment env_file": "`env`, and `env_from_secret` for [passwords](#passwords)",
    "user working_dir platform": "`user`, `workdir` and `arch`",
    "init": "`init`, which is `false` unless you set it",
    "depends_on": "`needs`, which [waits until the other service is healthy](#start-order)",
    "healthcheck": "[`health`](#health-checks), also from the image's `HEALTHCHECK`",
    "restart deploy.restart_policy": "`restart`, or `retries` of a job. A service always restarts",
    "stop_signal stop_grace_period": "`stop`, with Docker's 10 s by default",
    "networks network_mode": "[`network`](#the-network)",
    "container_name links": "`aliases`",
    "hostname": "`hostname`, and one of the `aliases`",
    "ports expose": "`ports`, with the container's numbers, and `publish` for the published ones",
    "volumes volumes_from": "[`volumes`, `files` and `mounts`](#volumes-and-files)",
    "secrets configs": "entries of `files`, whose `at` is the path in the container",
    "labels": "`route`, from Traefik's rules with `Host` and `PathPrefix`",
    "scale deploy.replicas deploy.mode": "`replicas`, or `kind: per_node`",
    "deploy.placement": "`select` for labels of nodes, and `place.max_per_node`",
    "deploy.update_config": "`update`",
    "cpus mem_limit mem_reservation gpus deploy.resources": (
        "`resources`. A CPU or memory limit becomes `limit: hard`, and the scheduler also reserves"
        " that amount. Compose's reservations of CPU and memory apply only without such a limit"
    ),
    "pids_limit": "`resources.pids`",
    "logging": "`logs`, from `max-size` and `max-file`",
    "extends profiles": "Compose resolves them; choose profiles with `--profile`",
}

#: Keys that have no equivalent, and what to do.
LEFT_OUT = {
    "domainname external_links": "a service is known in its networks by its name and its `aliases`",
    "mac_address": "the cluster gives out the addresses",
    "dns dns_opt dns_search extra_hosts": "containers use their node's resolver; set it there",
    "privileged cap_add cap_drop security_opt userns_mode credential_spec group_add": (
        "privileges can't be changed; run a program that needs more without `image`"
    ),
    "devices device_cgroup_rules runtime": (
        "a container gets no devices but GPUs; run the program without `image`"
    ),
    "pid ipc uts cgroup cgroup_parent isolation": (
        "namespaces can't be shared; run the program without `image`"
    ),
    "sysctls": "set them on the nodes; network sysctls can't be set inside a private network",
    "ulimits": "replicas inherit the limits of the worker's systemd unit, such as `LimitNOFILE=`",
    "shm_size": "`/dev/shm` has the size of `resources.memory`, or half of the node's memory",
    "tmpfs": "the path exists only if the image has it; `/dev/shm` is in memory",
    "read_only storage_opt": "the container's files are writable, and are reset at each start",
    "tty stdin_open attach": "a replica has no terminal or input; `exec -it` gives you one",
    "cpu_count cpu_percent cpu_shares cpu_quota cpu_period cpu_rt_period cpu_rt_runtime cpuset"
    " memswap_limit mem_swappiness oom_kill_disable oom_score_adj blkio_config": (
        "only `resources.cpu`, `resources.memory` and `resources.pids` can be set"
    ),
    "logging.driver logging.options": "workers keep the logs in files that a log shipper can read",
    "healthcheck.start_interval": "a starting replica is probed up to ten times as often anyway",
    "deploy.rollback_config": "a rollback uses the settings of `update`",
    "post_start pre_stop": "put the command into the entrypoint, or into a job",
    "develop": "nothing watches your files: run `apply --build` after an edit",
    "annotations label_file": "services have no labels",
    "provider models use_api_socket": "these need Docker's engine",
}

#: The advice with `--host-network`, where it differs.
LEFT_OUT_ON_HOST = {
    "container_name hostname domainname": "a service is known by its own name only",
    "networks network_mode mac_address external_links": (
        "all containers use their node's network, and nothing keeps them apart"
    ),
    "sysctls": "set them on the nodes",
}

ADVICE = {key: text for keys, text in LEFT_OUT.items() for key in keys.split()}
ADVICE_ON_HOST = ADVICE | {
    key: text for keys, text in LEFT_OUT_ON_HOST.items() for key in keys.split()
}
#: Blocks whose unconverted keys each get a note. Other blocks get one note as a whole, because
#: their keys may be the user's data.
_BLOCKS = ("deploy", "healthcheck", "logging")
UNKNOWN = "there is no such setting here"


def left_out(
    keys: Mapping[str, Any], advice: Mapping[str, str], above: str = ""
) -> Iterator[tuple[str, str]]:
    """Yield each key that has a value other than its default, with what to do about it."""
    for key, value in keys.items():
        path = above + key
        if path not in advice and isinstance(value, dict) and path.split(".")[0] in _BLOCKS:
            yield from left_out(value, advice, f"{path}.")
        elif value or (path == "attach" and value is False):  # Its default is true.
            yield path, f"left out; {advice.get(path, UNKNOWN)}"
