"""Pins the tag of an image to its digests, before a declaration becomes a version."""

import asyncio
import random
import time
from collections.abc import Iterator
from dataclasses import dataclass, field
from typing import Any, cast

from zlayer_native._bridge.documents import parse
from zlayer_native.api.operations.opening import open_stream
from zlayer_native.errors import InvalidRequest, Refused, Unreachable
from zlayer_native.model.scalars.image_reference import IMAGE_LOOKUP_SECS
lazy from zlayer_native._bridge.server import Server
lazy from zlayer_native.model.applications.submission import Submission
lazy from zlayer_native.model.workload.workload import Workload

#: Maximum number of nodes that are tried in turn.
_NODES_MAX = 3
_ADVICE = (
    "nothing was changed. With `pull: once` and without --pull, an image that was applied before"
    " needs no look-up; neither does a reference with @sha256:DIGEST"
)

#: Seconds for which the requests of one apply share a look-up, and how many look-ups are kept.
_SHARED_SECS, _SHARED_MAX = 600.0, 1000


@dataclass
class _Lookup:
    """The digests of one tag for one apply. The first request to hold the lock looks them up."""

    lock: asyncio.Lock = field(default_factory=asyncio.Lock)
    digests: dict[str, str] | None = None
    started: float = field(default_factory=time.monotonic)


#: By apply, caller, project, reference and secret; the oldest first.
_lookups: dict[tuple[object, ...], _Lookup] = {}


def _shared_lookup(*key: object) -> _Lookup:
    for oldest_key, oldest in [*_lookups.items()]:
        if len(_lookups) < _SHARED_MAX and time.monotonic() - oldest.started < _SHARED_SECS:
            break
        _lookups.pop(oldest_key, None)
    return _lookups.setdefault(key, _Lookup())


async def keep_digests(core: Server, declared: Workload, spec: Any) -> None:
    """With `pull: once`, reuse the digests that the service or job has for the same image."""
    image = spec.get("image")
    if declared.pull != "once" or not image or image["digests"]:
        return
    await core.read_barrier()
    current = core.service_spec(declared.name, 0)
    previous = parse(current).get("image") if current is not None else None
    if previous and previous["reference"] == image["reference"]:
        image["digests"] = previous["digests"]


async def pin_image(core: Server, spec: Any, actor: str, submission: Submission) -> None:
    """Add digests to an image that has none. A node that could run it queries the registry.

    A tag is looked up once for an apply, so its dry run and all of its parts get the same digests.

    Raises:
        InvalidRequest: the registry has no such image for these nodes, or refuses the login.
        Refused: no node could query the registry.
    """
    image = spec.get("image")
    if not image or image["digests"] or "@" in image["reference"]:
        return
    await core.read_barrier()
    name, secret = image["reference"], image["secret"]
    login = secret and await core.open_secret(secret)
    if secret and not login:
        reason = (
            f"there is no secret {secret} with a login: `zlayerd secret put {secret}` stores one"
        )
        raise InvalidRequest(f"image_secret: {reason}", code="invalid")
    if not (nodes := _eligible_nodes(core, spec["place"])):
        raise _unresolved_image_error(
            f"no ready node that could run {name} has Podman and crun: install both and restart the"
            " daemon, whose log says what it lacks"
        )
    lookup = _shared_lookup(submission.id, actor, core.scope, name, secret)
    try:
        async with asyncio.timeout(IMAGE_LOOKUP_SECS), lookup.lock:
            if lookup.digests is None:
                lookup.digests = await _ask_nodes(core, nodes, actor, name, login)
    except TimeoutError:
        reason = f"the registry of {name} did not answer within {IMAGE_LOOKUP_SECS} s"
        raise _unresolved_image_error(reason) from None
    image["digests"] = {**lookup.digests}
    _check_architectures(core, image, spec["place"])


async def _ask_nodes(
    core: Server, nodes: list[Any], actor: str, reference: str, login: object
) -> dict[str, str]:
    """Return the digests of a tag by architecture, from the first node that can look it up."""
    reason = ""
    for node in random.sample(nodes, min(len(nodes), _NODES_MAX)):
        try:
            with await open_stream(core, node["id"], "image", actor) as stream:
                await stream.send({"image": reference, "login": login})
                return dict((await stream.receive())[0]["digests"])
        except (Refused, Unreachable) as error:
            if error.code == "invalid":
                raise InvalidRequest(f"image: {error}", code="invalid") from None
            reason = f"node {node['name']} can't look the tag up: {error}"
    raise _unresolved_image_error(reason)


def _unresolved_image_error(reason: str) -> Refused:
    return Refused(f"image: {reason}; {_ADVICE}", code="image_unresolved")


def _check_architectures(core: Server, image: Any, place: Any) -> None:
    """Reject an image that no node can run, unless `arch` says to wait for such a node."""
    seen = set()
    for page in _node_pages(core):
        seen |= {node["inventory"]["arch"] for node in page if node["inventory"]}
        if place["arch"] or seen & image["digests"].keys():
            return
    built, present = " and ".join(image["digests"]), " and ".join(sorted(seen))
    raise InvalidRequest(
        f"image: {image['reference']} is built for {built}, and the nodes are {present}:"
        " build it for them, or set arch in its file to wait for such a node",
        code="invalid",
    )


def _node_pages(core: Server, **query: Any) -> Iterator[list[Any]]:
    after = 0
    while page := parse(core.nodes(cast("Any", query | {"after_id": after})))["items"]:
        yield page
        after = page[-1]["id"]


def _eligible_nodes(core: Server, place: Any) -> list[Any]:
    """Return some nodes that could run the service. No other node may see its registry login."""
    selector = ",".join(filter(None, (place["selector"], _project_selector(core))))
    for page in _node_pages(core, states=["Ready"], selector=selector):
        eligible = [
            node
            for node in page
            if (inventory := node["inventory"]) and inventory.get("containers") == "images"
        ]
        if eligible := [node for node in eligible if place.get("node") in (None, node["id"])]:
            return eligible
    return []


def _project_selector(core: Server) -> str:
    """Return the selector of the project that this view of the core is limited to, if any."""
    name = getattr(core, "project", None)
    return parse(core.projects(name))["items"][0]["settings"]["select"] if name else ""
