"""Finds out that an application is as declared, without loading the models of its files.

The servers judge the documents as they are written. Whatever they refuse, or call a change, takes
the full way, which reports it with its line.
"""

from __future__ import annotations

import base64
import functools
import json
import re
from pathlib import Path
from typing import Any

from zlayer_native.client.http import artifacts
from zlayer_native.client.http.client import Api
from zlayer_native.client.http.paths import workload_path
from zlayer_native.errors import ApiError, ConfigError, Unreachable
from zlayer_native.model.applications.order import in_order
from zlayer_native.model.applications.sources import Sources
from zlayer_native.model.documents.documents import Document
from zlayer_native.model.readers.builder import SOURCE_BYTES_MAX
from zlayer_native.model.reporting.origins import UntypedText
from zlayer_native.model.workload.inputs import pack_inputs, read_inputs

#: Plain scalars that a key of any type reads as it reads their text.
_TYPED = re.compile(r"true|false|0|-?[1-9][0-9]{0,14}")


def if_unchanged(api: Api, sources: Sources) -> list[dict[str, Any]] | None:
    """Return the fields of each `Applied` if there is nothing to do, and else None."""
    if sources.problems:
        return None
    found: dict[str, dict[str, Any]] = {}
    needs = {}
    try:
        for document in sources.documents:
            body, warnings = _body(api, sources, document)
            name, kind = (
                str(body.get("name", "")),
                "job" if body.get("kind") == "job" else "service",
            )
            answer = api.put(workload_path(f"{kind}s", name), body, {"dry_run": "true"})
            if name in found or not answer.get("up_to_date"):
                return None
            found[name] = {"name": name, "kind": kind, "action": "unchanged"}
            found[name] |= {key: answer.get(key) for key in ("version", "revision", "run")}
            found[name] |= {"notes": [*warnings, *answer["notes"]], "diff": ""}
            wanted = body.get("needs") or []
            needs[name] = wanted if isinstance(wanted, list) else [wanted]
        return [found[name] for name in in_order(needs)]
    except Unreachable:
        raise
    except (ApiError, ConfigError, OSError, ValueError):
        return None


def _body(api: Api, sources: Sources, document: Document) -> tuple[dict[str, Any], list[str]]:
    """Return a document without local paths, and the warnings about its artifact."""
    body, folder, warnings = _typed(document.data), Path(document.path).parent, []
    if isinstance(path := body.get("artifact"), str):
        packed = sources.pack((folder / path).absolute(), functools.partial(artifacts.admit, api))
        body["artifact"] = {"sha256": packed.sha256, "size": packed.size, "name": packed.name}
        warnings = [*packed.warnings]
    # Not a pipe, which can be read only once.
    if (
        isinstance(path := body.get("each"), str)
        and "count" not in body
        and (folder / path).is_file()
    ):
        body |= pack_inputs(read_inputs(folder / path))[0]
    for source in body["files"].values() if isinstance(body.get("files"), dict) else ():
        if isinstance(source, dict) and (folder / str(source.get("from", ""))).is_file():
            with (folder / str(source.pop("from"))).open("rb") as file:
                source["base64"] = base64.b64encode(file.read(SOURCE_BYTES_MAX)).decode()
    return body, warnings


def _typed(value: Any) -> Any:
    if isinstance(value, dict):
        # A mask is octal as text.
        return {key: one if key == "umask" else _typed(one) for key, one in value.items()}
    if isinstance(value, list):
        return [*map(_typed, value)]
    return (
        json.loads(value) if isinstance(value, UntypedText) and _TYPED.fullmatch(value) else value
    )
