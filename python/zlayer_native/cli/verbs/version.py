"""`zlayerd version`: versions of the package and of what it runs on."""

import importlib.metadata
import platform
from typing import TypedDict

from zlayer_native.cli import options, output
from zlayer_native.cli.output import Cell, Format
lazy from zlayer_native.model.version import COMMIT, VERSION

app = options.new_app()

#: Packages whose version matters when something on the wire or in a certificate is strange.
_PACKAGES = ("cryptography", "grpcio", "protobuf")


@app.command()
def version(output_format: options.Output = Format.TABLE) -> None:
    """Show the versions of zlayer-native and the software that it runs on.

    Example:
        zlayerd version -o json
    """
    installed = versions()
    output.show(output_format, installed, [installed["zlayer_native"]], lambda _: _print(installed))


class Versions(TypedDict):
    """The versions of the package, and of what it runs on."""

    zlayer_native: str
    commit: str | None
    python: str
    implementation: str
    system: str
    release: str
    machine: str
    packages: dict[str, str | None]


def versions() -> Versions:
    """Return the versions as a document."""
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


def _print(installed: Versions) -> None:
    output.facts(
        [
            ("zlayer-native", Cell(installed["zlayer_native"])),
            ("commit", Cell(installed["commit"])),
            ("python", Cell(f"{installed['implementation']} {installed['python']}")),
            (
                "system",
                Cell(f"{installed['system']} {installed['release']} {installed['machine']}"),
            ),
            *((name, Cell(_installed(name))) for name in _PACKAGES),
        ]
    )


def _installed(name: str) -> str | None:
    try:
        return importlib.metadata.version(name)
    except importlib.metadata.PackageNotFoundError:
        return None
