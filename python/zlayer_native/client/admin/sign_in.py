"""Links that sign a browser in to the dashboard."""

from typing import TypedDict

from zlayer_native.client.http.client import Api
lazy from zlayer_native.client.generated.documents import NewSignInCode


class DashboardLink(TypedDict):
    """A single-use URL, and when it expires."""

    url: str
    expires_ms: int


def dashboard_link(api: Api, ttl_secs: int, *, read_only: bool) -> DashboardLink:
    """Return a `url` that works once, and when it expires as `expires_ms`."""
    request: NewSignInCode = {"scope": "read" if read_only else "operate", "ttl_secs": ttl_secs}
    created = api.sign_in_new_code(request)
    query = "".join(f"?{key}={name}" for key, name in api.project_query.items())
    return {
        "url": f"{api.url}/ui/{query}#code={created['code']}",
        "expires_ms": created["expires_ms"],
    }
