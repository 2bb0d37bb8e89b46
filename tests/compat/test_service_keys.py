"""A key of the service file that no release has is set by a golden spec of a later feature level.

The core's tests hold the other half: each golden spec has the level of its file, and a released
level gets no further keys.
"""

import json
import lzma
import typing
from collections.abc import Iterator
from typing import Any

from pydantic import BaseModel

from tests.builds import RECORDED, ROOT
from zlayer_native.model.services import declaration_of, to_spec
from zlayer_native.model.services.declaration import Service

LEVELS = ROOT / "rust/zlayer-core/src/feature_level"
#: Keys that the client, or the server which takes the request, acts on. They reach no field of the
#: spec, so they have no level.
OF_THE_REQUEST = {".pull", ".image_build", ".allow_plaintext"}


def keys(annotation: Any, above: str = "") -> Iterator[str]:
    if isinstance(annotation, type) and issubclass(annotation, BaseModel):
        for name, field in annotation.model_fields.items():
            yield (key := f"{above}.{field.alias or name}")
            yield from keys(field.annotation, key)
    for inner in typing.get_args(annotation):
        yield from keys(inner, above)


def values(value: Any, key: str = "") -> Iterator[tuple[str, str]]:
    yield key, json.dumps(value)
    if isinstance(value, dict):
        for name, inner in value.items():
            # The names of volumes are the user's own; the keys of each one are not.
            is_volume = key == ".volumes"
            for part, one in inner.items() if is_volume else [(name, inner)]:
                yield from values(one, f"{key}.{part}")
    elif isinstance(value, list):
        for inner in value:
            yield from values(inner, key)


def shown(files: str) -> set[tuple[str, str]]:
    """Returns the keys and values that some golden specs have in the form of the service file."""
    lines = [
        line for file in LEVELS.glob(f"golden/{files}") for line in file.read_text().splitlines()
    ]
    return {pair for line in lines for pair in values(declaration_of("a", None, json.loads(line)))}


def without_a_level(model: type[BaseModel]) -> list[str]:
    surfaces = (path.read_bytes() for path in RECORDED.glob("*/surface.txt.xz"))
    recorded = {fact for data in surfaces for fact in lzma.decompress(data).decode().splitlines()}
    released = {fact.replace("[]", "").replace(".*", "") for fact in recorded}
    later = {key for key, _ in shown("specs-level-*.jsonl") - shown("specs-level-2.jsonl")}
    # The parts of a new key have its level.
    new = {key for key in keys(model) if f"service-file {key}" not in released}
    return sorted(key for key in new - later - OF_THE_REQUEST if key.rpartition(".")[0] not in new)


def test_every_key_has_a_feature_level() -> None:
    assert without_a_level(Service) == [], "see rust/zlayer-core/src/feature_level/spec_levels.rs"


def test_pull_reaches_no_spec() -> None:
    keys: Any = {"name": "db", "image": "postgres:17"}
    assert to_spec(Service(**keys, pull="once")) == to_spec(Service(**keys))


def test_a_planted_key_is_reported() -> None:
    class Planted(Service):
        planted: bool = False

    assert without_a_level(Planted) == [".planted"]
