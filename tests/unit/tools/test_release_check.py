"""The release check runs only the parts whose inputs have changed since they passed."""

import os
import re
import signal
import subprocess
import tomllib
from pathlib import Path

import pytest

ROOT = Path(__file__).parents[3]

PARTS = ["slow-life", "slow-jobs", "sim-jobs", "docs", "wheel-clients"]
FILES = {
    ".gitignore": "/target/",
    "README.md": "",
    "docs/guides/drain.md": "",
    "python/zlayer_native/errors.py": "",
    "rust/zlayer-core/src/lib.rs": "",
    "rust/zlayer-guard/README.md": "",
    "tests/harness.py": "",
    "tests/cluster/life/steps.py": "PAGE = 'guides/drain.md'",
    "tests/cluster/life/test_life.py": "from tests.cluster.life import steps  # mark.slow",
    "tests/cluster/jobs/test_kills.py": "from tests.unit.test_shared import JOB  # mark.slow",
    "tests/cluster/jobs/test_quick.py": "",
    "tests/unit/test_shared.py": "",
}


def append(name, text="\n# changed"):
    Path(name).parent.mkdir(parents=True, exist_ok=True)
    with Path(name).open("a") as file:
        file.write(text)


@pytest.fixture
def check(release_check, tmp_path, monkeypatch):
    """Runs the check in a small checkout; returns its exit code and the parts that ran.

    A part also runs the script `target/NAME.sh`.
    """
    monkeypatch.chdir(tmp_path)
    subprocess.run(["git", "init", "-q"], check=True)
    for name, text in (FILES | {f"target/{part}.sh": "" for part in PARTS}).items():
        append(name, text)

    def commands(profile):
        return {part: f"echo {part} >> target/ran; sh target/{part}.sh {profile}" for part in PARTS}

    monkeypatch.setattr(release_check, "commands", commands)
    monkeypatch.setattr(release_check.stages, "_POLL_SECS", 0.005)

    def run(*arguments):
        Path("target/ran").write_text("")
        return release_check.main(arguments), Path("target/ran").read_text().split()

    numbers = (signal.SIGINT, signal.SIGTERM, signal.SIGHUP, signal.SIGCHLD)
    handlers = {number: signal.getsignal(number) for number in numbers}
    yield run
    for number, handler in handlers.items():
        signal.signal(number, handler)


@pytest.mark.parametrize(
    ("changed", "stale"),
    [
        ("README.md", ["docs"]),
        ("rust/zlayer-guard/README.md", ["docs"]),
        ("docs/guides/drain.md", ["slow-life", "docs"]),
        ("tests/cluster/jobs/test_quick.py", ["docs"]),
        ("tests/cluster/jobs/test_kills.py", ["slow-jobs", "docs"]),
        ("tests/unit/test_shared.py", ["slow-jobs", "docs"]),
        ("tests/harness.py", ["slow-life", "slow-jobs", "docs"]),
        ("python/zlayer_native/new.py", ["slow-life", "slow-jobs", "docs", "wheel-clients"]),
        ("rust/zlayer-core/src/lib.rs", PARTS),
        ("target/debug/anything", []),
    ],
)
def test_a_change_makes_only_its_parts_stale(check, changed, stale):
    assert check() == (0, PARTS)
    append(changed)
    assert check() == (0, stale)
    assert check() == (0, [])


def test_an_interrupted_check_resumes_at_the_part_that_was_cut(check, capsys):
    append("target/sim-jobs.sh", f"kill -INT {os.getpid()}")
    assert check() == (1, PARTS[:3])
    Path("target/sim-jobs.sh").write_text("")
    capsys.readouterr()
    assert check("--list", "*-jobs") == (0, [])
    assert capsys.readouterr().out == "passed  slow-jobs\nstale   sim-jobs\n"
    assert check() == (0, PARTS[2:])


def test_a_failure_takes_an_earlier_pass_back(check):
    check()
    append("target/docs.sh", "exit 1")
    assert check("--again") == (1, PARTS)
    assert check() == (1, ["docs"])


def test_an_edit_during_a_part_leaves_both_versions_unproven(check):
    append("target/docs.sh", "echo edited >> README.md")
    assert check("docs") == (1, ["docs"])
    Path("README.md").write_text("")
    Path("target/docs.sh").write_text("")
    assert check("docs") == (0, ["docs"])


def test_a_weaker_run_does_not_count_for_the_full_one(check, monkeypatch):
    check("--profile", "dev", "slow-life")
    with monkeypatch.context() as patch:
        patch.setenv("PYTEST_ADDOPTS", "-k nothing")
        check("slow-jobs")
    assert check() == (0, PARTS)
    assert check("--profile", "dev") == (0, [])


def test_a_record_in_the_checkout_is_not_its_own_input(check):
    assert check("--passes", "passes.json") == (0, PARTS)
    assert check("--passes", "passes.json") == (0, [])


@pytest.mark.parametrize("text", ["some notes", '{"docs": [{}]}'])
def test_another_file_is_not_overwritten_with_the_record(check, capsys, text):
    append("other.json", text)
    with pytest.raises(SystemExit):
        check("--passes", "other.json")
    assert "other.json is not a record of passes" in capsys.readouterr().err
    assert Path("other.json").read_text() == text


def test_the_simulations_depend_on_every_crate_that_they_compile(release_check):
    used = {"zlayer-sim"}
    for crate in (ROOT / f"rust/zlayer-{name}" for name in ("sim", "scheduler", "core")):
        dependencies = tomllib.loads((crate / "Cargo.toml").read_text())["dependencies"]
        used |= {name for name in dependencies if name.startswith("zlayer-")}
        for source in crate.glob("src/**/*.rs"):
            used.update(re.findall(r'#\[path = "[./]*(zlayer-\w+)', source.read_text()))
    assert {f"rust/{name}/*" for name in used} <= set(release_check._OF_SIMULATOR)
