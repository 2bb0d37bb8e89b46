"""Compose's answers, recorded or written by hand in its form."""

import dataclasses
import json
from pathlib import Path
from typing import Any

from zlayer_native.compose.choices import Choices
from zlayer_native.compose.importing import Imported, import_project
from zlayer_native.compose.reading import Project

SAMPLE = Path(__file__).with_name("sample")


def recorded() -> Project:
    """What Compose says about the sample."""
    text = (SAMPLE / "recorded.json").read_text().replace("FOLDER", SAMPLE.as_posix())
    return Project(**json.loads(text), folder=SAMPLE)


def record(project: Project) -> None:
    """Writes the recording, after a change of the sample."""
    fields = {key: one for key, one in dataclasses.asdict(project).items() if key != "folder"}
    text = json.dumps(fields, indent=1).replace(str(SAMPLE), "FOLDER")
    (SAMPLE / "recorded.json").write_text(f"{text}\n")


def imported(
    services: dict[str, Any], folder: Path = SAMPLE, after: Imported | None = None, **top: Any
) -> Imported:
    """Imports services, which by default have the image `app` and always restart.

    `after` is the import before an edit.
    """
    services = {
        name: {"image": "app", "restart": "always", **keys} for name, keys in services.items()
    }
    model = {"name": "shop", "services": services, **top}
    return import_project(
        Project(model, model, folder),
        folder,
        is_private=False,
        choices=Choices(outbound=[*services]),
        earlier=after.holders if after else {},
    )


def by_name(result: Imported) -> dict[str, dict[str, Any]]:
    return {one["name"]: one for one in result.documents}


def named(result: Imported) -> set[str]:
    """The keys that have a note, with their subjects."""
    return {line.partition(": ")[0] for line in result.notes}
