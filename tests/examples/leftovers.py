"""Removes what a page has made, so that the next one finds the shared cluster empty."""

import contextlib
from collections.abc import Iterator

import zlayer_native as zl
from tests.harness import Cluster, eventually
from tests.patience import LONG_PATIENCE
from zlayer_native import blocking


@contextlib.contextmanager
def emptied_afterwards(cluster: Cluster) -> Iterator[None]:
    """Removes all that runs, all volumes, secrets and projects, and new API tokens, at its end."""
    with _connect(cluster) as admin:
        tokens = {token.name for token in admin.api_tokens.list()}
        try:
            yield
        finally:
            for name in {token.name for token in admin.api_tokens.list()} - tokens:
                admin.api_tokens.revoke(name)
            for name in {"default", *(project.name for project in admin.projects.list())}:
                _empty(cluster, name)
                if name != "default":
                    admin.projects.remove(name)


def _connect(cluster: Cluster, project: str | None = None) -> blocking.RemoteConnection:
    token_file = str(cluster.data / "admin.token")
    return blocking.connect(cluster.url, token_file=token_file, project=project)


def _empty(cluster: Cluster, project: str) -> None:
    with _connect(cluster, project) as within:
        refusals: list[zl.Refused] = []

        def is_empty() -> bool:
            # In this order: a volume or a secret can't be removed while something uses it.
            groups = (within.apps, within.jobs, within.services, within.volumes, within.secrets)
            for group in groups:
                found = group.list()
                for one in found:
                    try:
                        group.remove(one.name)
                    except zl.Refused as refusal:  # It is being removed, or is still needed.
                        refusals.append(refusal)
                if found:
                    return False
            return True

        eventually(is_empty, within=LONG_PATIENCE, what=lambda: f"{project}: {refusals[-1:]}")
