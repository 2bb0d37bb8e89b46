"""Runs the client's `apply` for `zlayerd apply`, `service apply` and `job apply`.

Importing this loads the models of the files, so verbs do that only when they run.
"""

import contextlib
import functools
from collections.abc import Callable, Generator, Sequence
from dataclasses import replace

import typer

from zlayer_native.cli import output
from zlayer_native.cli.following import backend_of, complete, each
from zlayer_native.cli.output import Format
from zlayer_native.cli.verbs.service import uploading
from zlayer_native.client.apply.applying import Outcome, apply_all, not_applied
from zlayer_native.client.apply.parts import ApplyOptions, Part
from zlayer_native.client.apply.releasing import Released, release
from zlayer_native.client.http.client import Api
from zlayer_native.errors import ZLayerError


def outcomes(api: Api, parts: Sequence[Part], apply_options: ApplyOptions) -> Generator[Outcome]:
    """Apply the services and jobs, and yield the outcome of each. Uploads have a progress bar."""
    apply_options = replace(apply_options, store=functools.partial(uploading.upload, api))
    return each(apply_all(backend_of(api), parts, apply_options))


def apply_as_release(
    api: Api, app: str, parts: Sequence[Part], apply_options: ApplyOptions, *, prune: bool
) -> Released:
    """Apply the services and jobs as one release of an application. Uploads have a progress bar."""
    apply_options = replace(apply_options, store=functools.partial(uploading.upload, api))
    return complete(release(backend_of(api), app, parts, apply_options, prune=prune))


def _describe_unapplied(failed: Outcome) -> str:
    """Name the services and jobs that were not applied because of a failure.

    They were never sent to the cluster, so `job retry` can't start them.
    """
    remaining = not_applied(failed.left)
    name = failed.part.name
    if failed.part.kind != "jobs":
        return remaining
    return f"{remaining}; once {name} has succeeded, apply the file again to run the rest"


def apply_sequentially(
    api: Api,
    parts: Sequence[Part],
    apply_options: ApplyOptions,
    output_format: Format,
    follow_up: Callable[[Outcome], None],
) -> None:
    """Apply services and jobs in turn. For JSON or YAML output, print the cluster's responses.

    `follow_up` gets each outcome before the next service or job is applied. If it fails, the error
    names those that were not applied.
    """
    answers: list[dict[str, object]] = []
    try:
        with contextlib.closing(
            outcomes(api, parts, replace(apply_options, on_packed=uploading.warn))
        ) as applied:
            for outcome in applied:
                answers.append({**outcome.answer})
                if apply_options.dry_run and (packed := outcome.part.shipment.artifact):
                    answers[-1]["artifact"] = uploading.dry_run_document(packed)
                    if not output.is_document(output_format) and output_format is not Format.NAME:
                        uploading.show_files(outcome.part.name, packed)
                try:
                    follow_up(outcome)
                except ZLayerError, typer.Exit:
                    if outcome.left and not apply_options.dry_run:
                        output.note(_describe_unapplied(outcome))
                    raise
    finally:
        if output.is_document(output_format) and answers:
            output.document(output_format, {"items": answers})
