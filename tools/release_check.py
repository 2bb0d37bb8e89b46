"""Runs what the gate leaves out, in named parts. `make release-check` calls it.

    python tools/release_check.py [--profile dev] [--list] [PART...]

Each part sets up what it needs, and is sized to take less than an hour on two cores. The exceptions
are `slow-hour`, whose test is an hour without servers, and `slow-reboots` where there is no KVM.
"""

from __future__ import annotations

import argparse
import os
import sys
from dataclasses import dataclass
from pathlib import PurePath

import client_wheel
import stages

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


_APPLICATION, _MACHINES = "test-application-setup", "test-machines-setup"
SLOW_TESTS = {
    "slow-releases": SlowTests(("tests/compat", "tests/cluster/projects/test_mixed_releases.py")),
    "slow-tutorial": SlowTests(_below("programs", "test_application.py"), _APPLICATION),
    "slow-programs": SlowTests(("tests/programs",), _APPLICATION),
    "slow-engines": SlowTests(_below("programs", "test_engines.py"), "test-engines-setup"),
    "slow-windows": SlowTests(_below("programs", "test_windows.py"), "test-windows-setup"),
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
            "tests/security/test_s22_reconnect.py",
        ),
        needs_speed=True,
    ),
    "slow-machines": SlowTests(("tests/machines",), _MACHINES, needs_speed=True),
    "slow-reboots": SlowTests(_below("machines", "test_survival.py"), _MACHINES, needs_speed=True),
    "slow-hour": SlowTests(_below("cluster", "services/test_services.py")),
}

#: The simulator's arguments for each of a part's runs.
_SIMULATIONS = {
    "sim-fleets": ("--seed 1 --workers 10000 --hours 24", "--fleet --workers 100000 --servers 7"),
    "sim-services": ("--services --seeds 1..5000", "--static --seeds 1..1000"),
    "sim-jobs": ("--jobs --seeds 1..1000", "--shared --seeds 1..500"),
    "sim-placement": ("--tight --seeds 1..10000", "--uneven --seeds 1..10000"),
    "sim-volumes": ("--volumes --seeds 1..10000",),
}
_PLATFORMS = ("manylinux-x86_64", "manylinux-aarch64", "musllinux-x86_64", "musllinux-aarch64")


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


def main() -> int:
    """Run the parts that the command line names, or all; return the exit code."""
    parser = argparse.ArgumentParser(add_help=False)
    parser.add_argument("--profile", choices=("release", "dev"), default="release")
    asked, rest = parser.parse_known_args()
    plan = "\n".join(f"{name}: {command}" for name, command in commands(asked.profile).items())
    return stages.main(plan, rest)


if __name__ == "__main__":
    sys.exit(main())
