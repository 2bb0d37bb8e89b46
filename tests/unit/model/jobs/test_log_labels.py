"""What `zlayerd job logs` prints in front of lines, and about missing output."""

import json

import pytest

from zlayer_native.cli.output import Format
from zlayer_native.cli.verbs.job.logs import print_run_blocks
from zlayer_native.model.output.lines import MISSING, Piece

BLOCKS = [
    Piece(replica="train", node_name="w1", at_ms=1, stream="guard", text="ready for tasks"),
    Piece(replica="train.0", node_name="w1", at_ms=2, stream="stdout", text="epoch 1", task=0),
    Piece(replica="train", node_name="w2", at_ms=0, stream=MISSING, text="not connected"),
]


def test_output_without_a_task_is_labelled_with_its_node(capfd: pytest.CaptureFixture[str]) -> None:
    print_run_blocks(Format.TABLE, BLOCKS)
    out, err = capfd.readouterr()
    assert out == "train on w1 * ready for tasks\ntrain.0 | epoch 1\n"
    assert "train on w2: output is missing: not connected" in err


def test_documents_keep_the_node_in_its_own_field(capfd: pytest.CaptureFixture[str]) -> None:
    print_run_blocks(Format.JSON, BLOCKS)
    out, err = capfd.readouterr()
    assert [json.loads(line) for line in out.splitlines()] == BLOCKS[:2]
    assert "train on w2: output is missing" in err
