"""Which answer each command and each administrative request has."""

from __future__ import annotations

from typing import Protocol, overload

from zlayer_native.model.generated import (
    admin,
    applications,
    commands,
    jobs,
    queue,
    services,
    views,
)


class Proposes(Protocol):
    """Commits commands. The outcome of those without an overload of their own is `Done`."""

    @overload
    async def propose(
        self, command: commands.Redeem | commands.RedeemServer
    ) -> commands.Redeemed: ...
    @overload
    async def propose(
        self, command: commands.RenewCertificate
    ) -> commands.Done | commands.IdentityCopied: ...
    @overload
    async def propose(
        self, command: commands.Put | commands.Delete | commands.Transact | commands.ChangeService
    ) -> commands.Written: ...
    @overload
    async def propose(self, command: commands.AcquireLock) -> commands.Locked | commands.Queued: ...
    @overload
    async def propose(self, command: commands.ReleaseLocks) -> commands.Released: ...
    @overload
    async def propose(self, command: commands.Transition) -> commands.Transitioned: ...
    @overload
    async def propose(self, command: commands.Command) -> commands.Outcome: ...
    async def propose(self, command: commands.Command) -> commands.Outcome:
        """Commit a command and return its outcome; durable when this returns.

        Raises:
            Refused: a subclass by refusal code; nothing was changed.
            NoLeader: no server leads.
            OutcomeUnknown: it may have been committed, or may be yet.
            Overloaded: too many commands are waiting; try again later.
            CoreError: a field is missing, unknown or of the wrong type.
            CoreStopped: the core ended. If that came after the command was sent, the command may
                have been committed.
        """


class Administers(Protocol):
    """Answers administrative requests, such as `{"remove": {"id": 3}}`."""

    @overload
    async def admin_request(self, request: admin.AdminRequestTransfer) -> admin.Transferred: ...
    @overload
    async def admin_request(self, request: admin.AdminRequestMembers) -> admin.MembersView: ...
    @overload
    async def admin_request(self, request: admin.AdminRequestHealth) -> admin.ClusterHealth: ...
    @overload
    async def admin_request(
        self, request: admin.AdminRequestObserved
    ) -> dict[str, views.Observed]: ...
    @overload
    async def admin_request(self, request: admin.AdminRequestClock) -> admin.WallClock: ...
    @overload
    async def admin_request(self, request: admin.AdminRequestArtifact) -> admin.ArtifactFile: ...
    @overload
    async def admin_request(self, request: admin.AdminRequestArtifacts) -> admin.ArtifactsInUse: ...
    @overload
    async def admin_request(self, request: admin.AdminRequestRenewLocks) -> admin.LocksRenewed: ...
    @overload
    async def admin_request(self, request: admin.AdminRequestSnapshot) -> admin.BackupHeader: ...
    @overload
    async def admin_request(
        self, request: admin.AdminRequestChangeService
    ) -> services.ServiceChanged: ...
    @overload
    async def admin_request(self, request: admin.AdminRequestServices) -> services.ServicesPage: ...
    @overload
    async def admin_request(self, request: admin.AdminRequestService) -> services.ServiceView: ...
    @overload
    async def admin_request(
        self, request: admin.AdminRequestReadLogs
    ) -> services.LogsPart | None: ...
    @overload
    async def admin_request(
        self, request: admin.AdminRequestServiceWatch
    ) -> services.ServicesPart: ...
    @overload
    async def admin_request(
        self, request: admin.AdminRequestNodeReplicas
    ) -> services.ReplicasOnNode: ...
    @overload
    async def admin_request(self, request: admin.AdminRequestReplicaCounts) -> list[list[int]]: ...
    @overload
    async def admin_request(self, request: admin.AdminRequestOpenStream) -> bool | None: ...
    @overload
    async def admin_request(self, request: admin.AdminRequestTakeCode) -> str | None: ...
    @overload
    async def admin_request(self, request: admin.AdminRequestJobs) -> jobs.JobsPage: ...
    @overload
    async def admin_request(self, request: admin.AdminRequestQueue) -> queue.QueueView: ...
    @overload
    async def admin_request(self, request: admin.AdminRequestUsage) -> queue.UsageReport: ...
    @overload
    async def admin_request(self, request: admin.AdminRequestVolumes) -> admin.DisksView: ...
    @overload
    async def admin_request(
        self, request: admin.AdminRequestPreviewDrain
    ) -> admin.DrainPreview: ...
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
    async def admin_request(self, request: admin.AdminRequestJob) -> jobs.JobView: ...
    @overload
    async def admin_request(self, request: admin.AdminRequest) -> object: ...
    async def admin_request(self, request: admin.AdminRequest) -> object:
        """Send a request to the servers; the leader answers, whichever server is asked.

        Raises:
            MembershipChangeRefused: a change of the servers was refused.
            Refused: a change of a service was refused; a subclass by refusal code.
            NoLeader: no server leads.
            OutcomeUnknown: it is not known whether it was done.
            CoreError: a field is missing, unknown or of the wrong type.
            CoreStopped: the core ended.
        """
