"""The key `allow`, and the renewal of a replica's identity."""

import asyncio
import json
import re
from pathlib import Path

import pytest

import zlayer_native as zl
from tests.harness import eventually
from zlayer_native.model.services import declaration_of, parse_service
from zlayer_native.model.services.spec import to_spec
from zlayer_native.replicas.supplying import identities

WEB = {"name": "web", "exec": ["web"]}


def test_grants_are_kept_in_one_order():
    spec = to_spec(parse_service({**WEB, "allow": ["nodes:read", "kv:r:", "nodes:read"]}))
    assert spec["allow"] == declaration_of("web", 1, spec)["allow"] == ["kv:r:", "nodes:read"]
    assert "allow" not in to_spec(parse_service(WEB))


@pytest.mark.parametrize(
    ("keys", "told"),
    [
        ({**WEB, "allow": "nodes:read"}, "not a list"),
        ({**WEB, "allow": ["nodes:write"]}, "unknown grant 'nodes:write'"),
        ({**WEB, "allow": [{"kv:r": None}]}, "a grant in quotes"),
        ({**WEB, "allow": ["kv:r:"] * 33}, "at most 32"),
        ({"name": "web", "attached": True, "allow": ["kv:r:"]}, "allow"),
    ],
)
def test_bad_grants_are_refused(keys, told):
    with pytest.raises(zl.ConfigError, match=re.escape(told)):
        parse_service(keys)


def test_a_client_without_arguments_needs_a_replica(monkeypatch):
    monkeypatch.delenv("REPLICA_IDENTITY", raising=False)
    with pytest.raises(zl.ConfigError, match="add `allow` to its service"):
        zl.Client()
    with pytest.raises(zl.ConfigError, match="also needs `servers`"):
        zl.Client(token_file="token")


class Session:
    """Issues identities that are due at once; the second request fails."""

    servers, renewals, calls = ("a:1",), 0, 0

    def state(self):
        return {"state": "connected", "server": None}

    def client(self):
        return self

    def close(self):
        pass

    async def replica_material(self, fence, wanted):
        self.calls += 1
        if self.calls == 2:
            raise zl.ZLayerError("no leader")
        return json.dumps({"renew_after_secs": 0, "number": self.calls}).encode()


async def test_an_identity_is_renewed_until_its_replica_ends(tmp_path, monkeypatch):
    monkeypatch.setattr(identities, "_CHECK_SECS", 0.01)
    monkeypatch.setattr(identities, "_RETRY_SECS", 0.01)
    provider = identities.IdentityProvider(Session(), tmp_path, tmp_path)
    variables = await provider.provide({"fence": 7, "service": "web", "spec": {}}, None)
    file = Path(variables["REPLICA_IDENTITY"]) / "identity.json"
    try:
        await asyncio.to_thread(
            eventually,
            lambda: json.loads(file.read_text())["number"] > 2,
            within=30,
            what="renewal",
        )
        assert file.stat().st_mode & 0o777 == 0o400
    finally:
        provider.keep_only(set())
    await asyncio.wait_for(provider._task, 30)
    await provider.close()
    assert not file.parent.exists()
