"""The response type of each admin request.

Generated from the Rust types by `make bridge`; never edited.
"""

from typing import Protocol, overload

from zlayer_native.model.generated import (
    admin,
    applications,
    cluster_load,
    commands,
    jobs,
    queue,
    services,
    views,
)


class AdminOverloads(Protocol):
    """Gives the responses of `_send_admin_request` their types."""

    @overload
    async def admin_request(self, request: admin.AdminRequestForm) -> commands.Done: ...
    @overload
    async def admin_request(self, request: admin.AdminRequestAdd) -> commands.Done: ...
    @overload
    async def admin_request(self, request: admin.AdminRequestPromote) -> commands.Done: ...
    @overload
    async def admin_request(self, request: admin.AdminRequestRemove) -> commands.Done: ...
    @overload
    async def admin_request(self, request: admin.AdminRequestMove) -> commands.Done: ...
    @overload
    async def admin_request(self, request: admin.AdminRequestTransfer) -> admin.Transferred: ...
    @overload
    async def admin_request(self, request: admin.AdminRequestBarrier) -> commands.Done: ...
    @overload
    async def admin_request(self, request: admin.AdminRequestMembers) -> admin.MembersView: ...
    @overload
    async def admin_request(self, request: admin.AdminRequestClock) -> admin.WallClock: ...
    @overload
    async def admin_request(self, request: admin.AdminRequestSnapshot) -> admin.BackupHeader: ...
    @overload
    async def admin_request(self, request: admin.AdminRequestHealth) -> admin.ClusterHealth: ...
    @overload
    async def admin_request(
        self, request: admin.AdminRequestObserved
    ) -> dict[str, views.Observed]: ...
    @overload
    async def admin_request(
        self, request: admin.AdminRequestPreviewDrain
    ) -> admin.DrainPreview: ...
    @overload
    async def admin_request(
        self, request: admin.AdminRequestNodeReplicas
    ) -> services.ReplicasOnNode: ...
    @overload
    async def admin_request(
        self, request: admin.AdminRequestClusterLoad
    ) -> cluster_load.ClusterLoad: ...
    @overload
    async def admin_request(
        self, request: admin.AdminRequestNodeLoads
    ) -> cluster_load.NodeLoads: ...
    @overload
    async def admin_request(
        self, request: admin.AdminRequestReplicaCounts
    ) -> list[tuple[int, int]]: ...
    @overload
    async def admin_request(self, request: admin.AdminRequestProbeSession) -> bool: ...
    @overload
    async def admin_request(self, request: admin.AdminRequestVolumes) -> admin.DisksView: ...
    @overload
    async def admin_request(
        self, request: admin.AdminRequestChangeService
    ) -> services.ServiceChanged: ...
    @overload
    async def admin_request(self, request: admin.AdminRequestServices) -> services.ServicesPage: ...
    @overload
    async def admin_request(self, request: admin.AdminRequestService) -> services.ServiceView: ...
    @overload
    async def admin_request(self, request: admin.AdminRequestJobs) -> jobs.JobsPage: ...
    @overload
    async def admin_request(self, request: admin.AdminRequestJob) -> jobs.JobView: ...
    @overload
    async def admin_request(self, request: admin.AdminRequestQueue) -> queue.QueueView: ...
    @overload
    async def admin_request(self, request: admin.AdminRequestUsage) -> queue.UsageReport: ...
    @overload
    async def admin_request(
        self, request: admin.AdminRequestReadLogs
    ) -> services.LogsPart | None: ...
    @overload
    async def admin_request(self, request: admin.AdminRequestOpenStream) -> bool | None: ...
    @overload
    async def admin_request(
        self, request: admin.AdminRequestServiceWatch
    ) -> services.ServicesPart: ...
    @overload
    async def admin_request(
        self, request: admin.AdminRequestSelectedNews
    ) -> services.ServicesPart | services.TablePosition | None: ...
    @overload
    async def admin_request(
        self, request: admin.AdminRequestServiceNews
    ) -> services.ServicesPart: ...
    @overload
    async def admin_request(
        self, request: admin.AdminRequestChangeApplication
    ) -> applications.ApplicationChanged: ...
    @overload
    async def admin_request(
        self, request: admin.AdminRequestApplications
    ) -> applications.ApplicationsPage: ...
    @overload
    async def admin_request(
        self, request: admin.AdminRequestApplication
    ) -> applications.ApplicationView: ...
    @overload
    async def admin_request(
        self, request: admin.AdminRequestSources
    ) -> applications.SourcesPage: ...
    @overload
    async def admin_request(self, request: admin.AdminRequestArtifact) -> admin.ArtifactFile: ...
    @overload
    async def admin_request(self, request: admin.AdminRequestArtifacts) -> admin.ArtifactsInUse: ...
    @overload
    async def admin_request(self, request: admin.AdminRequestRenewLocks) -> admin.LocksRenewed: ...
    @overload
    async def admin_request(self, request: admin.AdminRequestKeepCode) -> commands.Done: ...
    @overload
    async def admin_request(self, request: admin.AdminRequestTakeCode) -> str | None: ...
    async def admin_request(self, request: admin.AdminRequest) -> object:
        """Send a request to the server that handles it, and return the response."""
        return await self._send_admin_request(request)

    async def _send_admin_request(self, request: admin.AdminRequest) -> object: ...
