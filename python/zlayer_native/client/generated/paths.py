"""The path of each route, also for streams and files.

Generated from `api/openapi.json` by `make openapi`; never edited.
"""

from zlayer_native.client.request_parts import segment, workload_name

READYZ = "/readyz"
METRICS = "/metrics"
STATUS = "/api/v1/status"
HEALTH = "/api/v1/cluster/health"
NODES = "/api/v1/cluster/nodes"
DRAIN_PREVIEW = "/api/v1/cluster/drain-preview"
CLIENTS = "/api/v1/cluster/clients"
EVENTS = "/api/v1/cluster/events"
TOKENS = "/api/v1/cluster/tokens"
API_TOKENS = "/api/v1/cluster/api-tokens"
PROJECTS = "/api/v1/projects"
CA = "/api/v1/cluster/ca"
CA_ROTATE = "/api/v1/cluster/ca/rotate"
CA_ADVANCE = "/api/v1/cluster/ca/advance"
CA_ROTATION = "/api/v1/cluster/ca/rotation"
CERTIFICATES = "/api/v1/cluster/certificates"
RAFT_PEERS = "/api/v1/raft/peers"
RAFT_LEADER = "/api/v1/raft/leader"
RAFT_FEATURE_LEVEL = "/api/v1/raft/feature-level"
RAFT_SNAPSHOT = "/api/v1/raft/snapshot"
VALUES = "/api/v1/values"
VALUE_SNAPSHOT = "/api/v1/value-snapshot"
VALUE_LOOKUP = "/api/v1/value-lookup"
VALUE_COUNT = "/api/v1/value-count"
LOCKS = "/api/v1/locks"
SERVICES = "/api/v1/services"
JOBS = "/api/v1/jobs"
APPLICATIONS = "/api/v1/applications"
QUEUE = "/api/v1/queue"
ACCOUNTING = "/api/v1/accounting"
USAGE = "/api/v1/usage"
ARTIFACTS = "/api/v1/artifacts"
ROUTES = "/api/v1/routes"
DISCOVERY_SERVERS = "/api/v1/discovery/servers"
VOLUMES = "/api/v1/volumes"
VOLUME_CHECKS = "/api/v1/volume-checks"
VOLUMES_ADOPT = "/api/v1/cluster/volumes/adopt"
SECRETS = "/api/v1/secrets"
LOG_LEVEL = "/api/v1/log-level"
SIGN_IN_CODES = "/api/v1/sign-in/codes"
WHOAMI = "/api/v1/whoami"


def node_path(node_id: int | str) -> str:
    return f"/api/v1/cluster/nodes/{segment(node_id)}"


def node_checks_path(node_id: int | str) -> str:
    return f"/api/v1/cluster/nodes/{segment(node_id)}/checks"


def node_drain_path(node_id: int | str) -> str:
    return f"/api/v1/cluster/nodes/{segment(node_id)}/drain"


def node_cordon_path(node_id: int | str) -> str:
    return f"/api/v1/cluster/nodes/{segment(node_id)}/cordon"


def node_labels_path(node_id: int | str) -> str:
    return f"/api/v1/cluster/nodes/{segment(node_id)}/labels"


def node_name_path(node_id: int | str) -> str:
    return f"/api/v1/cluster/nodes/{segment(node_id)}/name"


def node_choose_path(node_id: int | str) -> str:
    return f"/api/v1/cluster/nodes/{segment(node_id)}/choose"


def node_grants_path(node_id: int | str) -> str:
    return f"/api/v1/cluster/nodes/{segment(node_id)}/grants"


def token_path(jti: str) -> str:
    return f"/api/v1/cluster/tokens/{segment(jti)}"


def token_nodes_path(jti: str) -> str:
    return f"/api/v1/cluster/tokens/{segment(jti)}/nodes"


def api_token_rotate_path(name: str) -> str:
    return f"/api/v1/cluster/api-tokens/{segment(name)}/rotate"


def api_token_path(name: str) -> str:
    return f"/api/v1/cluster/api-tokens/{segment(name)}"


def project_path(name: str) -> str:
    return f"/api/v1/projects/{segment(name)}"


def raft_peer_path(server_id: int | str) -> str:
    return f"/api/v1/raft/peers/{segment(server_id)}"


def value_path(key: str) -> str:
    return f"/api/v1/values/{segment(key)}"


def value_increment_path(key: str) -> str:
    return f"/api/v1/value-increment/{segment(key)}"


def value_expire_path(key: str) -> str:
    return f"/api/v1/value-expire/{segment(key)}"


def lock_path(lock: str) -> str:
    return f"/api/v1/locks/{segment(lock)}"


def service_path(name: str) -> str:
    return f"/api/v1/services/{workload_name('service', name)}"


def service_endpoints_path(name: str) -> str:
    return f"/api/v1/services/{workload_name('service', name)}/endpoints"


def service_logs_path(name: str) -> str:
    return f"/api/v1/services/{workload_name('service', name)}/logs"


def service_version_path(name: str, version: int | str) -> str:
    return f"/api/v1/services/{workload_name('service', name)}/versions/{segment(version)}"


def service_scale_path(name: str) -> str:
    return f"/api/v1/services/{workload_name('service', name)}/scale"


def service_restart_path(name: str) -> str:
    return f"/api/v1/services/{workload_name('service', name)}/restart"


def service_stop_path(name: str) -> str:
    return f"/api/v1/services/{workload_name('service', name)}/stop"


def service_start_path(name: str) -> str:
    return f"/api/v1/services/{workload_name('service', name)}/start"


def service_pause_path(name: str) -> str:
    return f"/api/v1/services/{workload_name('service', name)}/pause"


def service_resume_path(name: str) -> str:
    return f"/api/v1/services/{workload_name('service', name)}/resume"


def service_rollback_path(name: str) -> str:
    return f"/api/v1/services/{workload_name('service', name)}/rollback"


def service_rebalance_path(name: str) -> str:
    return f"/api/v1/services/{workload_name('service', name)}/rebalance"


def job_path(name: str) -> str:
    return f"/api/v1/jobs/{workload_name('job', name)}"


def job_logs_path(name: str) -> str:
    return f"/api/v1/jobs/{workload_name('job', name)}/logs"


def job_trigger_path(name: str) -> str:
    return f"/api/v1/jobs/{workload_name('job', name)}/trigger"


def job_cancel_path(name: str) -> str:
    return f"/api/v1/jobs/{workload_name('job', name)}/cancel"


def job_requeue_path(name: str) -> str:
    return f"/api/v1/jobs/{workload_name('job', name)}/requeue"


def job_retry_path(name: str) -> str:
    return f"/api/v1/jobs/{workload_name('job', name)}/retry"


def job_fetched_path(name: str) -> str:
    return f"/api/v1/jobs/{workload_name('job', name)}/fetched"


def application_path(name: str) -> str:
    return f"/api/v1/applications/{workload_name('application', name)}"


def application_releases_path(name: str) -> str:
    return f"/api/v1/applications/{workload_name('application', name)}/releases"


def application_rollback_path(name: str) -> str:
    return f"/api/v1/applications/{workload_name('application', name)}/rollback"


def source_path(name: str) -> str:
    return f"/api/v1/sources/{segment(name)}"


def artifact_path(sha256: str) -> str:
    return f"/api/v1/artifacts/{segment(sha256)}"


def artifact_offer_path(sha256: str) -> str:
    return f"/api/v1/artifacts/{segment(sha256)}/offer"


def volume_path(volume: str) -> str:
    return f"/api/v1/volumes/{segment(volume)}"


def volume_move_path(volume: str) -> str:
    return f"/api/v1/volumes/{segment(volume)}/move"


def volume_adopt_path(volume: str) -> str:
    return f"/api/v1/volumes/{segment(volume)}/adopt"


def secret_path(name: str) -> str:
    return f"/api/v1/secrets/{segment(name)}"
