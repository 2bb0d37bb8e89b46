"""Feature flags that follow the cluster: `zlayerd kv put flags/new-checkout on`.

Asking for a flag is a local look-up. Changes arrive within milliseconds, and without a server the
last known flags stay. The token needs `--allow kv:r:flags/`.
"""

import contextlib
from collections.abc import Callable, Iterator

from zlayer_native import blocking

CLUSTER = {"servers": ["10.0.0.1:3670"], "token_file": "/etc/zlayer/token"}


@contextlib.contextmanager
def feature_flags(client: blocking.ClusterAccess) -> Iterator[Callable[[str], bool]]:
    """Wait until the flags are loaded; yield a function for any thread that says if one is on."""
    with client.values.mirror("flags/") as flags:
        yield lambda name: flags.get(f"flags/{name}") == b"on"


if __name__ == "__main__":
    with blocking.Client(**CLUSTER) as client, feature_flags(client) as is_on:
        while name := input("flag: "):
            print(is_on(name))
