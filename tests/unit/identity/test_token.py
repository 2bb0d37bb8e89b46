"""Join tokens: encoding, and decoding on the joining machine and on the server."""

import re
from dataclasses import replace
from pathlib import Path

import pytest
from hypothesis import given, settings
from hypothesis import strategies as st

from tests.unit.identity.token_claims import NOW, claims
from zlayer_native.errors import InvalidRequest, TokenInvalid
from zlayer_native.identity.authority import Authority
from zlayer_native.identity.claims import TTL_SECS_MAX, USES_MAX
from zlayer_native.identity.token import TOKEN_CHARACTERS_MAX, decode


@pytest.fixture(scope="module")
def authority(tmp_path_factory: pytest.TempPathFactory) -> Authority:
    return Authority.create(tmp_path_factory.mktemp("x") / "cluster", "c1")


NAMES = st.from_regex(r"[a-z0-9]([-a-z0-9_]{0,20}[a-z0-9])?", fullmatch=True)


@settings(deadline=None)
@given(
    ttl=st.integers(1, TTL_SECS_MAX),
    uses=st.integers(1, USES_MAX),
    labels=st.dictionaries(NAMES, NAMES, max_size=8),
    allowed=st.lists(NAMES, max_size=8),
)
def test_a_token_decodes_to_its_original_claims(
    authority: Authority, ttl: int, uses: int, labels: dict[str, str], allowed: list[str]
) -> None:
    made = claims(expires_s=NOW + ttl, uses_max=uses, labels=labels, labels_allowed=tuple(allowed))
    line = authority.token_signer.issue(made)
    read = decode(line)
    made = replace(made, jti=authority.token_signer.jti_of(line))
    assert read.claims == made
    assert read.cas == authority.certificates
    assert authority.token_signer.verify(line, NOW) == made
    assert re.fullmatch(r"zlt1[A-Za-z0-9_-]+", line)
    assert len(line) <= TOKEN_CHARACTERS_MAX


def test_each_token_has_an_id_of_its_own(authority: Authority) -> None:
    signer = authority.token_signer
    assert signer.jti_of(signer.issue(claims())) != signer.jti_of(signer.issue(claims()))


def test_a_plain_token_is_short(authority: Authority) -> None:
    assert len(authority.token_signer.issue(claims())) < 900


def test_labels_that_fill_more_than_a_line_are_refused(authority: Authority) -> None:
    labels = {f"{n:02}{'x' * 60}": "y" * 63 for n in range(32)}
    with pytest.raises(InvalidRequest, match="fewer or shorter labels"):
        authority.token_signer.issue(claims(labels=labels))


@pytest.mark.parametrize(
    ("field", "value"),
    [
        ("uses_max", 0),
        ("uses_max", -1),
        ("uses_max", USES_MAX + 1),
        ("uses_max", 2**32 - 1),
        ("uses_max", True),
        ("uses_max", 1.0),
        ("expires_s", NOW),
        ("expires_s", NOW - 1),
        ("expires_s", NOW + TTL_SECS_MAX + 1),
        ("expires_s", 2**63 - 1),
        ("created_s", -1),
        ("created_s", 2**63 - 1),
        ("labels", {"a b": "c"}),
        ("labels", {"a": " "}),
        ("labels", {"a": "../b"}),
        ("labels", {"zlayer.io/role": "x"}),
        ("labels", {f"k{n}": "v" for n in range(33)}),
        ("labels_allowed", ("_A",)),
        ("labels_allowed", ("zlayer.io/role",)),
        ("labels_allowed", tuple(f"k{n}" for n in range(33))),
    ],
)
def test_claims_out_of_range_are_not_issued(
    authority: Authority, field: str, value: object
) -> None:
    with pytest.raises(InvalidRequest):
        authority.token_signer.issue(claims(**{field: value}))


def test_a_damaged_token_is_rejected_with_the_reason(authority: Authority) -> None:
    line = authority.token_signer.issue(claims())
    for damaged, why in (
        (f"{line}\n", "white space"),
        (f" {line}", "white space"),
        (f"{line}=", "padding"),
        ("", "white space"),
        (line[:-3], "truncated|last character|not a CA|not a certificate|trailing bytes"),
        (line[:200], "truncated"),
        ("A" + line[1:], "does not begin with zlt1"),
        ("zlt2" + line[4:], "newer version"),
        (line * 10, "longer than 4096"),
    ):
        with pytest.raises(TokenInvalid, match=f"not a usable token: .*({why})") as refused:
            decode(damaged)
        assert line[20:40] not in str(refused.value)


def test_a_token_that_was_verified_still_expires_and_ends_with_its_ca(tmp_path: Path) -> None:
    authority = Authority.create(tmp_path / "cluster", "c1")
    signer = authority.token_signer
    line = signer.issue(claims())
    assert signer.verify(line, NOW) is signer.verify(line, NOW + 1), "it is remembered"
    for other in (line[:-8] + "A" * 8, line + "A", line + "\ud800"):
        with pytest.raises(TokenInvalid):
            signer.verify(other, NOW)
    with pytest.raises(TokenInvalid, match="expired"):
        signer.verify(line, NOW + 3600)
    with pytest.raises(TokenInvalid, match="not valid before"):
        signer.verify(line, NOW - 86_400)
    signer.trust(Authority.create(tmp_path / "next", "c1").ca_der_list)
    with pytest.raises(TokenInvalid, match="CA that has been replaced"):
        signer.verify(line, NOW)


def test_only_a_few_tokens_are_remembered(authority: Authority) -> None:
    signer = authority.token_signer
    line = signer.issue(claims())
    first = signer.verify(line, NOW)
    for _ in range(100):
        signer.verify(signer.issue(claims()), NOW)
    again = signer.verify(line, NOW)
    assert again == first
    assert again is not first
