"""Reaches each node in mode `static`, where every node has its own feature level."""

from zlayer_native.client.following.read_backend import is_transient
from zlayer_native.client.http.client import Api
from zlayer_native.errors import ApiError, ConfigError
from zlayer_native.model.views.verdicts import verdict_of
lazy from zlayer_native.client.generated.documents import ServerList

_ANSWER_SECS = 5


def is_static(servers: ServerList) -> bool:
    """Whether these servers are in mode `static`, where none of them votes."""
    return bool(servers["items"]) and not any(member["voter"] for member in servers["items"])


def answering_nodes(api: Api) -> dict[int, Api]:
    """Return a client for each node that answers at one of the command's addresses, by id."""
    cluster_id, nodes = api.overview_status()["cluster_id"], {}
    for node in api.each_server():
        try:
            status = node.within(_ANSWER_SECS).overview_status()
        except ApiError as error:
            if not is_transient(error):
                raise
            continue
        if status["cluster_id"] != cluster_id:
            raise ConfigError(f"{node.url} and {api.url} belong to different clusters")
        nodes[status["node_id"]] = node
    return nodes


def level_holders(api: Api) -> list[Api]:
    """Return a client for each feature level: that of the cluster, or of every static node.

    A node that is down is left out if all others hold their levels, so that a second run can repair
    the node on which the first run failed.

    Raises:
        ConfigError: any other node does not answer.
    """
    servers = api.servers_index()
    if not is_static(servers):
        return [api]
    nodes = answering_nodes(api)
    is_resumed = {node.servers_feature_level()["held"] for node in nodes.values()} == {True}
    for member in servers["items"]:
        if member["id"] not in nodes and not (
            is_resumed and verdict_of(member)["health"] == "down"
        ):
            raise ConfigError(
                f"node {member['id']} ({member['api_addr']}) does not answer at any of this"
                " command's addresses. In mode static, each node has its own feature level, so all"
                " nodes must be running, and --addr must list them all, separated by commas"
            )
    return [*nodes.values()]
