"""`zlayerd version`: versions of the package and of what it runs on."""

from __future__ import annotations

import importlib.metadata
import platform

from zlayer_native.cli import options, output
from zlayer_native.cli.output import Cell, Format

app = options.new_app()

#: Packages whose version matters when something on the wire or in a certificate is strange.
_PACKAGES = ("cryptography", "grpcio", "httpx", "protobuf")


@app.command()
def version(form: options.Output = Format.TABLE) -> None:
    """Show the versions of zlayer-native and the software that it runs on.

    Example:
        zlayerd version -o json
    """
    found = versions()
    output.show(form, found, [found["zlayer_native"]], lambda _: _print(found))


def versions() -> dict[str, object]:
    """Return the versions as a document."""
    from zlayer_native.model.version import COMMIT, VERSION

    return {
        "zlayer_native": VERSION,
        "commit": COMMIT or None,
        "python": platform.python_version(),
        "implementation": platform.python_implementation(),
        "system": platform.system(),
        "release": platform.release(),
        "machine": platform.machine(),
        "packages": {name: _installed(name) for name in _PACKAGES},
    }


def _print(found: dict[str, object]) -> None:
    output.facts(
        [
            ("zlayer-native", Cell(found["zlayer_native"])),
            ("commit", Cell(found["commit"])),
            ("python", Cell(f"{found['implementation']} {found['python']}")),
            ("system", Cell(f"{found['system']} {found['release']} {found['machine']}")),
            *((name, Cell(_installed(name))) for name in _PACKAGES),
        ]
    )


def _installed(name: str) -> str | None:
    try:
        return importlib.metadata.version(name)
    except importlib.metadata.PackageNotFoundError:
        return None
