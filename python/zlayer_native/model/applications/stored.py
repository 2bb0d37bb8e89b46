"""Checks services and jobs that the cluster already has against today's refusals."""

from collections.abc import Mapping
from typing import Any

from zlayer_native.model.jobs.declaration import Job
from zlayer_native.model.services.declaration import Service
from zlayer_native.model.services.refusals import refusals


def stored_refusals(spec: Mapping[str, Any]) -> list[str]:
    """Return why the next apply of a stored service or job would be refused, one line each.

    `spec` is the declaration as the API shows it to the scope `operate`.
    """
    workload = (Job if spec.get("kind") == "job" else Service)(**spec)
    return [f"{key}: {reason}" for key, reason in refusals(workload)]
