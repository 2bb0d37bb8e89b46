"""`--pull`: look up the tags of images again, also those with `pull: once`."""

from collections.abc import Iterable

from zlayer_native.client.apply.parts import Part


def pull_again(parts: Iterable[Part]) -> None:
    """Remove `pull` from the declarations. It is part of the request, not of the stored spec."""
    for part in parts:
        workload = part.workload.model_copy(update={"pull": "always"})
        workload.model_fields_set.discard("pull")
        part.shipment = part.shipment._replace(workload=workload)
