"""Converts a container's Traefik labels to a `route`."""

import re

from zlayer_native.client.generated import documents as api
from zlayer_native.compose.draft import Draft
from zlayer_native.compose.ports import Ports

_RULE = re.compile(r"traefik\.http\.routers\.([^.]+)\.rule")
_PORT = re.compile(r"traefik\.http\.services\.[^.]+\.loadbalancer\.server\.port", re.IGNORECASE)
_HOST = r"Host\(`[A-Za-z0-9.-]+`(?:,`[A-Za-z0-9.-]+`)*\)"
_HOSTS = rf"{_HOST}(?:\|\|{_HOST})*"
_PATH = r"PathPrefix\(`(?P<path>/[A-Za-z0-9._~/-]*)`\)"
#: The rules that a route can express, without their spaces. `&&` binds more tightly than `||`.
_SIMPLE = re.compile(rf"{_HOSTS}|(?:{_HOST}|\({_HOSTS}\))(?:&&{_PATH})?")
#: The usual names of Traefik's entry points for the ports 80 and 443.
_PUBLIC_ENTRY = re.compile(r"(?i)(web|https?|public|external)?[-_]?(secured?|insecure|tls|ssl)?")


def carry_over(draft: Draft, ports: Ports, taken: set[tuple[str, str]]) -> None:
    """Set `route`, and note the other labels. `taken` has the hosts and paths of other routes."""
    by_key = {key: draft.take(key) or {} for key in ("labels", "deploy.labels")}
    labels = {**by_key["labels"], **by_key["deploy.labels"]}
    is_enabled = labels.pop("traefik.enable", "true").lower() != "false" and not draft.is_job
    routers = [match[1] for key in labels if (match := _RULE.fullmatch(key))]
    # The router for HTTP usually only redirects to that for HTTPS.
    routers.sort(key=lambda item: not any(f"routers.{item}.tls" in key for key in labels))
    for router in routers if is_enabled else ():
        if _is_restricted(labels, router):
            reason = "the ingress would serve it to everyone, and its router is restricted"
            draft.note("labels", f"the route {router} is left out, because {reason}")
        elif route := _route(draft, labels, f"traefik.http.routers.{router}", ports, taken):
            draft.document["route"] = route
            break
    for key, declared in by_key.items():
        _note_left_out(draft, key, labels.keys() & declared.keys())


def _is_restricted(labels: dict[str, str], router: str) -> bool:
    """Whether a router has only unusual entry points, or TLS options, as for client logins."""
    prefix = f"traefik.http.routers.{router}.".lower()
    settings = {key.lower().removeprefix(prefix): value for key, value in labels.items()}
    entries = settings.get("entrypoints", "web").split(",")
    is_public = any(_PUBLIC_ENTRY.fullmatch(entry.strip()) for entry in entries)
    return not is_public or settings.get("tls.options", "default") != "default"


def _note_left_out(draft: Draft, key: str, labels: set[str]) -> None:
    if names := sorted(label for label in labels if label.startswith("traefik.")):
        advice = "a `route` has hosts, a path and middlewares, and the ingress has the certificates"
        draft.note(key, f"{', '.join(names)}: left out; {advice}")
    if len(labels) > len(names):
        draft.note(key, "left out; services have no labels, so programs that read them find none")


def _route(
    draft: Draft, labels: dict[str, str], router: str, ports: Ports, taken: set[tuple[str, str]]
) -> api.Route | None:
    """Convert one Traefik router to a route and remove its labels; None if that is not possible."""
    rule = _SIMPLE.fullmatch(labels[f"{router}.rule"].replace(" ", ""))
    stated = [key for key in labels if _PORT.fullmatch(key) and labels[key].isdigit()]
    if service := labels.get(f"{router}.service"):
        stated = [key for key in stated if key.split(".")[3] == service]
    numbers = [int(labels[key]) for key in stated] or [*draft.block("ports").values()]
    if rule is None or len(numbers) != 1 or "@" in (service or ""):
        return None
    hosts, path = re.findall(r"`([^`/]+)`", rule[0]), (rule["path"] or "").rstrip("/") or "/"
    places = {(host.lower(), path) for host in hosts}
    if places & taken or not (port := ports.add(draft, numbers[0], is_stated=True)):
        return None
    taken |= places
    for key in (f"{router}.rule", f"{router}.service", *stated):
        labels.pop(key, None)
    route: api.Route = {"host": hosts if hosts[1:] else hosts[0]}
    if path != "/":
        route["path"] = path
    route["port"] = port
    # Keep the middlewares. Until they are defined the route answers 503, which is better than
    # serving a site without its login.
    if listed := labels.pop(f"{router}.middlewares", ""):
        names = [item.strip().removesuffix("@docker") for item in listed.split(",") if item.strip()]
        route["middlewares"] = names
        advice = "define them in the file that the ingress's --middlewares names"
        draft.note("labels", f"the route has the middlewares {', '.join(names)}: {advice}")
    return route
