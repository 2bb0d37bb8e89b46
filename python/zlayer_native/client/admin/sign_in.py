"""Links that sign a browser in to the dashboard."""

from __future__ import annotations

from typing import Any

from zlayer_native.client.http.client import Api


def dashboard_link(api: Api, ttl_secs: int, *, read_only: bool) -> dict[str, Any]:
    """Return a `url` that works once, and when it expires as `expires_ms`."""
    wanted = {"scope": "read" if read_only else "operate", "ttl_secs": ttl_secs}
    made = api.post("/api/v1/sign-in/codes", wanted)
    query = "".join(f"?{key}={name}" for key, name in api.project_query.items())
    return {"url": f"{api.url}/ui/{query}#code={made['code']}", "expires_ms": made["expires_ms"]}
