"""What pip installs: everything without an extra, and versions that the generated code accepts."""

import re

from tests.installations import LEFT_OUT, OF_WORKERS, PYPROJECT, REQUIRED, ROOT
from zlayer_native.cli import run

GENERATED = ROOT / "python" / "zlayer_native" / "_proto"


def floor(name: str) -> tuple[int, ...]:
    (bound,) = (each.version for each in REQUIRED[name].specifier if each.operator == ">=")
    return numbers(bound)


def numbers(version: str) -> tuple[int, ...]:
    return (*map(int, version.split(".")), 0, 0)[:3]


def test_the_file_for_workers_has_the_bounds_of_the_package():
    for name, one in OF_WORKERS.items():
        # That file is for Linux alone, so it needs no marker for the system.
        on_linux = re.sub(r'(;| and) sys_platform == "linux"$', "", str(REQUIRED[name]))
        assert on_linux == str(one)


def test_the_file_for_workers_leaves_out_what_they_must_not_import():
    contracts = PYPROJECT["tool"]["importlinter"]["contracts"]
    (contract,) = (each for each in contracts if "uvicorn" in each.get("forbidden_modules", ()))
    needed_by_other_verbs = LEFT_OUT - {"uvloop"}  # A server does without it.
    assert needed_by_other_verbs == set(contract["forbidden_modules"]) == run._NOT_OF_WORKERS


def test_generated_code_loads_with_the_oldest_protobuf_and_grpcio():
    for name, files, pattern in (
        ("protobuf", "*_pb2.py", r"# Protobuf Python Version: ([\d.]+)"),
        ("grpcio", "*_pb2_grpc.py", r"GRPC_GENERATED_VERSION = '([\d.]+)'"),
    ):
        needed = [re.findall(pattern, path.read_text())[0] for path in GENERATED.rglob(files)]
        assert max(map(numbers, needed)) <= floor(name), name
