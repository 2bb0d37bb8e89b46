"""Changes several secrets atomically, and finds the services and jobs that use them."""

import base64
from collections.abc import Collection, Iterable, Mapping

from zlayer_native.errors import InvalidRequest
lazy from zlayer_native.client.generated.documents import SecretsStored, SecretSummary, ServiceShown
lazy from zlayer_native.client.http.client import Api

#: Maximum number and total size of the secrets in one change. The core has the same limits.
AT_ONCE_MAX, AT_ONCE_BYTES_MAX = 64, 256 * 1024


def check_amount(values: Mapping[str, bytes]) -> None:
    """Raise `InvalidRequest` if there are no secrets, or more than one change allows."""
    size = sum(map(len, values.values()))
    if not 1 <= len(values) <= AT_ONCE_MAX or size > AT_ONCE_BYTES_MAX:
        raise InvalidRequest(
            f"one step changes 1 to {AT_ONCE_MAX} secrets of at most {AT_ONCE_BYTES_MAX:,} bytes in"
            f" all, got {len(values)} with {size:,}",
            code="invalid",
        )


def put_together(api: Api, values: Mapping[str, bytes]) -> SecretsStored:
    """Store all of these secrets or none, and return the server's answer."""
    check_amount(values)
    encoded = {name: base64.b64encode(value).decode() for name, value in values.items()}
    return api.secrets_put_many({"values": encoded})


def users_of(
    listed: Iterable[SecretSummary], names: Collection[str]
) -> tuple[list[str], list[str]]:
    """Return the services, and the jobs, that use any of these secrets."""
    matching = [item for item in listed if item["name"] in names]
    jobs = {job for item in matching for job in item.get("jobs", ())}
    return sorted({user for item in matching for user in item["services"]} - jobs), sorted(jobs)


def awaited_version(service: ServiceShown, restarted: Collection[str]) -> int:
    """Return the service version with the new secret values; 0 if its rollout was abandoned.

    A service that is not in `restarted` already had the values, even if its last update was rolled
    back.
    """
    is_given_up = service["name"] in restarted and service["phase"] not in ("rolling", "done")
    return 0 if is_given_up else service["version"]
