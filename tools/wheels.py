"""Builds the sdist, and from it the wheels for each platform; checks what came out.

    python tools/wheels.py                     all
    python tools/wheels.py musllinux-aarch64   one

zig links them (PyPI: ziglang, cargo-zigbuild), so any Linux machine with rustup builds all of them,
and they run on an older glibc than its own. Everything stays below target/ until it is in dist/.
The wheels for macOS and Windows have the client alone, and need neither.
"""

import contextlib
import os
import shutil
import subprocess
import sys
import tarfile
import time
from argparse import ArgumentParser
from dataclasses import dataclass
from pathlib import Path

import client_wheel
from build_backend import build_sdist
from wheel_contents import SYSTEM_UNWINDER, problems_of

_ROOT = Path(__file__).resolve().parent.parent
_DIST = _ROOT / "dist"
#: All functions of the unwinder that Rust's standard library refers to.
_UNWINDER_FUNCTIONS = (
    *("_Unwind_Backtrace", "_Unwind_DeleteException", "_Unwind_FindEnclosingFunction"),
    *("_Unwind_GetCFA", "_Unwind_GetDataRelBase", "_Unwind_GetIP", "_Unwind_GetIPInfo"),
    *("_Unwind_GetLanguageSpecificData", "_Unwind_GetRegionStart", "_Unwind_GetTextRelBase"),
    *("_Unwind_RaiseException", "_Unwind_Resume", "_Unwind_SetGR", "_Unwind_SetIP"),
)


@dataclass(frozen=True)
class Platform:
    """Where a wheel runs."""

    processor: str
    #: `gnu` or `musl`.
    libc: str
    #: Oldest version of the libc, as a wheel's tag and as zig write it.
    tag: str
    zig_version: str = ""

    @property
    def target(self) -> str:
        """Rust's name of it."""
        return f"{self.processor}-unknown-linux-{self.libc}"


#: glibc 2.17 is what Rust's own library needs; musl 1.2 is in Alpine since 3.13.
_PLATFORMS = {
    f"{family}-{processor}": Platform(processor, libc, tag, version)
    for family, libc, tag, version in (
        ("manylinux", "gnu", "manylinux_2_17", ".2.17"),
        ("musllinux", "musl", "musllinux_1_2", ""),
    )
    for processor in ("x86_64", "aarch64")
}


def main() -> int:
    """Build what is asked for; return the exit code."""
    parser = ArgumentParser(description=__doc__.partition("\n")[0])
    known = [*_PLATFORMS, *client_wheel.TAGS]
    parser.add_argument("platforms", nargs="*", metavar="PLATFORM", help=", ".join(known))
    parser.add_argument("--profile", default="release", help="cargo's; default: %(default)s")
    given = parser.parse_args()
    if unknown := set(given.platforms) - set(known):
        parser.error(f"no such platform: {', '.join(sorted(unknown))}")

    source = _unpacked_sdist()
    failed = False
    for name in given.platforms or known:
        if tag := client_wheel.TAGS.get(name):
            wheel = client_wheel.write_wheel(source, _DIST, tag)
            print(f"{wheel.name}: {wheel.stat().st_size / 2**20:.1f} MiB")
            continue
        platform = _PLATFORMS[name]
        wheel = _build(source, platform, given.profile)
        print(f"{wheel.name}: {wheel.stat().st_size / 2**20:.1f} MiB")
        for problem in problems_of(wheel, platform.processor, platform.tag):
            failed = True
            print(f"{wheel.name}: {problem}", file=sys.stderr)
    return int(failed)


def _unpacked_sdist() -> Path:
    """Build the sdist into dist/ and unpack it: what is published is what was built from."""
    work = _ROOT / "target" / "wheels"
    shutil.rmtree(work / "source", ignore_errors=True)
    shutil.rmtree(work / "sdist", ignore_errors=True)
    with contextlib.chdir(_ROOT):  # Where a backend is called.
        sdist = work / "sdist" / build_sdist(str(work / "sdist"))
    with tarfile.open(sdist) as archive:
        archive.extractall(work / "source", filter="data")
    (source,) = (work / "source").iterdir()
    # An sdist has one old time for all files. With the checkout's, cargo builds what has changed.
    for path in source.rglob("*"):
        original = _ROOT / path.relative_to(source)
        changed = original.stat().st_mtime_ns if original.exists() else time.time_ns()
        os.utime(path, ns=(changed, changed))
    _DIST.mkdir(exist_ok=True)
    shutil.copy2(sdist, _DIST)
    return source


def _build(source: Path, platform: Platform, profile: str) -> Path:
    """Build the wheel for one platform into dist/."""
    # One folder for all: build scripts and macros are the same for each of them.
    target_dir = os.environ.get("CARGO_TARGET_DIR", str(_ROOT / "target" / "wheels" / "cargo"))
    environment = {**os.environ, "CARGO_TARGET_DIR": target_dir}
    out = _ROOT / "target" / "wheels" / platform.tag / platform.processor
    shutil.rmtree(out, ignore_errors=True)

    def run(*command: str | Path) -> None:
        subprocess.run(command, cwd=source, env=environment, check=True)

    run("rustup", "target", "add", platform.target)
    linked_for = platform.target + platform.zig_version
    guard = [sys.executable, "tools/build_backend.py", profile]
    # maturin calls zig by another path. In one folder, each would rebuild the other's dependencies.
    run(*guard, "cargo", "zigbuild", "--target", linked_for, "--target-dir", f"{target_dir}/guard")
    run(
        *("maturin", "build", "--zig", "--locked", "--profile", profile, "--out", out),
        *("--target", platform.target, "--compatibility", platform.tag),
        *(("--", f"-Clink-arg={_libgcc_stub(platform)}") if platform.libc == "gnu" else ()),
    )
    (wheel,) = out.iterdir()
    return Path(shutil.copy2(wheel, _DIST))


def _libgcc_stub(platform: Platform) -> Path:
    """Build a library that only names the unwinder's functions, so that a wheel uses the system's.

    zig would link LLVM's unwinder into the extension. At exit, CPython before 3.14 ends daemon
    threads with `pthread_exit`, for which glibc unwinds with libgcc. Rust's frames would then pass
    libgcc's state to LLVM's functions, and the process would crash. musl does not unwind there.
    """
    stub = _ROOT / "target" / "wheels" / "stubs" / platform.processor / SYSTEM_UNWINDER
    stub.parent.mkdir(parents=True, exist_ok=True)
    source = stub.with_name("unwinder.c")
    source.write_text("".join(f"void {name}(void) {{}}\n" for name in _UNWINDER_FUNCTIONS))
    zig_cc = [sys.executable, "-m", "ziglang", "cc", f"--target={platform.processor}-linux-gnu"]
    options = ["-shared", "-nostdlib", f"-Wl,-soname,{SYSTEM_UNWINDER}"]
    subprocess.run([*zig_cc, *options, "-o", stub, source], check=True)
    return stub


if __name__ == "__main__":
    sys.exit(main())
