"""Compares a part with what the cluster has."""

import contextlib
from collections.abc import AsyncGenerator, Sequence
from typing import Any

from zlayer_native.client.apply.apply_backend import ApplyBackend
from zlayer_native.client.apply.parts import Part
from zlayer_native.client.apply.shipping import Shipper
from zlayer_native.client.following.read_backend import find
from zlayer_native.errors import ZLayerError
from zlayer_native.model.applications.diff import difference
from zlayer_native.model.jobs.declaration import Job
from zlayer_native.model.jobs.spec import job_declaration_of, job_to_spec
from zlayer_native.model.services.spec import normalized
from zlayer_native.model.workload.private_parts import masked_keys

#: Keys that the servers fill in, from the project or a registry. Only the servers can tell whether
#: these have changed.
_COMPLETED = ("user", "select", "priority", "image", "place", "resources", "timeout")


async def differences(
    backend: ApplyBackend, parts: Sequence[Part]
) -> AsyncGenerator[tuple[Part, list[str]]]:
    """Pack each part, and yield it with the lines of its diff, including default values."""
    shipper = Shipper(backend)
    for part in parts:
        part.current = await find(backend, part.kind, part.name)
        await shipper.prepare(part)
        lines = await diff_lines(backend, part, with_defaults=True)
        if part.if_changed and not _only_scales(lines):
            part.shipment, part.if_changed = part.if_changed, None
            lines = await diff_lines(backend, part, with_defaults=True)
        yield part, lines


def _only_scales(lines: list[str]) -> bool:
    return all(line[1:].startswith("replicas:") for line in lines[2:] if line[:1] in "+-")


async def diff_lines(backend: ApplyBackend, part: Part, *, with_defaults: bool) -> list[str]:
    """Return the diff between the cluster's declaration and that of a packed part.

    For a new service or job, default values are shown only if `with_defaults` is set.
    """
    own: Any = part.workload
    current, label = part.current, f"{own.name} ({part.origin.name if part.places else 'given'})"
    if current is None and not with_defaults:
        new = own.model_dump(mode="json", exclude_unset=True)
        return difference({}, new, ("/dev/null", label))
    is_job = isinstance(own, Job)
    new = job_declaration_of(own.name, job_to_spec(own)) if is_job else normalized(own)
    spec, version = (current["spec"], current["version"]) if current else ({}, "none")
    if hidden := masked_keys(spec):
        raise ZLayerError(
            f"{own.name} can't be compared, because your token may not read {hidden[0]}: use a"
            " token of scope operate"
        )
    # Without `replicas`, a service keeps its replica count.
    old = {key: value for key, value in spec.items() if key != "replicas" or key in new}
    for key in (key for key in _COMPLETED if key in old and old[key] != new.get(key)):
        # If this dry run fails, the diff shows the key as changed.
        with contextlib.suppress(ZLayerError):
            alone = await backend.apply(type(own)(**{**old, key: new.get(key)}), True, None)
            new |= {key: old[key]} if alone["version"] == version else {}
    return difference(old, new, (f"{own.name} (cluster, version {version})", label))
