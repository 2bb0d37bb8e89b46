"""Runs what both tiers of tests leave out, in named parts. `make release-check` calls it.

    python tools/release_check.py [--profile dev] [--passes FILE] [--again] [--list] [PART...]

Only stale parts run: those that have not passed with the inputs that they have now.

Each part sets up what it needs, and is sized to take less than an hour on two cores. The exceptions
are `slow-hour`, whose test is an hour without servers, and `slow-kernel` where there is no KVM.
"""

import argparse
import functools
import os
import sys
import time
from collections.abc import Sequence
from dataclasses import dataclass
from pathlib import Path, PurePath

import client_wheel
import stages
from passes import Passes, Sources

_BIN = f"{os.environ.get('VENV', '.venv')}/bin"
_CARGO = os.environ.get("CARGO", "cargo")


@dataclass(frozen=True)
class SlowTests:
    """The slow tests of some files and folders, without those that another part names."""

    paths: tuple[str, ...]
    #: The target of make that gets its programs.
    setup: str = "test-programs-setup"
    #: Whether it holds the product to speeds or sizes that only the optimised core reaches.
    needs_speed: bool = False


def _below(folder: str, *names: str) -> tuple[str, ...]:
    return tuple(f"tests/{folder}/{name}" for name in names)


_APPLICATION = "test-application-setup"
SLOW_TESTS = {
    "slow-releases": SlowTests(
        (
            "tests/compat",
            "tests/cluster/network/test_upgrade.py",
        )
    ),
    "slow-tutorial": SlowTests(_below("programs", "test_application.py"), _APPLICATION),
    "slow-programs": SlowTests(("tests/programs",), _APPLICATION),
    "slow-engines": SlowTests(
        _below("programs", "test_engines.py", "slurm/test_frameworks.py"), "test-engines-setup"
    ),
    "slow-windows": SlowTests(_below("programs", "test_windows.py"), "test-windows-setup"),
    "slow-conda": SlowTests(_below("programs", "test_conda.py"), "test-conda-setup"),
    "slow-slurm": SlowTests(_below("programs", "slurm"), "test-slurm-setup"),
    "slow-guides": SlowTests(("tests/examples",)),
    "slow-life": SlowTests(_below("cluster", "life", "membership", "certificates", "secrets")),
    "slow-services": SlowTests(_below("cluster", "services", "artifacts", "containers")),
    "slow-jobs": SlowTests(_below("cluster", "jobs", "inside")),
    "slow-faults": SlowTests(("tests/cluster/faults",)),
    "slow-volumes": SlowTests(_below("cluster", "faults/test_volume_kills.py")),
    "slow-other": SlowTests(("tests",)),
    "slow-failover": SlowTests(
        _below("cluster/faults", "test_failover.py", "test_exactly_once.py"), needs_speed=True
    ),
    "slow-fleets": SlowTests(
        (
            *_below(
                "cluster", "faults/test_swarm_failover.py", "membership/test_swarm.py", "bench"
            ),
            "tests/security/test_fleet_reconnection.py",
        ),
        needs_speed=True,
    ),
    "slow-machines": SlowTests(("tests/machines",), "test-machines-setup"),
    "slow-upgrade": SlowTests(
        _below("machines", "test_upgrade_command.py", "test_bad_wheels.py", "test_interpreters.py"),
        "test-machines-setup",
    ),
    "slow-kernel": SlowTests(
        _below("machines", "test_kernel.py"), "test-kernel-setup", needs_speed=True
    ),
    "slow-hour": SlowTests(_below("cluster", "services/test_services.py")),
}

#: The simulator's arguments for each of a part's runs.
_SIMULATIONS = {
    "sim-fleets": ("--seed 1 --workers 10000 --hours 24", "--fleet --workers 100000 --servers 7"),
    "sim-services": ("--services --seeds 1..5000", "--static --seeds 1..1000"),
    "sim-jobs": ("--jobs --seeds 1..1000", "--shared --seeds 1..500"),
    "sim-placement": ("--tight --seeds 1..10000", "--uneven --seeds 1..10000"),
    "sim-volumes": ("--volumes --seeds 1..10000",),
    "sim-histories": ("--exhaustive --depth 2", "--exhaustive --depth 3 --shapes 1on1,1on2,2on2"),
}
_PLATFORMS = ("manylinux-x86_64", "manylinux-aarch64", "musllinux-x86_64", "musllinux-aarch64")


_CARGO_FILES = ("Cargo.lock", "*Cargo.toml")
#: The simulator also compiles the guard's rules.
_OF_SIMULATOR = (
    *_CARGO_FILES,
    "rust/zlayer-lease/*",
    "rust/zlayer-core/*",
    "rust/zlayer-scheduler/*",
    "rust/zlayer-sim/*",
    "rust/zlayer-guard/*",
)
#: No part depends on these, unless `inputs` says so.
_PROSE = ("*.md", "docs/*.png", "docs/*.svg", "docs/zensical.toml", "benches/results/*")
_OF_THE_GATE = (".ci/*", ".github/*", "tests/tiers.txt", "rust/*/tests/*", "rust/*/tests.rs")
#: Variables that change what a part checks.
_VARIABLES = (
    *("COMPAT_RELEASES", "JOB_TASKS", "LINKS_SEED", "MACHINES_WHEEL", "OUTPUT_TASKS", "POWER_CUTS"),
    *("PYTEST_ADDOPTS", "PYTHON", "RUSTFLAGS", "SEEDS", "UV_PYTHON", "VOLUME_ROUNDS"),
)


def selection(name: str) -> list[str]:
    """Return pytest's arguments for the files of one part of the slow tests."""
    own = SLOW_TESTS[name].paths
    others = [path for other, part in SLOW_TESTS.items() if other != name for path in part.paths]
    within = [path for path in others if any(map(PurePath(path).is_relative_to, own))]
    return [*own, *(f"--ignore={path}" for path in within)]


def commands(profile: str = "release") -> dict[str, str]:
    """Return the command of each part; with the profile `dev`, most need no optimised core."""
    found = {}
    for name, part in SLOW_TESTS.items():
        build = "test-setup" if profile == "dev" and not part.needs_speed else "build-release"
        found[name] = (
            f"make system-packages {part.setup} {build} && {_BIN}/pytest -q -m slow"
            ' --override-ini timeout=1200 --failures-at-once --junitxml "$TEST_REPORTS/slow.xml" '
            + " ".join(selection(name))
        )
    simulator = f"{_CARGO} run --quiet --release --locked -p zlayer-sim --"
    for name, runs in _SIMULATIONS.items():
        found[name] = "tools/each.sh " + " ".join(f"'{simulator} {run}'" for run in runs)
    found["docs"] = "make docs"
    for name, resolution in (("bounds-lowest", "lowest-direct"), ("bounds-highest", "highest")):
        found[name] = (
            f'make system-packages build && PATH="$PATH:$PWD/{_BIN}" {_BIN}/python'
            f" tools/bounds.py {resolution}"
        )
    for platform in _PLATFORMS:
        found[f"wheel-{platform}"] = f"make wheels PLATFORMS={platform}"
    found["wheel-clients"] = f"make wheels PLATFORMS='{' '.join(client_wheel.TAGS)}'"
    found["instructions"] = "make bench-instructions"
    return found


def inputs(name: str, sources: Sources) -> set[str]:
    """Return the files that a part's result depends on. A file of an unknown kind counts."""
    everything = sources.matching("*")
    code = everything - sources.matching(*_PROSE, *_OF_THE_GATE)
    if name in _SIMULATIONS:
        return code & sources.matching(*_OF_SIMULATOR)
    if name.startswith("wheel-"):
        return code - sources.matching("tests/*", "examples/*", "docs/*")
    tests = sources.matching("tests/*/test_*.py")
    if name == "instructions":
        return code - tests
    if name in SLOW_TESTS:
        own = [test for test in tests if _part_of(test) == name]
        slow = [test for test in own if b"slow" in sources.content(test)]
        return (code - tests) | sources.used_by(slow)
    return everything


@functools.cache
def _part_of(test: str) -> str:
    """Return the part that names this test file, or the folder nearest to it."""
    parts = {PurePath(path): name for name, part in SLOW_TESTS.items() for path in part.paths}
    return next(parts[path] for path in (PurePath(test), *PurePath(test).parents) if path in parts)


class Check:
    """The parts' passes in the current folder, for one profile."""

    def __init__(self, profile: str, file: Path) -> None:
        self._profile, self._file = profile, file.resolve()
        self._passes = Passes(self._file)
        self._sources = Sources(Path.cwd(), without=self._file)
        self._week = time.strftime("%G-%V")

    def _digests(self, name: str) -> list[str]:
        """Return the part's hash, and that of a run on the optimised core, which counts too."""
        settings = [os.environ.get(variable, "") for variable in _VARIABLES]
        settings.append(f"root={os.geteuid() == 0}")  # Other accounts skip tests.
        if name in ("bounds-highest", "slow-conda"):  # The newest versions change without a commit.
            settings.append(self._week)
        files = inputs(name, self._sources)
        return [
            self._sources.digest(files, [commands(profile)[name], *settings])
            for profile in dict.fromkeys((self._profile, "release"))
        ]

    def is_stale(self, name: str) -> bool:
        """Return whether the part has yet to pass with its present inputs."""
        return not self._passes.has(name, self._digests(name))

    def record(self, name: str, has_passed: bool) -> None:
        """Record the result of the part that has just ended."""
        before = self._digests(name)
        self._sources = Sources(Path.cwd(), without=self._file)
        if not has_passed:
            self._passes.remove(name, before)
        elif self._digests(name) == before:
            self._passes.add(name, before[0])
        else:
            print(f"== {name} stays stale: its inputs changed while it ran", flush=True)


def main(arguments: Sequence[str]) -> int:
    """Run the stale ones of the named parts, or of all; return the exit code."""
    parser = argparse.ArgumentParser(description="Run the stale parts of the release check.")
    parser.add_argument("parts", nargs="*", metavar="PART", help="a name, or a pattern with *")
    parser.add_argument("--profile", choices=("release", "dev"), default="release")
    parser.add_argument("--passes", type=Path, default="target/passes.json", help="their record")
    parser.add_argument("--again", action="store_true", help="also run parts that have passed")
    parser.add_argument("--list", action="store_true", help="print which are stale, and run none")
    asked = parser.parse_intermixed_args(arguments)
    parts = [stages.Stage(name, command) for name, command in commands(asked.profile).items()]
    try:
        chosen = stages.select(parts, asked.parts)
        check = Check(asked.profile, asked.passes)
        stale = [part for part in chosen if check.is_stale(part.name)]
    except (ValueError, SyntaxError) as error:
        parser.error(str(error))
    for part in chosen:
        print(f"{'stale' if part in stale else 'passed':6}  {part.name}", flush=True)
    due = chosen if asked.again else stale
    if asked.list or not due:
        return 0
    code = stages.run(due, check.record)
    if left := [part.name for part in chosen if check.is_stale(part.name)]:
        print(f"== still stale: {' '.join(left)}")
    return code or int(bool(left))


if __name__ == "__main__":
    sys.exit(main(sys.argv[1:]))
