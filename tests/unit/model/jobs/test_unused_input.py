"""`zlayerd run` notices input that was meant for its command, and takes none of it."""

import subprocess
import sys
from pathlib import Path

import pytest

import zlayer_native
from zlayer_native.cli.verbs.inside import unused_input


@pytest.mark.parametrize(
    ("script", "printed"),
    [
        ("look <lines", "True"),
        ("(echo 1; touch written) | (until [ -e written ]; do sleep 0.01; done; look)", "True"),
        ("look <<END\n1\nEND", "True"),
        ("look </dev/null", "False"),
        ("look <&-", "False"),
        ("true | look", "False"),
        ("while read n; do echo $n; look; done <lines", "1 False 2 False"),
        ("printf 'look\\necho rest\\n' | bash -s", "False rest"),
    ],
)
def test_only_waiting_input_counts(tmp_path: Path, script: str, printed: str) -> None:
    (tmp_path / "lines").write_text("1\n2\n")
    packages = str(Path(zlayer_native.__file__).parents[1])  # `-S` starts faster, but lacks them.
    program = f"import sys; sys.path.append({packages!r})\n"
    program += Path(unused_input.__file__).read_text() + "print(has_unused_input())"
    (tmp_path / "look.py").write_text(program)
    script = f"look() {{ '{sys.executable}' -S look.py; }}; export -f look; {script}"
    done = subprocess.run(["bash", "-c", script], cwd=tmp_path, capture_output=True, check=True)
    assert done.stdout.decode().split() == printed.split()
