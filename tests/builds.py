"""Today's build and the releases, which are built from git on first use."""

import contextlib
import fcntl
import json
import os
import re
import subprocess
import sys
from collections.abc import Callable, Iterator
from dataclasses import dataclass
from pathlib import Path
from typing import Any

ROOT = Path(__file__).parents[1]
#: Has a folder for each release, named by its commit.
RECORDED = Path(__file__).with_name("compat") / "recorded"
RELEASES = sorted(path.name for path in RECORDED.glob("[0-9a-f]*"))

#: The feature level of the newest release, which is the only one that runs beside this build.
RELEASE_LEVEL = 9

#: Names a folder of releases that are installed already, as virtual environments `COMMIT/`.
INSTALLED_VARIABLE = "COMPAT_RELEASES"


@dataclass(frozen=True)
class Build:
    """An installation of zlayer-native."""

    #: The command that starts its interpreter.
    python: tuple[str, ...]

    @property
    def zlayerd(self) -> list[str]:
        return [*self.python, "-m", "zlayer_native.cli"]

    def guard(self) -> Path:
        """Returns where the build has `zlayer-guard`, if it has one."""
        code = "import zlayer_native; print(zlayer_native.__path__[0])"
        package = subprocess.check_output([*self.python, "-c", code], text=True).strip()
        return Path(package, "_bin", "zlayer-guard")

    @contextlib.contextmanager
    def inside(self) -> Iterator[Callable[..., Any]]:
        """Yields a function that calls those of `inside.py`, by name, in the build."""
        command, pipe = [*self.python, "-m", "tests.compat.inside"], subprocess.PIPE
        env = os.environ | {"PYTHONPATH": str(ROOT)}
        with subprocess.Popen(command, env=env, stdin=pipe, stdout=pipe, text=True) as process:

            def call(*request: Any) -> Any:
                print(json.dumps(request), file=process.stdin, flush=True)
                return json.loads(process.stdout.readline())

            yield call


TODAY = Build((sys.executable,))


def export(commit: str, to: Path, *paths: str) -> None:
    """Writes the files of a commit into a folder. A shallow clone needs `git fetch --unshallow`."""
    to.mkdir(parents=True, exist_ok=True)
    archive = subprocess.check_output(["git", "archive", commit, *paths], cwd=ROOT)
    # With the time of extraction: cargo would take older files for built.
    subprocess.run(["tar", "-xmC", str(to)], input=archive, check=True)


def last_release() -> str:
    """Returns the commit of the newest release."""
    newest = subprocess.check_output(["git", "rev-list", "-1", *RELEASES], cwd=ROOT, text=True)
    return next(commit for commit in RELEASES if newest.startswith(commit))


def release(commit: str, *, optimised: bool = False) -> Build:
    """Returns the installation of a release; the first call for a commit takes minutes."""
    if not optimised and (installed := os.environ.get(INSTALLED_VARIABLE)):
        return Build((str(Path(installed, commit, "bin", "python").absolute()),))
    releases = ROOT / "target" / "releases"
    releases.mkdir(parents=True, exist_ok=True)
    venv = releases / (f"{commit}-optimised" if optimised else commit)
    with (releases / "lock").open("w") as lock:
        fcntl.flock(lock, fcntl.LOCK_EX)
        if not (venv / "built").exists():
            _build(commit, venv, releases / "cargo", "release" if optimised else "dev")
            (venv / "built").touch()
    return Build((str(venv / "bin" / "python"),))


def _build(commit: str, venv: Path, cargo_target: Path, profile: str) -> None:
    """Installs a release with the dependencies of its own lock, in a cargo profile."""
    # The releases lock a protobuf generator that has no wheels for Python 3.15.
    subprocess.run(["python3.14", "-m", "venv", "--clear", str(venv)], check=True)
    source = venv / "source"
    export(commit, source)
    env = os.environ | {
        "PATH": f"{venv / 'bin'}{os.pathsep}{os.environ['PATH']}",
        "CARGO_TARGET_DIR": str(cargo_target),
        "MATURIN_PEP517_ARGS": f"--profile {profile}",
        # The releases' own settings differ. With the same ones, they share their dependencies.
        "CARGO_PROFILE_DEV_OPT_LEVEL": "0",
        "CARGO_PROFILE_DEV_DEBUG": "false",
        "CARGO_INCREMENTAL": "0",
    }
    pip = [str(venv / "bin" / "python"), "-m", "pip", "install", "--quiet", "--no-compile"]
    # The locks up to 0.5.0 have no markers, and this backport exists only for older Pythons.
    lock = source / "requirements" / "dev.lock"
    lock.write_text(re.sub(r"(?m)^backports-zstd==.*\n(?: .*\n)*", "", lock.read_text()))
    for args in (
        ["--no-deps", "--require-hashes", "-r", "requirements/dev.lock"],
        ["--no-deps", "--no-build-isolation", "--editable", "."],
    ):
        subprocess.run([*pip, *args], cwd=source, env=env, check=True)
