"""The library's `apply`, with the errors and the progress bar of the command line."""

from __future__ import annotations

import contextlib
from collections.abc import Iterator
from typing import Any

from zlayer_native.cli.following import each
from zlayer_native.cli.verbs.service import uploading
from zlayer_native.client.http.client import Api
from zlayer_native.client.library.application import apply_all
from zlayer_native.client.remote.backend import RemoteBackend
from zlayer_native.model.applications.sources import Sources
from zlayer_native.model.packing.packing import Packed


class _Backend(RemoteBackend):
    def __init__(self, api: Api, force: bool) -> None:
        super().__init__(api)
        self._force = force

    @contextlib.contextmanager
    def errors(self) -> Iterator[None]:
        yield  # Exit codes and hints go by the API's own errors.

    async def admit(self, size: int) -> None:
        await RemoteBackend(self.api).admit(size)

    async def store(self, packed: Packed) -> None:
        uploading.upload(self.api, "apply", packed)


def changes(
    api: Api, sources: Sources, message: str, *, dry_run: bool, force: bool
) -> Iterator[dict[str, Any]]:
    """Yield the fields of each `Applied`."""
    for one in each(apply_all(_Backend(api, force), sources, message, dry_run=dry_run)):
        yield {**vars(one), "notes": [*one.notes]}
