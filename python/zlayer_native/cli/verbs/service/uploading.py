"""Shows what an artifact contains, and uploads it with a progress bar on a terminal."""

from typing import TypedDict
lazy import tarfile

from zlayer_native.cli import output
from zlayer_native.cli.following import backend_of
from zlayer_native.cli.output.transfer import transfer_bar
from zlayer_native.client.http.client import Api
from zlayer_native.model.text import text
lazy from zlayer_native.model.packing.packing import Packed


class _File(TypedDict):
    path: str
    size: int


class DryRunDocument(TypedDict):
    """An artifact that a dry run would have uploaded."""

    sha256: str
    size: int
    name: str
    files: list[_File]
    warnings: list[str]


def warn(label: str, packed: Packed) -> None:
    """Print what the user should know about the files that were chosen."""
    for warning in packed.warnings:
        output.note(f"{label}: warning: {warning}")


def dry_run_document(packed: Packed) -> DryRunDocument:
    """Return the document of a dry run: files, links, and the folders that are empty."""
    parents = {entry.name.rpartition("/")[0] for entry in packed.entries}
    files: list[_File] = [
        {"path": entry.name + ("/" if entry.kind == tarfile.DIRTYPE else ""), "size": entry.size}
        for entry in packed.entries
        if entry.name not in parents
    ]
    return {
        "sha256": packed.sha256,
        "size": packed.size,
        "name": packed.name,
        "files": files,
        "warnings": [*packed.warnings],
    }


def show_files(label: str, packed: Packed) -> None:
    """Print what would be sent, a line for each file."""
    files = dry_run_document(packed)["files"]
    count = f"{len(files)} {'entry' if len(files) == 1 else 'entries'}"
    facts = f"{count}, {text.size(packed.size)}, sha256 {packed.sha256[:12]}"
    output.plain_line(f"{label}: would send {packed.source} ({facts})")
    for file in files:
        output.plain_line(f"{text.size(file['size']):>8}  {file['path']}")


async def upload(api: Api, label: str, packed: Packed) -> None:
    """Upload an artifact unless the cluster has it, and say so."""
    with transfer_bar() as show:

        def on_progress(sent: int) -> None:
            show(f"{label}: {'uploading' if sent < packed.size else 'storing'}", sent, packed.size)

        was_sent = await backend_of(api).store(packed, on_progress)
    if was_sent:
        size = text.size(packed.size)
        short = packed.sha256[:12]
        output.note(f"{label}: uploaded {packed.source} ({size}, sha256 {short})")
