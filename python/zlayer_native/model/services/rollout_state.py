"""The fields of a service that describe its rollout. Import this module only for type checking."""

from typing import NotRequired

from zlayer_native.model.generated.services import (
    ReasonCount,
    ReplicaView,
    ServiceSummary,
    VersionView,
)


class RolloutState(ServiceSummary):
    """A service as both the core and the HTTP API show it; their other fields differ."""

    versions: list[VersionView]
    replicas: list[ReplicaView]
    waits: list[str]
    reasons: list[ReasonCount]
    rebalance_failure: NotRequired[str]
