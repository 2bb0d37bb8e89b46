"""The wheel to install, and the checks of it that need no machine."""

import base64
import io
import re
import zipfile
import zlib
from dataclasses import dataclass, field
from pathlib import Path

from zlayer_native.errors import ConfigError
lazy from zlayer_native.cli.verbs.upgrade.scripts.steps import WheelFile

#: Maximum size of a wheel, both as a file and unpacked.
_WHEEL_BYTES_MAX = 512 << 20
_FILE_NAME = re.compile(r"zlayer_native-(\d+\.\d+\.\d+)(?:-[\w.]+){3,4}\.whl", re.ASCII)
_PROBE = "zlayer_native/cli/verbs/upgrade/scripts/probe.py"
_GUARD, _COMMIT = "zlayer_native/_bin/zlayer-guard", "zlayer_native/_bin/commit"


@dataclass(frozen=True)
class Build:
    """A version of zlayer-native, and the commit that it was built from. Empty means unknown."""

    version: str
    commit: str = ""

    def __str__(self) -> str:
        return "+".join(filter(None, (self.version, self.commit))) or "unknown"

    def matches(self, other: Build) -> bool:
        """Whether the versions are equal, and so are the commits if both are known."""
        return self.version == other.version and len({self.commit, other.commit} - {""}) <= 1

    def is_older_than(self, other: Build) -> bool:
        """Whether both versions are known, and this one is the lower."""
        return () < self._numbers() < other._numbers()

    def _numbers(self) -> tuple[int, ...]:
        return tuple(map(int, re.findall(r"\d+", self.version)))


#: The only earlier release that can run beside this one.
OLDEST = Build("0.6.0")


@dataclass(frozen=True)
class Wheel:
    """A wheel of zlayer-native for Linux. `payload` has its name and contents, for a script."""

    build: Build
    payload: "(WheelFile)" = field(repr=False)

    @classmethod
    def read(cls, file: Path) -> Wheel:
        """Read and verify a wheel.

        Raises:
            ConfigError: the file is missing or damaged, or can't be used for an upgrade.
        """
        if not file.is_file():
            raise ConfigError(f"{file}: no such file; pass the path of a wheel on this machine")
        if (name := _FILE_NAME.fullmatch(file.name)) is None:
            raise ConfigError(
                f"{file}: not a wheel of zlayer-native; expected a name such as"
                " zlayer_native-0.7.0-cp315-abi3-manylinux_2_28_x86_64.whl"
            )
        if Build(name[1]).is_older_than(OLDEST):
            raise ConfigError(f"{file}: use the `zlayerd` of {OLDEST} to install an older release")
        try:
            _check_size(file, file.stat().st_size)
            content = file.read_bytes()
            commit = _verified_commit(file, content)
        except OSError as error:
            raise ConfigError(f"{file}: can't be read: {error.strerror}") from None
        except (zipfile.BadZipFile, zlib.error, EOFError, RuntimeError) as error:
            raise ConfigError(f"{file} is damaged ({error}): copy or build it again") from None
        payload: WheelFile = {"name": file.name, "base64": base64.b64encode(content).decode()}
        return cls(Build(name[1], commit), payload)


def _verified_commit(file: Path, content: bytes) -> str:
    with zipfile.ZipFile(io.BytesIO(content)) as archive:
        _check_size(file, sum(entry.file_size for entry in archive.infolist()))
        if damaged := archive.testzip():
            raise zipfile.BadZipFile(f"wrong checksum of {damaged}")
        names = archive.namelist()
        if _GUARD not in names:
            raise ConfigError(f"{file} contains only the client: pass the wheel for Linux")
        if _PROBE not in names:
            raise ConfigError(f"{file} lacks {_PROBE}: build it again")
        return archive.read(_COMMIT).decode(errors="replace").strip() if _COMMIT in names else ""


def _check_size(file: Path, size: int) -> None:
    if size > _WHEEL_BYTES_MAX:
        raise ConfigError(f"{file}: a wheel may have at most {_WHEEL_BYTES_MAX >> 20} MiB")
