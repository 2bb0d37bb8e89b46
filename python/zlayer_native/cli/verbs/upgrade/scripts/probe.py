"""Asks the code of a wheel whether it can take over a daemon, and prints the answer as JSON.

`steps.py` takes this file from the wheel that it installs, so the imports are always those of the
same release. Later releases must keep the file's path, its arguments and the keys that it prints.
"""

import asyncio
import itertools
import json
import subprocess
import sys
from collections.abc import Sequence
from pathlib import Path
from typing import Any

from zlayer_native._bridge.levels import feature_levels
from zlayer_native.errors import ConfigError, ZLayerError
from zlayer_native.identity.store import Identity
from zlayer_native.node.config import Config
from zlayer_native.node.setup.daemon import account, installed
from zlayer_native.node.setup.state import keys_folder, read_state
from zlayer_native.replicas.checks.account_switch import find_problems
from zlayer_native.replicas.checks.subject import Subject
from zlayer_native.replicas.guard import GuardClient, GuardGone
from zlayer_native.replicas.guard_program import find_guard


def describe(role: str, config: Config) -> dict[str, object]:
    """Return the identity of the daemon with this configuration, and what the wheel supports."""
    state = read_state(role, keys_folder(config))
    if role == "worker":
        pems = ((state.folder / name).read_text() for name in ("cert.pem", "key.pem", "ca.pem"))
        node_id = Identity.of(*pems).node_id
    else:
        node_id = state.joined.node_id if state.joined else getattr(config.cluster, "node_id", 1)
    guard_folder = Subject(role=role, data_dir=str(config.data_dir)).guard_folder
    return {
        "cluster_id": state.cluster_id,
        "node_id": node_id,
        "levels": feature_levels(),
        "keeps_replicas": asyncio.run(_can_adopt_replicas(guard_folder)),
    }


async def _can_adopt_replicas(guard_folder: Path) -> bool:
    """Whether the wheel's guard can read the state that the running guard would hand over."""
    try:
        guard = await GuardClient.connect(guard_folder)
        await guard.close()
        running_version = _state_version(Path(f"/proc/{guard.hello['pid']}/exe"))
    except FileNotFoundError, ProcessLookupError, ConnectionError, GuardGone:
        return True  # No guard runs, or it has just exited, so there are no replicas to lose.
    except ZLayerError:
        return False  # The guard hangs, or speaks another protocol.
    return _state_version(find_guard()) >= running_version


def _state_version(guard: Path) -> int:
    def accepts(version: int) -> bool:
        command = [str(guard), "accepts", str(version)]
        return subprocess.run(command, capture_output=True, check=False).returncode == 0  # noqa: S603

    return max(itertools.takewhile(accepts, range(1, 100)), default=0)


def _account_problems(config: Config, user: str, work: Sequence[dict[str, Any]]) -> list[str]:
    """Return how projects' accounts would break the stored work."""
    if not (work and config.services.project_accounts):
        return []
    is_root = account(user).pw_uid == 0
    return sorted({*find_problems(work, config.data_dir, config.services.user, is_root=is_root)})


def main(role: str, work: Sequence[dict[str, Any]] = ()) -> None:
    """Print the description of this machine's `server` or `worker`, or exit with an error.

    `work` has the stored services and jobs that this machine may have to run.
    """
    try:
        if (daemon := installed(role)) is None:
            sys.exit(f"the unit of the {role} is not in /etc/systemd/system")
        config = daemon.resolve().config
    except ConfigError as error:
        sys.exit(f"{error}\nTo go back, first remove the keys that only the newer version knows.")
    problems = _account_problems(config, daemon.user, work)
    print(json.dumps(describe(role, config) | {"account_problems": problems}))


if __name__ == "__main__":
    main(sys.argv[1], json.loads(Path(sys.argv[2]).read_bytes()))
