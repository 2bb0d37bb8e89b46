"""Refuses a cluster that is too old for a rolling upgrade to this release."""

from collections.abc import Mapping

from zlayer_native.cli.verbs.upgrade.daemons import read_servers, read_workers, retried
from zlayer_native.cli.verbs.upgrade.static_nodes import level_holders
from zlayer_native.cli.verbs.upgrade.wheel import OLDEST, Build
from zlayer_native.client.http.client import Api
from zlayer_native.errors import ConfigError

#: The feature level of `OLDEST`.
_OLDEST_LEVEL = 9
#: The maximum number of daemons that the error names.
_NAMED_MAX = 20


def refuse_older_cluster(api: Api) -> None:
    """Raise `ConfigError` if a daemon or the feature level is older than the previous release."""
    # The connected server comes first, because an older one may lack the requests that follow.
    status = retried(api.overview_status)
    _check_builds({f"server {status['node_id']}": Build(status["version"])})
    daemons = retried(lambda: [*read_servers(api), *read_workers(api)])
    _check_builds({str(daemon): daemon.build for daemon in daemons})
    level = retried(
        lambda: min(holder.servers_feature_level()["level"] for holder in level_holders(api))
    )
    if level < _OLDEST_LEVEL:
        raise _refusal(f"the cluster is at level {level}", "first run `zlayerd upgrade --finish`")


def _check_builds(builds: Mapping[str, Build]) -> None:
    older = [
        f"{name} runs {build}" for name, build in builds.items() if build.is_older_than(OLDEST)
    ]
    if len(older) > _NAMED_MAX:
        older[_NAMED_MAX:] = [f"and {len(older) - _NAMED_MAX} more"]
    if older:
        remedy = (
            f"first upgrade with the `zlayerd` and the wheel of {OLDEST}, and remove the nodes that"
            " will not return"
        )
        raise _refusal(", ".join(older), remedy)


def _refusal(finding: str, remedy: str) -> ConfigError:
    error = ConfigError(
        f"a rolling upgrade starts from {OLDEST} at feature level {_OLDEST_LEVEL}, but {finding}"
    )
    error.add_note("nothing was changed")
    error.add_note(
        f"hint: {remedy}; or upgrade all servers at once, as"
        " docs/guides/older-releases.md describes"
    )
    return error
