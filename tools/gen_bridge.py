"""Generates `model/generated/` from the Rust types; `--check` fails if what is committed differs.

A development build of the core has the JSON schemas (`rust/zlayer-server/src/schema.rs`), and
datamodel-code-generator makes `TypedDict`s of them.
"""

import argparse
import json
import subprocess
import sys
import tempfile
from collections.abc import Iterator
from pathlib import Path
from typing import Any

import bridge_overloads
from bridge_schemas import REF, Definitions, Schema
from datamodel_code_generator import (
    DataModelType,
    InputFileType,
    LiteralType,
    PythonVersion,
    generate,
)

from zlayer_native import _native  # noqa: TID251

ROOT = Path(__file__).resolve().parent.parent
PACKAGE = "zlayer_native.model.generated"
OUT = ROOT / "python" / PACKAGE.replace(".", "/")

_NOTICE = "Generated from the Rust types by `make bridge`; never edited."


def _references(schema: Any) -> Iterator[Schema]:
    """Yield each part of a schema that refers to a definition."""
    if isinstance(schema, dict) and "$ref" in schema:
        yield schema
    elif isinstance(schema, dict | list):
        for part in schema.values() if isinstance(schema, dict) else schema:
            yield from _references(part)


def modules(core: dict[str, Any]) -> Iterator[tuple[str, str]]:
    """Yield the name and the source of each module. A type is in the first one that needs it."""
    definitions = Definitions(core["read"], core["written"]).by_name
    homes: dict[str, str] = {}
    for module, docstring, roots in core["modules"]:
        own: dict[str, Schema] = {}
        waiting = list(roots)
        if module == "admin":
            responses = _references([schema for _, schema in core["responses"]])
            waiting += (reference["$ref"].removeprefix(REF) for reference in responses)
        while waiting:
            name = waiting.pop(0)
            if name in homes:
                continue
            homes[name], own[name] = module, definitions[name]
            for reference in _references(own[name]):
                used = reference["$ref"].removeprefix(REF)
                if homes.get(used, module) == module:
                    waiting.append(used)
                else:
                    del reference["$ref"]
                    reference.update(
                        type="object", customTypePath=f"{PACKAGE}.{homes[used]}.{used}"
                    )
        yield module, _source(own, docstring)
    yield "overloads", bridge_overloads.source(core["responses"], homes, PACKAGE, _NOTICE)
    yield "constants", _constants()
    yield "__init__", f'"""The types of what crosses the bridge.\n\n{_NOTICE}\n"""\n'


def _constants() -> str:
    """Return the core's values that the client needs, which runs without the core."""
    keys = json.loads(_native.spec_keys())
    ranges = {key: tuple(both) for key, both in keys["limits"].items()}
    return (
        f'"""Values of the core.\n\n{_NOTICE}\n"""\n\n'
        f"#: Of the package.\nVERSION = {_native.version()!r}\n"
        f"#: What every way into the cluster goes by.\nLIMITS = {dict(_native.limits())!r}\n"
        "#: A job's spec with every default.\n"
        f"SPEC_DEFAULTS: dict[str, object] = {keys['defaults']!r}\n"
        f"#: The least and the most value of a job's whole numbers.\nSPEC_LIMITS = {ranges!r}\n"
    )


def _source(definitions: dict[str, Schema], docstring: str) -> str:
    source = generate(
        json.dumps({"$defs": definitions}),
        input_file_type=InputFileType.JsonSchema,
        output_model_type=DataModelType.TypingTypedDict,
        target_python_version=PythonVersion.PY_311,
        custom_file_header=f'"""{docstring}\n\n{_NOTICE}\n"""',
        formatters=[],
        disable_future_imports=True,  # Annotations as text make the import slower and larger.
        enum_field_as_literal=LiteralType.All,
        keep_enum_literal_aliases=True,
        skip_root_model=True,
        use_closed_typed_dict=False,  # It would import typing_extensions.
        use_field_description=True,
        use_schema_description=True,
        use_single_line_docstring=True,
        use_tuple_for_fixed_items=True,
        use_type_alias=True,
    )
    return str(source)


def _formatted(core: dict[str, Any]) -> dict[str, str]:
    """Return the text of each file, by name."""
    with tempfile.TemporaryDirectory() as folder:
        for module, source in modules(core):
            Path(folder, f"{module}.py").write_text(source)
        for command in (["check", "--select", "I,F401", "--fix-only"], ["format"]):
            ruff = [sys.executable, "-m", "ruff", *command, "--quiet", "--no-cache"]
            subprocess.run([*ruff, "--config", "pyproject.toml", folder], check=True, cwd=ROOT)
        return _files(Path(folder))


def _files(folder: Path) -> dict[str, str]:
    return {path.name: path.read_text() for path in folder.glob("*.py")}


def main() -> int:
    """Return the process's exit code."""
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--check", action="store_true", help="write nothing, fail on a difference")
    check = parser.parse_args().check
    if not hasattr(_native, "bridge_schemas"):
        sys.exit("only a development build of the core has the schemas: run `make build`")
    wanted, found = _formatted(json.loads(_native.bridge_schemas())), _files(OUT)
    stale = sorted(name for name in wanted | found if wanted.get(name) != found.get(name))
    if check and stale:
        sys.exit(
            f"{OUT.name}/ differs from the Rust types in {', '.join(stale)}: run `make bridge`"
        )
    OUT.mkdir(exist_ok=True)
    for name in stale:
        if name in wanted:
            (OUT / name).write_text(wanted[name])
        else:
            (OUT / name).unlink()
    return 0


if __name__ == "__main__":
    sys.exit(main())
