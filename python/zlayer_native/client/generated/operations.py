"""A method for each route that returns JSON.

Generated from `api/openapi.json` by `make openapi`; never edited.
"""

from collections.abc import Sequence
from typing import Literal, cast

from zlayer_native.client.generated import paths
from zlayer_native.client.request_parts import JsonRequests, query_of
lazy from zlayer_native.client.generated import documents


class Operations(JsonRequests):
    """The typed methods of `Api`, named by `operationId`.

    Each returns the parsed JSON as it is, including fields that this release does not know.
    """

    def overview_ready(self) -> documents.Readiness:
        "Check readiness: 200 if workers can enrol and report; otherwise send no traffic."
        return cast("documents.Readiness", self.get(paths.READYZ))

    def overview_status(
        self, *, consistency: Literal["stale", "linearizable"] | None = None
    ) -> documents.Status:
        "Get the cluster status, as seen by this server."
        return cast(
            "documents.Status", self.get(paths.STATUS, query_of({"consistency": consistency}))
        )

    def overview_cluster_health(self) -> documents.ClusterHealth:
        "Get the cluster's health, and what needs attention."
        return cast("documents.ClusterHealth", self.get(paths.HEALTH))

    def nodes_index(
        self,
        *,
        offset: int | None = None,
        limit: int | None = None,
        q: str | None = None,
        order: Literal["asc", "desc"] | None = None,
        sort: Literal["id", "name", "state", "since", "replicas", "version"] | None = None,
        state: Sequence[str] | None = None,
        cordoned: Literal["true", "false"] | None = None,
        consistency: Literal["stale", "linearizable"] | None = None,
        after: int | None = None,
        selector: str | None = None,
        label: Sequence[str] | None = None,
    ) -> documents.NodesListed:
        "List nodes, sorted by id, or search and sort them."
        return cast(
            "documents.NodesListed",
            self.get(
                paths.NODES,
                query_of(
                    {
                        "offset": offset,
                        "limit": limit,
                        "q": q,
                        "order": order,
                        "sort": sort,
                        "state": state,
                        "cordoned": cordoned,
                        "consistency": consistency,
                        "after": after,
                        "selector": selector,
                        "label": label,
                    }
                ),
            ),
        )

    def nodes_show(
        self, node_id: int | str, *, consistency: Literal["stale", "linearizable"] | None = None
    ) -> documents.Node:
        "Get a node."
        return cast(
            "documents.Node",
            self.get(paths.node_path(node_id), query_of({"consistency": consistency})),
        )

    def nodes_remove(
        self, node_id: int | str, *, force: bool | None = None
    ) -> documents.NodeRemoved:
        "Remove a node permanently: its stream is closed and its certificates are rejected."
        return cast(
            "documents.NodeRemoved",
            self.delete(paths.node_path(node_id), query_of({"force": force})),
        )

    def node_checks_show(self, node_id: int | str) -> documents.NodeChecks:
        "Have a node check its machine, as `zlayerd doctor` does there."
        return cast("documents.NodeChecks", self.get(paths.node_checks_path(node_id)))

    def nodes_drain(self, node_id: int | str, body: documents.Draining) -> documents.NodeDraining:
        "Start or stop draining a node: its replicas move, and no new ones are placed on it."
        return cast("documents.NodeDraining", self.put(paths.node_drain_path(node_id), body))

    def nodes_preview_drain(self, body: documents.PlannedDrain) -> documents.DrainPreview:
        "Preview a drain: list the replicas that fit on no other node. Nothing is changed."
        return cast("documents.DrainPreview", self.post(paths.DRAIN_PREVIEW, body))

    def nodes_cordon(self, node_id: int | str, body: documents.Cordoned) -> documents.NodeCordoned:
        "Cordon or uncordon a node. A cordoned node keeps its replicas but gets no new ones."
        return cast("documents.NodeCordoned", self.put(paths.node_cordon_path(node_id), body))

    def nodes_label(
        self, node_id: int | str, body: documents.LabelsChange
    ) -> documents.LabelsChanged:
        "Change a node's labels: `set` holds new values, `unset` the keys to remove."
        return cast("documents.LabelsChanged", self.put(paths.node_labels_path(node_id), body))

    def nodes_rename(self, node_id: int | str, body: documents.NewName) -> documents.Renamed:
        "Rename a worker or a client. Names do not have to be unique."
        return cast("documents.Renamed", self.put(paths.node_name_path(node_id), body))

    def nodes_choose_machine(
        self, node_id: int | str, body: documents.MachineWanted
    ) -> documents.MachineChosen:
        "Choose between two machines that have claimed a node. The other one is refused."
        return cast("documents.MachineChosen", self.post(paths.node_choose_path(node_id), body))

    def nodes_grant(
        self, node_id: int | str, body: documents.GrantsChange
    ) -> documents.GrantsChanged:
        "Add or remove grants (permissions) of a worker or a client."
        return cast("documents.GrantsChanged", self.put(paths.node_grants_path(node_id), body))

    def nodes_clients(
        self,
        *,
        consistency: Literal["stale", "linearizable"] | None = None,
        limit: int | None = None,
        after: int | None = None,
    ) -> documents.ClientsPage:
        "List clients, sorted by id."
        return cast(
            "documents.ClientsPage",
            self.get(
                paths.CLIENTS,
                query_of({"consistency": consistency, "limit": limit, "after": after}),
            ),
        )

    def events_index(
        self,
        *,
        marks: bool | None = None,
        consistency: Literal["stale", "linearizable"] | None = None,
        limit: int | None = None,
        after: int | None = None,
        before: int | None = None,
        follow: Literal["0", "1", "false", "true"] | None = None,
        class_: Sequence[str] | None = None,
    ) -> documents.EventsAnswer:
        "List events after revision `after`, oldest first; as a stream if the caller accepts one."
        return cast(
            "documents.EventsAnswer",
            self.get(
                paths.EVENTS,
                query_of(
                    {
                        "marks": marks,
                        "consistency": consistency,
                        "limit": limit,
                        "after": after,
                        "before": before,
                        "follow": follow,
                        "class": class_,
                    }
                ),
            ),
        )

    def tokens_index(
        self,
        *,
        consistency: Literal["stale", "linearizable"] | None = None,
        limit: int | None = None,
        after: str | None = None,
        prefix: str | None = None,
    ) -> documents.TokensPage:
        "List bootstrap tokens, sorted by id, without their secrets."
        return cast(
            "documents.TokensPage",
            self.get(
                paths.TOKENS,
                query_of(
                    {"consistency": consistency, "limit": limit, "after": after, "prefix": prefix}
                ),
            ),
        )

    def tokens_create(self, body: documents.NewToken) -> documents.TokenMade:
        "Create a bootstrap token. The token string is returned only in this response."
        return cast("documents.TokenMade", self.post(paths.TOKENS, body))

    def tokens_show(
        self, jti: str, *, consistency: Literal["stale", "linearizable"] | None = None
    ) -> documents.Token:
        "Get a bootstrap token, without its secret."
        return cast(
            "documents.Token",
            self.get(paths.token_path(jti), query_of({"consistency": consistency})),
        )

    def tokens_revoke(self, jti: str) -> documents.TokenRevoked:
        "Revoke a bootstrap token. Once this returns, no machine can enrol with it."
        return cast("documents.TokenRevoked", self.delete(paths.token_path(jti)))

    def tokens_nodes(
        self,
        jti: str,
        *,
        consistency: Literal["stale", "linearizable"] | None = None,
        limit: int | None = None,
        after: int | None = None,
    ) -> documents.TokenNodesPage:
        "List the ids of the nodes or servers that enrolled with a token, in ascending order."
        return cast(
            "documents.TokenNodesPage",
            self.get(
                paths.token_nodes_path(jti),
                query_of({"consistency": consistency, "limit": limit, "after": after}),
            ),
        )

    def api_tokens_index(
        self, *, consistency: Literal["stale", "linearizable"] | None = None
    ) -> documents.ApiTokensPage:
        "List all API tokens, without their secrets."
        return cast(
            "documents.ApiTokensPage",
            self.get(paths.API_TOKENS, query_of({"consistency": consistency})),
        )

    def api_tokens_create(self, body: documents.NewApiToken) -> documents.ApiTokenCreated:
        "Create an API token. Its secret is returned only in this response."
        return cast("documents.ApiTokenCreated", self.post(paths.API_TOKENS, body))

    def api_tokens_rotate(self, name: str, body: documents.Rotation) -> documents.ApiTokenMade:
        "Rotate an API token's secret. The new secret is returned only in this response."
        return cast("documents.ApiTokenMade", self.post(paths.api_token_rotate_path(name), body))

    def api_tokens_revoke(self, name: str) -> documents.ApiTokenRevoked:
        "Revoke an API token. Each server rejects its secrets once the change reaches it."
        return cast("documents.ApiTokenRevoked", self.delete(paths.api_token_path(name)))

    def projects_index(self) -> documents.ProjectsListed:
        "List the projects. A project's token gets only its own."
        return cast("documents.ProjectsListed", self.get(paths.PROJECTS))

    def projects_create(self, body: documents.NewProject) -> documents.ProjectShown:
        "Create a project. Mode `static` has only `default`."
        return cast("documents.ProjectShown", self.post(paths.PROJECTS, body))

    def projects_show(self, name: str) -> documents.ProjectShown:
        "Get a project."
        return cast("documents.ProjectShown", self.get(paths.project_path(name)))

    def projects_update(self, name: str, body: documents.ProjectSettings) -> documents.ProjectShown:
        "Change settings of a project. Nothing that runs is stopped or changed by this."
        return cast("documents.ProjectShown", self.put(paths.project_path(name), body))

    def projects_remove(self, name: str) -> documents.ProjectRemoved:
        "Delete a project. Fails with `project_in_use` unless it is empty."
        return cast("documents.ProjectRemoved", self.delete(paths.project_path(name)))

    def ca_show(
        self, *, consistency: Literal["stale", "linearizable"] | None = None
    ) -> documents.CaAnswer:
        "Get the trusted CAs, and what a rotation in progress is waiting for."
        return cast(
            "documents.CaAnswer", self.get(paths.CA, query_of({"consistency": consistency}))
        )

    def ca_rotate(self, body: documents.Spread) -> documents.CaAnswer:
        "Start a CA rotation. It advances automatically; no member has to enrol again."
        return cast("documents.CaAnswer", self.post(paths.CA_ROTATE, body))

    def ca_advance(self, body: documents.Advance) -> documents.CaAnswer:
        "Advance the rotation without the missing nodes and tokens; those nodes must re-enrol."
        return cast("documents.CaAnswer", self.post(paths.CA_ADVANCE, body))

    def ca_cancel(self) -> documents.CaAnswer:
        "Cancel the rotation and keep the current CA, if the new CA has not signed anything."
        return cast("documents.CaAnswer", self.delete(paths.CA_ROTATION))

    def certificates_index(self, *, limit: int | None = None) -> documents.CertificatesAnswer:
        "List the certificates of the CA, of all servers, and of up to `limit` other members."
        return cast(
            "documents.CertificatesAnswer", self.get(paths.CERTIFICATES, query_of({"limit": limit}))
        )

    def servers_index(self) -> documents.ServerList:
        "List the servers as seen by the leader, or by this server if there is no leader."
        return cast("documents.ServerList", self.get(paths.RAFT_PEERS))

    def servers_add(self, body: documents.NewServer) -> documents.ServerAdded:
        "Add a server as a learner, then promote it to voter once it has caught up."
        return cast("documents.ServerAdded", self.post(paths.RAFT_PEERS, body))

    def servers_remove(
        self,
        server_id: int | str,
        *,
        even_without_quorum: bool | None = None,
        abandon_volumes: bool | None = None,
    ) -> documents.ServerRemoved:
        "Remove a server permanently; its id is never reused."
        return cast(
            "documents.ServerRemoved",
            self.delete(
                paths.raft_peer_path(server_id),
                query_of(
                    {"even_without_quorum": even_without_quorum, "abandon_volumes": abandon_volumes}
                ),
            ),
        )

    def servers_transfer(self, body: documents.Successor) -> documents.Transferred:
        "Transfer leadership to a given server, or to the most up-to-date voter."
        return cast("documents.Transferred", self.post(paths.RAFT_LEADER, body))

    def servers_feature_level(
        self, *, consistency: Literal["stale", "linearizable"] | None = None
    ) -> documents.FeatureLevel:
        "Get the active feature level and the levels that each server supports."
        return cast(
            "documents.FeatureLevel",
            self.get(paths.RAFT_FEATURE_LEVEL, query_of({"consistency": consistency})),
        )

    def servers_hold_feature_level(self, body: documents.Held) -> documents.FeatureLevel:
        "Hold the feature level at its current value, or release it; return the new state."
        return cast("documents.FeatureLevel", self.put(paths.RAFT_FEATURE_LEVEL, body))

    def values_index(
        self,
        *,
        marks: bool | None = None,
        prefix: str | None = None,
        after: str | None = None,
        after_revision: int | None = None,
    ) -> documents.ValuesAnswer:
        "List values, as a stream if the caller accepts one."
        return cast(
            "documents.ValuesAnswer",
            self.get(
                paths.VALUES,
                query_of(
                    {
                        "marks": marks,
                        "prefix": prefix,
                        "after": after,
                        "after_revision": after_revision,
                    }
                ),
            ),
        )

    def values_transact(self, body: documents.Transaction) -> documents.Transacted:
        "Write and delete several keys at once, if all conditions hold."
        return cast("documents.Transacted", self.post(paths.VALUES, body))

    def values_delete_prefix(self, *, prefix: str | None = None) -> documents.PrefixDeleted:
        "Delete all keys with a prefix atomically. Needs feature level 9."
        return cast(
            "documents.PrefixDeleted", self.delete(paths.VALUES, query_of({"prefix": prefix}))
        )

    def values_snapshot(
        self, *, prefix: str | None = None, after: str | None = None, limit: int | None = None
    ) -> documents.ValuesPage:
        "Get the values with a prefix, as they were at one revision."
        return cast(
            "documents.ValuesPage",
            self.get(
                paths.VALUE_SNAPSHOT, query_of({"prefix": prefix, "after": after, "limit": limit})
            ),
        )

    def values_show(self, key: str) -> documents.ValueDocument:
        "Get a value."
        return cast("documents.ValueDocument", self.get(paths.value_path(key)))

    def values_put(self, key: str, body: documents.NewValue) -> documents.ValueWritten:
        "Write a value. On success, it is on disk on a majority of the servers."
        return cast("documents.ValueWritten", self.put(paths.value_path(key), body))

    def values_delete(self, key: str, *, if_revision: int | None = None) -> documents.ValueWritten:
        "Delete a key. Deleting a key that does not exist is not an error."
        return cast(
            "documents.ValueWritten",
            self.delete(paths.value_path(key), query_of({"if_revision": if_revision})),
        )

    def values_get_many(
        self, body: documents.KeyList, *, prefix: str | None = None
    ) -> documents.ValuesPage:
        "Get those of several keys that exist, at one revision."
        return cast(
            "documents.ValuesPage",
            self.post(paths.VALUE_LOOKUP, body, query_of({"prefix": prefix})),
        )

    def values_count(self, *, prefix: str | None = None) -> documents.KeyCount:
        "Count the keys with a prefix."
        return cast("documents.KeyCount", self.get(paths.VALUE_COUNT, query_of({"prefix": prefix})))

    def values_increment(self, key: str, body: documents.Increment) -> documents.Incremented:
        "Add to a counter, which is a decimal integer of 64 bits. A missing key counts as 0."
        return cast("documents.Incremented", self.post(paths.value_increment_path(key), body))

    def values_expire(self, key: str, body: documents.Expiry) -> documents.ExpiryChanged:
        "Change when a key expires. The key keeps its value, and gets a new revision."
        return cast("documents.ExpiryChanged", self.post(paths.value_expire_path(key), body))

    def locks_index(
        self, *, consistency: Literal["stale", "linearizable"] | None = None
    ) -> documents.LocksPage:
        "List all held locks and their waiters."
        return cast(
            "documents.LocksPage", self.get(paths.LOCKS, query_of({"consistency": consistency}))
        )

    def locks_acquire(self, lock: str, body: documents.WantedLock) -> documents.LockClaim:
        "Acquire a lock or join its queue, which is first come, first served."
        return cast("documents.LockClaim", self.post(paths.lock_path(lock), body))

    def locks_renew(self, lock: str, body: documents.Renewal) -> documents.LockClaim:
        "Renew the lease of a held lock or of a place in its queue, for the full TTL."
        return cast("documents.LockClaim", self.put(paths.lock_path(lock), body))

    def locks_release(self, lock: str, *, fence: int | None = None) -> documents.LockClaim:
        "Release a lock or leave its queue. Repeating the request is not an error."
        return cast(
            "documents.LockClaim", self.delete(paths.lock_path(lock), query_of({"fence": fence}))
        )

    def services_index(
        self,
        *,
        all_projects: bool | None = None,
        offset: int | None = None,
        limit: int | None = None,
        q: str | None = None,
        order: Literal["asc", "desc"] | None = None,
        sort: Literal["name", "health", "wanted", "ready", "version"] | None = None,
        health: Sequence[str] | None = None,
        after: str | None = None,
    ) -> documents.ServicesListed:
        "List services by name, or search and sort them; as a stream if the caller accepts one."
        return cast(
            "documents.ServicesListed",
            self.get(
                paths.SERVICES,
                query_of(
                    {
                        "all_projects": all_projects,
                        "offset": offset,
                        "limit": limit,
                        "q": q,
                        "order": order,
                        "sort": sort,
                        "health": health,
                        "after": after,
                    }
                ),
            ),
        )

    def services_show(self, name: str, *, why: bool | None = None) -> documents.ServiceShown:
        "Get a service: its declaration, versions and replicas, and what it is waiting for."
        return cast(
            "documents.ServiceShown", self.get(paths.service_path(name), query_of({"why": why}))
        )

    def services_apply(
        self,
        name: str,
        body: documents.Service,
        *,
        message: str | None = None,
        commit: str | None = None,
        source: str | None = None,
        application: str | None = None,
        accept_volumes: str | None = None,
        dry_run: bool | None = None,
        if_revision: int | None = None,
    ) -> documents.ServiceChanged:
        "Create a service, or update it and roll out the changes."
        return cast(
            "documents.ServiceChanged",
            self.put(
                paths.service_path(name),
                body,
                query_of(
                    {
                        "message": message,
                        "commit": commit,
                        "source": source,
                        "application": application,
                        "accept_volumes": accept_volumes,
                        "dry_run": dry_run,
                        "if_revision": if_revision,
                    }
                ),
            ),
        )

    def services_remove(self, name: str, *, force: bool | None = None) -> documents.ServiceChanged:
        "Stop all replicas, then delete the service."
        return cast(
            "documents.ServiceChanged",
            self.delete(paths.service_path(name), query_of({"force": force})),
        )

    def discovery_endpoints(
        self, name: str, *, port: str | None = None
    ) -> documents.EndpointsShown:
        "List the endpoints of a service, as a stream if the caller accepts one."
        return cast(
            "documents.EndpointsShown",
            self.get(paths.service_endpoints_path(name), query_of({"port": port})),
        )

    def service_logs_show(
        self,
        name: str,
        *,
        slot: int | None = None,
        fence: int | None = None,
        node_id: int | None = None,
        since_ms: int | None = None,
        previous: bool | None = None,
        brief: bool | None = None,
        cursors: str | None = None,
    ) -> documents.Output:
        "Read the next part of a service's output, with the `cursors` to continue from."
        return cast(
            "documents.Output",
            self.get(
                paths.service_logs_path(name),
                query_of(
                    {
                        "slot": slot,
                        "fence": fence,
                        "node_id": node_id,
                        "since_ms": since_ms,
                        "previous": previous,
                        "brief": brief,
                        "cursors": cursors,
                    }
                ),
            ),
        )

    def services_version(self, name: str, version: int | str) -> documents.VersionShown:
        "Get the declaration of a retained version of a service."
        return cast("documents.VersionShown", self.get(paths.service_version_path(name, version)))

    def services_scale(self, name: str, body: documents.NewScale) -> documents.ServiceChanged:
        "Scale a service to `replicas`, or up or down by `by`."
        return cast("documents.ServiceChanged", self.post(paths.service_scale_path(name), body))

    def services_restart(self, name: str) -> documents.ServiceChanged:
        "Replace all replicas, as an update would."
        return cast("documents.ServiceChanged", self.post(paths.service_restart_path(name), {}))

    def services_stop(self, name: str) -> documents.ServiceChanged:
        "Stop all replicas; the service stays declared."
        return cast("documents.ServiceChanged", self.post(paths.service_stop_path(name), {}))

    def services_start(self, name: str) -> documents.ServiceChanged:
        "Run the replicas of a stopped service again."
        return cast("documents.ServiceChanged", self.post(paths.service_start_path(name), {}))

    def services_pause(self, name: str) -> documents.ServiceChanged:
        "Pause an update: no more replicas are updated until it is resumed."
        return cast("documents.ServiceChanged", self.post(paths.service_pause_path(name), {}))

    def services_resume(self, name: str) -> documents.ServiceChanged:
        "Resume an update that is paused or on hold, or override a wait for a private network."
        return cast("documents.ServiceChanged", self.post(paths.service_resume_path(name), {}))

    def services_roll_back(self, name: str, body: documents.Target) -> documents.ServiceChanged:
        "Roll back to the version `to`, or undo the last update. The notes say what differs."
        return cast("documents.ServiceChanged", self.post(paths.service_rollback_path(name), body))

    def services_rebalance(
        self, name: str, body: documents.Moves, *, dry_run: bool | None = None
    ) -> documents.ServiceChanged:
        "Move replicas to other nodes where that spreads the service more evenly."
        return cast(
            "documents.ServiceChanged",
            self.post(paths.service_rebalance_path(name), body, query_of({"dry_run": dry_run})),
        )

    def jobs_index(
        self,
        *,
        all_projects: bool | None = None,
        offset: int | None = None,
        limit: int | None = None,
        q: str | None = None,
        order: Literal["asc", "desc"] | None = None,
        sort: Literal["name", "state", "activity"] | None = None,
        state: Sequence[str] | None = None,
        owner: str | None = None,
        after: str | None = None,
        names: str | None = None,
        active: bool | None = None,
        ended_since_ms: int | None = None,
        tasks: bool | None = None,
        env_prefix: str | None = None,
    ) -> documents.JobsListed:
        "List jobs by name, or search and sort them; each has its newest run."
        return cast(
            "documents.JobsListed",
            self.get(
                paths.JOBS,
                query_of(
                    {
                        "all_projects": all_projects,
                        "offset": offset,
                        "limit": limit,
                        "q": q,
                        "order": order,
                        "sort": sort,
                        "state": state,
                        "owner": owner,
                        "after": after,
                        "names": names,
                        "active": active,
                        "ended_since_ms": ended_since_ms,
                        "tasks": tasks,
                        "env_prefix": env_prefix,
                    }
                ),
            ),
        )

    def jobs_show(
        self,
        name: str,
        *,
        run: int | None = None,
        task: int | None = None,
        after_revision: int | None = None,
        wait_ms: int | None = None,
        why: bool | None = None,
        max_lanes: int | None = None,
        outputs: bool | None = None,
    ) -> documents.JobShown:
        "Get a job: its declaration, its runs, and the failures and lanes of one run."
        return cast(
            "documents.JobShown",
            self.get(
                paths.job_path(name),
                query_of(
                    {
                        "run": run,
                        "task": task,
                        "after_revision": after_revision,
                        "wait_ms": wait_ms,
                        "why": why,
                        "max_lanes": max_lanes,
                        "outputs": outputs,
                    }
                ),
            ),
        )

    def jobs_apply(
        self,
        name: str,
        body: documents.Job,
        *,
        message: str | None = None,
        commit: str | None = None,
        source: str | None = None,
        application: str | None = None,
        accept_volumes: str | None = None,
        force: bool | None = None,
        dry_run: bool | None = None,
        if_revision: int | None = None,
        only: str | None = None,
    ) -> documents.JobChanged:
        "Create or update a job. A new or changed job starts a run, unless it has a schedule."
        return cast(
            "documents.JobChanged",
            self.put(
                paths.job_path(name),
                body,
                query_of(
                    {
                        "message": message,
                        "commit": commit,
                        "source": source,
                        "application": application,
                        "accept_volumes": accept_volumes,
                        "force": force,
                        "dry_run": dry_run,
                        "if_revision": if_revision,
                        "only": only,
                    }
                ),
            ),
        )

    def jobs_remove(
        self, name: str, *, force: bool | None = None, if_revision: int | None = None
    ) -> documents.JobChanged:
        "Stop all tasks, then delete the job and its runs."
        return cast(
            "documents.JobChanged",
            self.delete(
                paths.job_path(name), query_of({"force": force, "if_revision": if_revision})
            ),
        )

    def jobs_logs(
        self,
        name: str,
        *,
        run: int | None = None,
        task: int | None = None,
        after_revision: int | None = None,
        wait_ms: int | None = None,
        since_ms: int | None = None,
        cursors: str | None = None,
        brief: bool | None = None,
        batch: int | None = None,
    ) -> documents.RunOutput:
        "Read the next part of a run's output, with the `cursors` to continue from."
        return cast(
            "documents.RunOutput",
            self.get(
                paths.job_logs_path(name),
                query_of(
                    {
                        "run": run,
                        "task": task,
                        "after_revision": after_revision,
                        "wait_ms": wait_ms,
                        "since_ms": since_ms,
                        "cursors": cursors,
                        "brief": brief,
                        "batch": batch,
                    }
                ),
            ),
        )

    def jobs_trigger(self, name: str) -> documents.JobChanged:
        "Start another run of the job."
        return cast("documents.JobChanged", self.post(paths.job_trigger_path(name), {}))

    def jobs_cancel(
        self, name: str, body: documents.RunToCancel, *, force: bool | None = None
    ) -> documents.JobChanged:
        "Cancel the run `run`, or all unfinished runs, and stop their tasks."
        return cast(
            "documents.JobChanged",
            self.post(paths.job_cancel_path(name), body, query_of({"force": force})),
        )

    def jobs_requeue(
        self, name: str, body: documents.ChosenTasks, *, force: bool | None = None
    ) -> documents.JobChanged:
        "Stop running tasks of the run `run`, or of the newest, and start them again."
        return cast(
            "documents.JobChanged",
            self.post(paths.job_requeue_path(name), body, query_of({"force": force})),
        )

    def jobs_retry(self, name: str, body: documents.ChosenRun) -> documents.JobChanged:
        "Retry the tasks that did not succeed in the run `run`, or in the newest run."
        return cast("documents.JobChanged", self.post(paths.job_retry_path(name), body))

    def jobs_fetched(self, name: str, body: documents.ChosenRun) -> documents.JobChanged:
        "Note that all outputs of the run `run`, or of the newest run, were downloaded."
        return cast("documents.JobChanged", self.post(paths.job_fetched_path(name), body))

    def applications_index(self, *, all_projects: bool | None = None) -> documents.ApplicationsPage:
        "List the applications, each with its health and its newest release."
        return cast(
            "documents.ApplicationsPage",
            self.get(paths.APPLICATIONS, query_of({"all_projects": all_projects})),
        )

    def applications_show(self, name: str) -> documents.ApplicationView:
        "Get an application with its kept releases, and its services and jobs."
        return cast("documents.ApplicationView", self.get(paths.application_path(name)))

    def applications_remove(
        self, name: str, *, force: bool | None = None
    ) -> documents.ApplicationChanged:
        "Delete an application, and remove its services and jobs. Volumes and secrets stay."
        return cast(
            "documents.ApplicationChanged",
            self.delete(paths.application_path(name), query_of({"force": force})),
        )

    def applications_release(
        self, name: str, body: documents.NewRelease
    ) -> documents.ApplicationChanged:
        "Create a release atomically, and create the application if it is new."
        return cast(
            "documents.ApplicationChanged", self.post(paths.application_releases_path(name), body)
        )

    def applications_roll_back(
        self, name: str, body: documents.EarlierRelease
    ) -> documents.ApplicationChanged:
        "Make a release with the declarations of an earlier one. No job runs for it."
        return cast(
            "documents.ApplicationChanged", self.post(paths.application_rollback_path(name), body)
        )

    def applications_sources(self, name: str) -> documents.SourcesPage:
        "List the services and jobs that were last applied with a `source` in this folder."
        return cast("documents.SourcesPage", self.get(paths.source_path(name)))

    def queue_queue(
        self,
        *,
        owner: str | None = None,
        waiting: bool | None = None,
        offset: int | None = None,
        limit: int | None = None,
    ) -> documents.QueueView:
        "List running and waiting work in the scheduler's order, with each project's totals."
        return cast(
            "documents.QueueView",
            self.get(
                paths.QUEUE,
                query_of({"owner": owner, "waiting": waiting, "offset": offset, "limit": limit}),
            ),
        )

    def queue_accounting(self, *, since_ms: int | None = None) -> documents.UsageReport:
        "Get the CPU, memory and device time that was reserved, by project and owner."
        return cast(
            "documents.UsageReport", self.get(paths.ACCOUNTING, query_of({"since_ms": since_ms}))
        )

    def usage_index(
        self, *, all_projects: bool | None = None, name: Sequence[str] | None = None
    ) -> documents.UsageAnswer:
        "Get the CPU and memory that replicas and tasks use now, as their workers measure it."
        return cast(
            "documents.UsageAnswer",
            self.get(paths.USAGE, query_of({"all_projects": all_projects, "name": name})),
        )

    def artifacts_index(self) -> documents.ArtifactsInUse:
        "List the stored artifacts that retained service versions use."
        return cast("documents.ArtifactsInUse", self.get(paths.ARTIFACTS))

    def artifacts_offer(
        self, sha256: str, body: documents.ArtifactOffer
    ) -> documents.ArtifactStored:
        "Check whether an artifact must be uploaded."
        return cast("documents.ArtifactStored", self.post(paths.artifact_offer_path(sha256), body))

    def traefik_index(self, *, all_projects: bool | None = None) -> documents.RoutesAnswer:
        "List the routes, with the number of their endpoints."
        return cast(
            "documents.RoutesAnswer",
            self.get(paths.ROUTES, query_of({"all_projects": all_projects})),
        )

    def traefik_servers(self) -> documents.ApiServers:
        "Get the URLs and CAs of the servers' APIs, for a proxy that polls them."
        return cast("documents.ApiServers", self.get(paths.DISCOVERY_SERVERS))

    def volumes_index(
        self, *, sizes: bool | None = None, node: int | None = None
    ) -> documents.VolumesAnswer:
        "List named volumes, and other data that was found on the workers' disks."
        return cast(
            "documents.VolumesAnswer",
            self.get(paths.VOLUMES, query_of({"sizes": sizes, "node": node})),
        )

    def volumes_show(self, volume: str) -> documents.VolumeSummary:
        "Get a volume, named `SERVICE.SLOT.VOLUME` or if shared `VOLUME`, with path and size."
        return cast("documents.VolumeSummary", self.get(paths.volume_path(volume)))

    def volumes_remove(
        self, volume: str, *, force: bool | None = None, node: str | None = None
    ) -> documents.VolumeRemoved:
        "Delete a volume and its data. Fails with `volume_in_use` while a replica has it."
        return cast(
            "documents.VolumeRemoved",
            self.delete(paths.volume_path(volume), query_of({"force": force, "node": node})),
        )

    def volumes_move(self, volume: str, body: documents.VolumeMove) -> documents.VolumeCopied:
        "Move a slot's volumes to another node, and answer when that is done."
        return cast("documents.VolumeCopied", self.post(paths.volume_move_path(volume), body))

    def volumes_adopt(self, volume: str, body: documents.VolumeAdoption) -> documents.VolumeAdopted:
        "Make a volume use data that was found on a node's disk. Project tokens are refused."
        return cast("documents.VolumeAdopted", self.post(paths.volume_adopt_path(volume), body))

    def volumes_check(self, body: documents.VolumeUsers) -> documents.VolumeUsersChecked:
        "Check that services and jobs can be on one node with the shared volumes that they name."
        return cast("documents.VolumeUsersChecked", self.post(paths.VOLUME_CHECKS, body))

    def volumes_adopt_all(self) -> documents.VolumesAdopted:
        "Adopt unreferenced volume data in all projects, and list the volumes that are skipped."
        return cast("documents.VolumesAdopted", self.post(paths.VOLUMES_ADOPT, {}))

    def secrets_index(self, *, all_projects: bool | None = None) -> documents.SecretsAnswer:
        "List the secrets, with the services that use them."
        return cast(
            "documents.SecretsAnswer",
            self.get(paths.SECRETS, query_of({"all_projects": all_projects})),
        )

    def secrets_put_many(self, body: documents.NewSecrets) -> documents.SecretsStored:
        "Create or update several secrets atomically. Each affected workload gets one version."
        return cast("documents.SecretsStored", self.post(paths.SECRETS, body))

    def secrets_put(self, name: str, body: documents.NewSecret) -> documents.SecretStored:
        "Create or update a secret. Services that use a different value get a new version."
        return cast("documents.SecretStored", self.put(paths.secret_path(name), body))

    def secrets_remove(self, name: str) -> documents.SecretRemoved:
        "Delete a secret. Fails with `secret_in_use` while a service uses it."
        return cast("documents.SecretRemoved", self.delete(paths.secret_path(name)))

    def log_level_put(self, body: documents.Level) -> documents.LevelChanged:
        "Set the log level until the server restarts or reloads its configuration."
        return cast("documents.LevelChanged", self.put(paths.LOG_LEVEL, body))

    def sign_in_new_code(self, body: documents.NewSignInCode) -> documents.SignInCode:
        "Create a one-time code for signing in with a browser at `/ui/#code=CODE`."
        return cast("documents.SignInCode", self.post(paths.SIGN_IN_CODES, body))

    def sign_in_whoami(self) -> documents.Identity:
        "Get the caller's name and permissions."
        return cast("documents.Identity", self.get(paths.WHOAMI))
