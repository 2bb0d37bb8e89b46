"""`zlayerd token`: the join command, prefixes, and reading a token without a server."""

import json
import re
import shlex
import time
from pathlib import Path

import pytest
import yaml

from tests.unit.cli.fake_cluster import JOIN_ADDRESS, FakeCluster
from tests.unit.cli.running import AT_LEAST_1, Zlayerd
from zlayer_native.identity.authority import Authority
from zlayer_native.identity.token import TOKEN_CHARACTERS_MAX, decode

ONE, TWO, OTHER = "ab" + "0" * 30, "ab" + "1" * 30, "cd" + "2" * 30
NO_SERVER = ("--addr", "http://127.0.0.1:1")


@pytest.fixture
def line(zlayerd: Zlayerd) -> str:
    """A real token line."""
    made = zlayerd("token", "create", "-q", "--label", "gpu=a100", "--allow-label", "zone")
    return made.out.strip()


def test_the_join_command_works_when_it_is_pasted(zlayerd: Zlayerd, authority: Authority) -> None:
    out = zlayerd("token", "create", "--uses", 20, "--ttl", "1h30m", "--name", "rack-7").out
    command = next(line.strip() for line in out.splitlines() if "zlayerd worker" in line)
    token = next(line.strip() for line in out.splitlines() if line.startswith("  zlt1"))
    assert decode(token).claims.uses_max == 20
    assert out.count(token) == 1  # And not within a command, which a shell's history would keep.
    assert shlex.split(command) == [
        "zlayerd", "worker", "--server", JOIN_ADDRESS, "--token-file", "-",
    ]  # fmt: skip
    facts = dict(re.split(r" {2,}", fact) for fact in out.split("\n\n")[-1].splitlines())
    assert facts["name"] == "rack-7"
    assert facts["uses"] == "20"
    assert facts["expires"].startswith("in 1h29m (20")
    assert facts["cluster"] == authority.cluster_id
    assert [facts["CA sha256"]] == list(authority.fingerprints())


def test_a_server_joins_with_another_command(zlayerd: Zlayerd) -> None:
    out = zlayerd("token", "create", "--role", "server", "--uses", 2).out
    command = next(line.strip() for line in out.splitlines() if "zlayerd server" in line)
    token = next(line.strip() for line in out.splitlines() if line.startswith("  zlt1"))
    assert decode(token).claims.role == "server"
    assert shlex.split(command) == [
        "zlayerd", "server", "--server", JOIN_ADDRESS, "--join", "-", "--raft", "HOST:3671",
    ]  # fmt: skip


def test_text_from_the_server_is_quoted_for_the_shell(
    zlayerd: Zlayerd, monkeypatch: pytest.MonkeyPatch
) -> None:
    made = {
        "jti": ONE, "name": "", "token": "x; touch /tmp/pwned", "cluster_id": "c",
        "expires_ms": 0, "role": "worker", "uses_max": 1, "labels": {}, "labels_allowed": [],
        "grants": [], "join_addresses": ["$(id):1", "b:2"],
    }  # fmt: skip
    monkeypatch.setattr("zlayer_native.client.http.client.Api.post", lambda *_: made)
    out = zlayerd("token", "create").out
    assert "  zlayerd worker --server '$(id):1' --server b:2 --token-file -\n" in out
    assert "unknown to this version" in out


def test_quiet_prints_the_token_alone(line: str) -> None:
    assert "\n" not in line
    claims = decode(line).claims
    assert claims.labels == {"gpu": "a100"}
    assert claims.labels_allowed == ("zone",)
    assert claims.expires_s - claims.created_s == 3600


def test_out_writes_the_token_into_a_new_private_file(zlayerd: Zlayerd, tmp_path: Path) -> None:
    path = tmp_path / "join.token"
    done = zlayerd("token", "create", "--out", path)
    written = path.read_text()
    assert decode(written.strip()).claims.uses_max == 1
    assert path.stat().st_mode & 0o777 == 0o600
    assert written.strip() not in done.out + done.err
    assert done.out == ""
    assert "  zlayerd worker --server " in done.err
    assert done.err.endswith(" --token-file join.token\n")
    assert str(path) in zlayerd("token", "create", "--out", path, code=1).err
    assert path.read_text() == written


@pytest.mark.parametrize("form", ["json", "yaml"])
def test_created_as_the_apis_document(zlayerd: Zlayerd, form: str) -> None:
    out = zlayerd("token", "create", "-o", form, "--name", "n1").out
    made = {"json": json.loads, "yaml": yaml.safe_load}[form](out)
    assert made.keys() == {
        "jti", "name", "token", "cluster_id", "expires_ms", "role", "uses_max", "labels",
        "labels_allowed", "grants", "join_addresses",
    }  # fmt: skip
    assert decode(made["token"]).claims.jti == made["jti"]


@pytest.mark.parametrize(
    ("args", "code", "says"),
    [
        (["--ttl", "soon"], 2, "not a duration: expected whole seconds, or text such as"),
        (
            ["--ttl", "2d"],
            1,
            "ttl_secs: 172800 s; tokens from this server are valid for 24 h at most",
        ),
        (["--uses", "0"], 2, AT_LEAST_1),
        (["--uses", "many"], 2, "--uses"),
        (["--label", "gpu"], 2, "'gpu' is not key=value"),
        (["--label", "_GPU=x"], 1, "labels: expected 1"),
        (["--allow-label", "a b"], 1, "labels_allowed: expected 1"),
        (["--name", "Rack 7"], 1, "name: expected 1"),
        (["--role", "boss"], 2, "--role"),
        (["--role", "server", "--label", "a=b"], 1, "a token for servers can't have labels"),
        (["--reusable", "--uses", "2"], 2, "can't be combined with --uses"),
        (["--role", "server", "--uses", "17"], 1, "uses: expected a whole number from 1 to 16"),
    ],
)
def test_invalid_create_options_give_an_error_and_no_token(
    zlayerd: Zlayerd, cluster: FakeCluster, args: list[str], code: int, says: str
) -> None:
    assert says in zlayerd("token", "create", *args, code=code).err
    assert not cluster.state.tokens


def test_ls_shows_each_token_with_its_state_and_uses(
    zlayerd: Zlayerd, cluster: FakeCluster
) -> None:
    cluster.state.add_token(ONE, name="rack-7", labels={"gpu": "a100"}, nodes=[1000])
    cluster.state.add_token(TWO, revoked=True)
    cluster.state.add_token(OTHER, expires_ms=1000, uses_max=1, labels_allowed=["zone"])
    cluster.state.add_token("ef" * 16, uses_max=1, nodes=[1001])
    rows = zlayerd("token", "ls").rows
    assert rows[0] == ["ID", "NAME", "STATE", "USES", "EXPIRES"]
    assert rows[1] == [ONE, "rack-7", "live", "1/3", "in 58m59s"]
    assert [row[2] for row in rows[2:]] == ["revoked", "expired", "used up"]
    wide = zlayerd("token", "ls", "-o", "wide").rows
    assert wide[1][5:] == ["worker", "gpu=a100", "-", "1m ago"]
    assert wide[3][7] == "zone"
    assert zlayerd("token", "ls", "-o", "name").out.split()[:2] == [ONE, TWO]
    assert json.loads(zlayerd("token", "ls", "-o", "json").out)["items"][0]["use_count"] == 1
    assert yaml.safe_load(zlayerd("token", "ls", "-o", "yaml").out)["items"][1]["revoked"] is True


def test_an_empty_list_says_how_to_make_one(zlayerd: Zlayerd) -> None:
    assert zlayerd("token", "ls").err == "no tokens; make one with `zlayerd token create`\n"


@pytest.fixture
def three(cluster: FakeCluster) -> None:
    for jti, name in ((ONE, "one"), (TWO, "two"), (OTHER, "other")):
        cluster.state.add_token(jti, name=name)


@pytest.mark.usefixtures("three")
@pytest.mark.parametrize("given", [OTHER, "cd", "c"])
def test_an_id_may_be_given_as_a_prefix(zlayerd: Zlayerd, cluster: FakeCluster, given: str) -> None:
    assert dict(zlayerd("token", "inspect", given).rows)["name"] == "other"
    assert zlayerd("token", "revoke", given).out == f"revoked {OTHER}\n"
    assert [jti for jti, token in cluster.state.tokens.items() if token["revoked"]] == [OTHER]
    assert dict(zlayerd("token", "inspect", given).rows)["state"] == "revoked"


@pytest.mark.usefixtures("three")
@pytest.mark.parametrize("verb", ["revoke", "inspect"])
def test_an_ambiguous_prefix_lists_its_matches_and_changes_nothing(
    zlayerd: Zlayerd, cluster: FakeCluster, verb: str
) -> None:
    done = zlayerd("token", verb, "ab", code=1)
    assert f"2 tokens have an id that begins with ab: {ONE} one; {TWO} two" in done.err
    assert "hint: give more digits" in done.err
    assert not any(token["revoked"] for token in cluster.state.tokens.values())


def test_a_long_list_of_candidates_is_cut(zlayerd: Zlayerd, cluster: FakeCluster) -> None:
    for number in range(14):
        cluster.state.add_token(f"ab{number:030x}")
    err = zlayerd("token", "revoke", "ab", code=1).err
    assert err.count("ab0000") == 10
    assert "and 4 more" in err


@pytest.mark.usefixtures("three")
@pytest.mark.parametrize("given", ["ef", "0" * 32, "AB", "zz", "", "ab/../x", "a" * 33])
def test_no_such_token_exits_4(zlayerd: Zlayerd, given: str) -> None:
    assert "there is no" in zlayerd("token", "revoke", given, code=4).err


def test_revoked_as_a_document(zlayerd: Zlayerd, cluster: FakeCluster) -> None:
    cluster.state.add_token(ONE)
    done = zlayerd("token", "revoke", ONE, "-o", "json")
    assert json.loads(done.out) == {"jti": ONE, "revoked": True}


def test_inspecting_an_id_asks_the_server(zlayerd: Zlayerd, cluster: FakeCluster) -> None:
    cluster.state.add_token(ONE, nodes=[1007, 1003])
    facts = dict(zlayerd("token", "inspect", ONE[:5]).rows)
    assert (facts["uses"], facts["nodes"], facts["state"]) == ("2 of 3", "1003,1007", "live")
    document = json.loads(zlayerd("token", "inspect", ONE, "-o", "json").out)
    assert document == {**cluster.state.tokens[ONE], "nodes": [1003, 1007]}
    assert zlayerd("token", "inspect", ONE[:5], "-o", "name").out == f"{ONE}\n"


def test_a_token_with_very_many_uses_is_named_in_short_and_listed_by_pages(
    zlayerd: Zlayerd, cluster: FakeCluster
) -> None:
    nodes = list(range(1000, 3500))
    cluster.state.add_token(ONE, nodes=nodes, uses_max=100_000)
    facts = dict(zlayerd("token", "inspect", ONE).rows)
    assert facts["uses"] == "2500 of 100000"
    assert facts["nodes"] == ",".join(map(str, nodes[:20])) + " and 2480 more"
    assert json.loads(zlayerd("token", "inspect", ONE, "-o", "json").out)["nodes"] == nodes


def test_all_pages_of_tokens_are_listed(
    zlayerd: Zlayerd, cluster: FakeCluster, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr("zlayer_native.client.http.paging.PAGE_MAX", 2)
    wanted = [f"ab{number:030x}" for number in range(5)]
    for jti in (*wanted, OTHER):
        cluster.state.add_token(jti)
    assert zlayerd("token", "ls", "-o", "name").out.split() == [*wanted, OTHER]
    assert "5 tokens have an id that begins with ab" in zlayerd("token", "revoke", "ab", code=1).err


def test_a_token_as_an_argument_is_warned_of_and_not_repeated(alone: Zlayerd, line: str) -> None:
    alone.secrets = [line, line[40:80]]
    done = alone("token", "inspect", *NO_SERVER, line, "-o", "json")
    assert "history" in done.err
    assert done.out == alone("token", "inspect", *NO_SERVER, "-", "-o", "json", stdin=line).out
    for what in (line[:-9], line + "A" * TOKEN_CHARACTERS_MAX):
        assert "history" in alone("token", "inspect", *NO_SERVER, what, code=5).err


@pytest.mark.parametrize("how", ["stdin", "file"])
def test_inspecting_a_token_needs_no_server_and_never_repeats_it(
    alone: Zlayerd, line: str, authority: Authority, tmp_path: Path, how: str
) -> None:
    alone.secrets = [line, line[40:80]]
    alone.monkeypatch.delenv("ZLAYER_TOKEN_FILE")
    (tmp_path / "token").write_text(line + "\n")
    what = {"stdin": "-", "file": str(tmp_path / "token")}[how]
    facts = dict(alone("token", "inspect", *NO_SERVER, what, stdin=line + "\n").rows)
    assert facts["cluster"] == authority.cluster_id
    assert [facts["CA sha256"]] == list(authority.fingerprints())
    assert facts["uses"] == "at most 1"
    assert facts["labels"] == "gpu=a100"
    assert facts["workers may set"] == "zone"
    assert facts["expires"].startswith("in 59m")
    assert facts["signature"].startswith("not checked")
    document = json.loads(alone("token", "inspect", what, "-o", "json", stdin=line).out)
    assert document["ca_fingerprints"] == list(authority.fingerprints())
    assert document["signature_checked"] is False
    assert alone("token", "inspect", what, "-o", "name", stdin=line).out == f"{document['jti']}\n"


def test_an_invalid_token_is_not_echoed(alone: Zlayerd, line: str, tmp_path: Path) -> None:
    alone.secrets = [line[:60], line[-60:]]
    cut, garbage = tmp_path / "cut", tmp_path / "garbage"
    cut.write_text(line[:-9])
    garbage.write_bytes(bytes(range(256)) * 20)
    for what, code, says in (
        (line[4:], 5, "neither a token id"),
        ("\0", 5, "neither a token id"),
        (str(cut), 5, "this is not a usable token"),
        (str(garbage), 1, "longer than a token"),
        (str(tmp_path), 1, "Is a directory"),
        (str(tmp_path / "gone"), 5, "neither a token id"),
    ):
        assert says in alone("token", "inspect", what, code=code).err


@pytest.mark.parametrize(
    ("args", "uses", "hours"),
    [
        (["--reusable"], 100_000, 1),
        (["--ttl", "0"], 1, 24),
        (["--role", "server", "--reusable"], 16, 1),
    ],
)
def test_a_token_without_a_narrow_limit_comes_with_a_warning(
    zlayerd: Zlayerd, cluster: FakeCluster, args: list[str], uses: int, hours: int
) -> None:
    done = zlayerd("token", "create", "-q", *args)
    (token,) = cluster.state.tokens.values()
    assert token["uses_max"] == uses
    assert token["expires_ms"] / 1000 == pytest.approx(time.time() + hours * 3600, abs=60)
    assert f"warning: whoever reads this token can enrol {uses} machines until " in done.err
    assert f"`zlayerd token revoke {token['jti'][:8]}`" in done.err
    assert "warning" not in zlayerd("token", "create", "-q").err
