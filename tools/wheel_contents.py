"""Checks a finished wheel: its tag, its metadata, and the programs in it."""

import fnmatch
import re
import subprocess
from collections.abc import Iterator
from io import BytesIO
from pathlib import Path
from zipfile import ZipFile

from elftools.elf.elffile import ELFFile
from elftools.elf.gnuversions import GNUVerNeedSection
from packaging.utils import parse_wheel_filename

#: The library that glibc unwinds threads with. The extension must use the same one.
SYSTEM_UNWINDER = "libgcc_s.so.1"
#: One function from each of the two object files in which zig would add its own unwinder.
_UNWINDER_SAMPLES = ("_Unwind_GetIPInfo", "_Unwind_GetLanguageSpecificData")

_EXTENSION = "zlayer_native/_native.abi3*.so"  # The suffix can name the platform.
_GUARD = "zlayer_native/_bin/zlayer-guard"
_FILES = (
    *(r"\.dist-info/licenses/LICENSE", r"\.dist-info/sboms/.+\.json", "_bin/crate-licenses.txt"),
    *(r"api/ui/static/index\.html", r"api/ui/static/vendor/preact\.LICENSE", "_bin/commit"),
)
_MACHINES = {"x86_64": "EM_X86_64", "aarch64": "EM_AARCH64"}


def problems_of(wheel: Path, processor: str, tag: str) -> Iterator[str]:
    """Yield what is wrong with a wheel, a line each.

    Args:
        wheel: the file.
        processor: `x86_64` or `aarch64`.
        tag: `manylinux_2_17` or another of that form: the oldest libc that it runs with.
    """
    wanted_tag = f"cp315-abi3-{tag}_{processor}"
    if wanted_tag not in map(str, parse_wheel_filename(wheel.name)[3]):
        yield f"its name lacks the tag {wanted_tag}"
    with ZipFile(wheel) as archive:
        names = archive.namelist()
        for wanted in _FILES:
            if not any(re.search(rf"{wanted}$", name) for name in names):
                yield f"has no {wanted}"
        extension = next(iter(fnmatch.filter(names, _EXTENSION)), _EXTENSION)
        for name in (extension, _GUARD):
            if name not in names:
                yield f"{name} is missing"
                continue
            if (
                name.startswith("zlayer_native/_bin/")
                and not archive.getinfo(name).external_attr >> 16 & 0o111
            ):
                yield f"{name} can't be executed"
            for problem in _problems_of_program(archive.read(name), processor, tag):
                yield f"{name}: {problem}"
        has_glibc_extension = tag.startswith("manylinux") and extension in names
        if has_glibc_extension and not _uses_system_unwinder(archive.read(extension)):
            yield f"{extension} has its own unwinder: a daemon thread would crash at exit"
    # What the stable ABI of 3.15 lacks; pyo3 alone can't know of it.
    audit = subprocess.run(
        ["abi3audit", "--strict", "--assume-minimum-abi3", "3.15", wheel],
        capture_output=True, text=True, check=False,
    )  # fmt: skip
    if audit.returncode:
        yield f"abi3audit: {audit.stdout}{audit.stderr}"


def _problems_of_program(content: bytes, processor: str, tag: str) -> Iterator[str]:
    program = ELFFile(BytesIO(content))
    if program["e_machine"] != _MACHINES[processor]:
        yield f"is for {program['e_machine']}"
    if program.get_section_by_name(".debug_info") or program.get_section_by_name(".debug_line"):
        yield "has debug information"
    family, major, minor = tag.split("_")
    if family == "manylinux":
        newest = max(_glibc_versions(program), default=(0, 0))
        if newest > (int(major), int(minor)):
            yield f"needs glibc {newest[0]}.{newest[1]}"


def _uses_system_unwinder(content: bytes) -> bool:
    (dynamic,) = ELFFile(BytesIO(content)).iter_segments("PT_DYNAMIC")
    libraries = {tag.needed for tag in dynamic.iter_tags("DT_NEEDED")}
    imported = {one.name for one in dynamic.iter_symbols() if one["st_shndx"] == "SHN_UNDEF"}
    return SYSTEM_UNWINDER in libraries and imported.issuperset(_UNWINDER_SAMPLES)


def _glibc_versions(program: ELFFile) -> Iterator[tuple[int, int]]:
    """Yield the versions of glibc whose symbols a program uses."""
    for section in program.iter_sections():
        if isinstance(section, GNUVerNeedSection):
            for _, versions in section.iter_versions():
                for version in versions:
                    if found := re.match(r"GLIBC_(\d+)\.(\d+)", version.name):
                        yield int(found[1]), int(found[2])
