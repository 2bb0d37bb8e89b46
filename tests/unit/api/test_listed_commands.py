"""Lists show the start of a job's command, but a password in it only to the scope `operate`."""

import asyncio
from pathlib import Path

import pytest

from tests.patience import PATIENCE
from tests.unit.api.over_core import api_over_core
from zlayer_native.api import Scope

HIDDEN = "(password-left-out)"
PADDING = "x" * 42


@pytest.mark.parametrize(
    ("words", "shown"),
    [
        (["load", "--password", "hunter2 more", "-v"], f"load --password {HIDDEN}"),
        (["load", PADDING, "--from", "https://ada:hunter2hunter2@host"], f"load {PADDING} --from"),
        (
            ["sh", "-c", f"mysql {PADDING} -p'hunter2 and more words of it'"],
            f"sh -c mysql {PADDING} -p'{HIDDEN}",
        ),
    ],
)
async def test_a_reader_is_shown_no_password(tmp_path: Path, words: list[str], shown: str) -> None:
    async with api_over_core(tmp_path) as api:
        declared = {"exec": words, "allow_plaintext": ["exec"]}
        assert (await api.client.put("/api/v1/jobs/load", json=declared)).is_success
        async with asyncio.timeout(PATIENCE):
            while not (await api.get("/api/v1/jobs", q="hunter2"))["items"]:  # noqa: ASYNC110
                await asyncio.sleep(0.05)
        reader = api.bearer(Scope.READ)
        for path in ("jobs", "jobs/load", "jobs?q=load", "dashboard/jobs", "queue"):
            assert "hunter2" in (await api.client.get(f"/api/v1/{path}")).text, path
            answer = await api.client.get(f"/api/v1/{path}", headers=reader)
            assert "hunter2" not in answer.text, path
            assert answer.json().get("items", [answer.json()])[0]["title"] == shown, path
        guessed = await api.client.get("/api/v1/jobs?q=hunter2", headers=reader)
        assert guessed.json()["items"] == []
