"""`--pull`: look up the tags of images again, also those with `pull: once`."""

from __future__ import annotations

from collections.abc import Iterable

from zlayer_native.client.apply.parts import Part


def pull_again(parts: Iterable[Part]) -> None:
    """Take `pull` out of the declarations. It belongs to a request, and to no version."""
    for part in parts:
        workload = part.workload.model_copy(update={"pull": "always"})
        workload.model_fields_set.discard("pull")
        part.shipment = part.shipment._replace(workload=workload)
