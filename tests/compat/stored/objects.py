"""An embedded cluster with replicated objects, and the identity of the client that called them."""

import json
from typing import Any

from tests.compat.stored.site import Site, address

_CONFIGURATION = f"""
name: embedded
cluster:
  mode: worker-tier
  role: server
  node_id: 1
  worker_grpc_addr: "{address("embedded", 1)}"
  peers:
    - {{id: 1, raft_addr: "{address("embedded", 2)}", api_addr: "{address("embedded")}"}}
"""

#: Opens the cluster and its client, and prints the client's id and the state of each object.
#: `write` first fills the objects, and `deposit` first calls one command of each.
_PROGRAM = f"""
import contextlib, datetime, json, os, pathlib, sys
import pydantic
import zlayer_native as zl
from zlayer_native import blocking

class Note(pydantic.BaseModel):
    text: str
    at: datetime.datetime

class Bank(blocking.Replicated):
    accounts: dict[str, int] = {{}}
    notes: list[Note] = []

    @zl.command
    def deposit(self, account: str, amount: int = 1) -> None:
        self.accounts[account] = self.accounts.get(account, 0) + amount

    @zl.command
    def transfer(self, source: str, target: str, amount: int) -> None:
        self.accounts[source] -= amount
        self.accounts[target] += amount

    @zl.command
    def note(self, note: Note) -> None:
        self.notes.append(note)

def fill(bank, deposits, notes):
    at = datetime.datetime(2026, 6, 1, tzinfo=datetime.UTC)
    for number in range(notes):
        bank.note(Note(text=f"grüße {{number}} " * 2_000, at=at))
    for number in range(deposits):
        bank.deposit(f"account-{{number % 7}}", amount=number)
    # Format 1 keeps the half of a command that came before its exception.
    with contextlib.suppress(KeyError):
        bank.transfer("account-1", "missing", 30)
    bank.transfer("account-2", "account-0", 2)

# Deposits and notes. Each object ends with a snapshot and later calls; the last has several parts.
SIZES = {{"calls": (5, 1), "snapshot": (150, 0), "parts": (150, 8)}}

step, token_file = sys.argv[1], pathlib.Path("embedded-client.token")
config = zl.load_config("embedded.yaml", env={{"ZLAYER_DATA_DIR": os.path.abspath("embedded")}})
with blocking.Cluster.open(config) as cluster:
    cluster.wait_ready(60)
    if step == "write":
        token_file.touch(0o600)
        token_file.write_text(cluster.tokens.create(role="client", allow=["kv:rw:app/"]).token)
    servers, folder = ["{address("embedded", 1)}"], os.path.abspath("embedded-client")
    states = {{}}
    with blocking.Client(servers=servers, token_file=token_file, data_dir=folder) as client:
        for name, size in SIZES.items():
            with client.replicated(f"app/{{name}}", Bank) as bank:
                if step == "write":
                    fill(bank, *size)
                if step == "deposit":
                    bank.deposit("later")
                states[name] = bank.model_copy().model_dump(mode="json")
    keys = [entry.key for entry in cluster.values.snapshot("app/").items]
    clients = [client.id for client in cluster.clients.list()]
    print(json.dumps({{"states": states, "clients": clients, "keys": keys}}))
"""


def is_offered(running: Site) -> bool:
    return running.run("-c", "import zlayer_native as z; print(hasattr(z, 'command'))") == "True\n"


def write(running: Site) -> dict[str, Any]:
    """Fills the objects; returns their states and keys, and the client's id."""
    (running.root / "embedded.yaml").write_text(_CONFIGURATION)
    return _run(running, "write")


def check(running: Site, written: dict[str, Any]) -> None:
    """Asserts that the same client finds the objects whole, also after a change and a restart."""
    expected = written["states"]
    assert _run(running, "read")["states"] == expected
    for state in expected.values():
        state["accounts"]["later"] = 1
    assert _run(running, "deposit")["states"] == expected
    reopened = _run(running, "read")
    assert (reopened["states"], reopened["clients"]) == (expected, written["clients"])


def _run(running: Site, step: str) -> dict[str, Any]:
    return json.loads(running.run("-c", _PROGRAM, step))
