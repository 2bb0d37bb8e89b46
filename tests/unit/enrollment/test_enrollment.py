"""Enrolment of a worker: when tokens are read, when certificates are renewed, what is kept."""

import io
import logging
import shutil
import sys
from datetime import UTC, datetime, timedelta
from pathlib import Path
from types import SimpleNamespace
from typing import Any

import pytest

from tests.unit.node.worker.fakes import FakeRegistrar, Issuer
from zlayer_native.enrollment.enroller import Enroller
from zlayer_native.enrollment.registrar import load_identity
from zlayer_native.enrollment.rpc_errors import CallRefused
from zlayer_native.enrollment.token_source import TokenSource
from zlayer_native.errors import (
    ConfigError,
    EnrollmentError,
    IdentityError,
    WorkerRemoved,
    ZLayerError,
)
from zlayer_native.identity.store import Identity, IdentityStore

LATER = timedelta(days=2)


@pytest.fixture(scope="module")
def issuer(tmp_path_factory: pytest.TempPathFactory) -> Issuer:
    return Issuer(tmp_path_factory.mktemp("enrollment"))


@pytest.fixture
def store(tmp_path: Path) -> IdentityStore:
    return IdentityStore(tmp_path / "identity")


def make_enroller(
    store: IdentityStore,
    *answers: Identity | ZLayerError,
    token: TokenSource | None = None,
    labels: dict[str, str] | None = None,
    name: str = "w1",
    **options: Any,
) -> tuple[Enroller, FakeRegistrar]:
    registrar = FakeRegistrar(store, *answers)
    machine = {"name": name, "labels": labels or {}}
    token = token or TokenSource(line="the-token\n")
    return Enroller(store, registrar, token, machine, secs=None, **options), registrar


def now() -> datetime:
    return datetime.now(UTC)


async def test_the_first_start_redeems_the_token(issuer: Issuer, store: IdentityStore):
    identity = issuer.identity()
    enroller, registrar = make_enroller(store, identity, labels={"zone": "a"})
    registrar.labels = {"from": "token"}
    member = await enroller.ensure_member(now())
    assert registrar.asked == [("enrol", "the-token")]
    assert member.identity == identity
    assert member.labels == {"zone": "a", "from": "token"}


async def test_later_starts_need_no_token_and_keep_the_labels(
    issuer: Issuer, store: IdentityStore, tmp_path: Path
):
    first, registrar = make_enroller(store, issuer.identity(), labels={"zone": "a"})
    registrar.labels = {"from": "token"}
    before = await first.ensure_member(now())

    missing = TokenSource(file=tmp_path / "no such file")
    again, registrar = make_enroller(store, token=missing, labels={"zone": "a"})
    assert await again.ensure_member(now()) == before
    assert registrar.asked == []


async def test_only_what_is_configured_differently_is_asked_for(
    issuer: Issuer, store: IdentityStore
):
    first, registrar = make_enroller(store, issuer.identity(), labels={"zone": "a", "gpu": "1"})
    identity = (await first.ensure_member(now())).identity
    assert await first.change_labels(identity) is None
    assert registrar.changes == []

    again, registrar = make_enroller(store, labels={"zone": "b", "disk": "ssd"})
    assert (await again.ensure_member(now())).labels == {"zone": "a", "gpu": "1"}
    registrar.labels = {"zone": "a", "gpu": "1", "rack": "an operator's"}
    wanted = {"zone": "b", "disk": "ssd", "rack": "an operator's"}
    assert await again.change_labels(identity) == wanted
    assert registrar.changes == [({"zone": "b", "disk": "ssd"}, ["gpu"])]
    assert await again.change_labels(identity) is None
    third, _ = make_enroller(store, labels={"zone": "b", "disk": "ssd"})
    assert (await third.ensure_member(now())).labels == wanted


async def test_a_change_of_labels_that_takes_long_is_logged(
    issuer: Issuer, store: IdentityStore, caplog: pytest.LogCaptureFixture
):
    """It is no wait for the enrolment: service managers are told of those."""
    told: list[ZLayerError] = []
    first, _ = make_enroller(store, issuer.identity())
    identity = (await first.ensure_member(now())).identity
    again, registrar = make_enroller(store, labels={"zone": "b"}, on_wait=told.append)
    registrar.failures = [EnrollmentError("a:1: the cluster is being upgraded")] * 3
    assert await again.change_labels(identity) == {"zone": "b"}
    assert caplog.text.count("is being upgraded") == 1
    assert told == []


async def test_a_refused_label_is_logged_at_each_start_and_the_old_labels_stay(
    issuer: Issuer, store: IdentityStore, caplog: pytest.LogCaptureFixture
):
    first, _ = make_enroller(store, issuer.identity(), labels={"zone": "a"})
    identity = (await first.ensure_member(now())).identity
    assert not [r for r in caplog.records if r.levelno >= logging.WARNING]
    for _ in range(2):
        caplog.clear()
        again, registrar = make_enroller(store, labels={"zone": "b"})
        registrar.refusal = EnrollmentError("a:1: label zone: the token sets another value")
        assert (await again.ensure_member(now())).labels == {"zone": "a"}
        assert await again.change_labels(identity) is None
        (told,) = [r.getMessage() for r in caplog.records if r.levelno == logging.ERROR]
        assert "label zone: the token sets another value" in told
        assert "zlayerd node label" in told


async def test_another_name_is_asked_for_until_it_is_taken(
    issuer: Issuer, store: IdentityStore, caplog: pytest.LogCaptureFixture
):
    first, _ = make_enroller(store, issuer.identity(), labels={"zone": "a"})
    identity = (await first.ensure_member(now())).identity
    again, registrar = make_enroller(store, name="gpu-7", labels={"zone": "b"})
    registrar.refusal = EnrollmentError("the token of this node was revoked")
    await again.change_name(identity)
    (told,) = [r.getMessage() for r in caplog.records if r.levelno == logging.ERROR]
    assert f"zlayerd node rename {identity.node_id} gpu-7" in told
    registrar.refusal = None
    assert await again.change_labels(identity) == {"zone": "b"}
    for _ in range(2):
        await again.change_name(identity)
    assert registrar.names == ["gpu-7", "gpu-7"]


async def test_a_changed_client_name_is_logged_once_with_the_rename_command(
    issuer: Issuer, store: IdentityStore, caplog: pytest.LogCaptureFixture
):
    first, _ = make_enroller(store, issuer.identity(), labels={"zone": "a"})
    identity = (await first.ensure_member(now())).identity
    for name in ("w1", "gpu-7", "gpu-7"):
        again, _ = make_enroller(store, name=name, labels={"zone": "b"})
        assert (await again.ensure_member(now())).labels == {"zone": "a"}
        again.note_name(identity)
    (told,) = [r.getMessage() for r in caplog.records if "rename" in r.getMessage()]
    assert f"zlayerd node rename {identity.node_id} gpu-7" in told
    assert await again.change_labels(identity) == {"zone": "b"}


@pytest.mark.parametrize("content", [None, b"", b"{", b'{"asked": 1}', b"[]"])
async def test_lost_or_odd_labels_are_no_reason_to_stay_out(
    issuer: Issuer, store: IdentityStore, content: bytes | None
):
    first, _ = make_enroller(store, issuer.identity(), labels={"zone": "a"})
    await first.ensure_member(now())
    path = store.folder / "labels.json"
    path.unlink()
    if content is not None:
        path.touch(mode=0o600)
        path.write_bytes(content)
    again, _ = make_enroller(store, labels={"zone": "a"})
    assert (await again.ensure_member(now())).labels == {"zone": "a"}


@pytest.mark.parametrize("own", [{"gpu": "b"}, {"zone": "a"}])
async def test_labels_of_release_2d6d296_stay_until_the_worker_has_its_own(
    issuer: Issuer, store: IdentityStore, own: dict[str, str]
):
    first, _ = make_enroller(store, issuer.identity())
    identity = (await first.ensure_member(now())).identity
    (store.folder / "labels.json").write_text('{"asked": {"gpu": "b"}, "granted": {"gpu": "b"}}')
    for name in ("w1", "w2"):  # Each name rewrites the file.
        without, registrar = make_enroller(store, name=name, labels={})
        assert (await without.ensure_member(now())).labels == {"gpu": "b"}
        assert await without.change_labels(identity) is None
        without.note_name(identity)
        assert registrar.asked == []
    with_own, _ = make_enroller(store, labels=own)
    await with_own.change_labels(identity)
    assert (await with_own.ensure_member(now())).labels == own
    without, _ = make_enroller(store, labels={})
    assert await without.change_labels(identity) == {}


async def test_no_identity_and_no_token_says_how_to_get_one(store: IdentityStore):
    enroller, registrar = make_enroller(store, token=TokenSource())
    with pytest.raises(ConfigError, match="zlayerd token create"):
        await enroller.ensure_member(now())
    assert registrar.asked == []


async def test_a_token_file_that_is_not_there_is_named(store: IdentityStore, tmp_path: Path):
    enroller, _ = make_enroller(store, token=TokenSource(file=tmp_path / "token"))
    with pytest.raises(IdentityError, match=r"token: No such file"):
        await enroller.ensure_member(now())


async def test_a_token_may_come_on_standard_input(
    issuer: Issuer, store: IdentityStore, monkeypatch: pytest.MonkeyPatch
):
    monkeypatch.setattr(sys, "stdin", SimpleNamespace(buffer=io.BytesIO(b"piped\n")))
    enroller, registrar = make_enroller(store, issuer.identity(), token=TokenSource(file=Path("-")))
    await enroller.ensure_member(now())
    assert registrar.asked == [("enrol", "piped")]


async def test_a_token_file_that_was_replaced_meanwhile_is_read_again(
    issuer: Issuer, store: IdentityStore, tmp_path: Path
):
    """A worker may wait for its servers longer than its token lives."""
    file = tmp_path / "token"
    file.write_text("old")
    refused = EnrollmentError("the token does not admit")
    enroller, registrar = make_enroller(
        *(store, refused, issuer.identity(), refused),
        token=TokenSource(file=file),
        on_wait=lambda _: file.write_text("new"),
    )
    registrar.failures = [EnrollmentError("a:1: can't be reached", retryable=True)]
    await enroller.ensure_member(now())
    assert registrar.asked == [("enrol", "old"), ("enrol", "new")]
    shutil.rmtree(store.folder)
    with pytest.raises(EnrollmentError, match="does not admit"):
        await enroller.ensure_member(now())  # Nothing newer is there.


async def test_an_expired_certificate_is_renewed_before_anything_else(
    issuer: Issuer, store: IdentityStore
):
    store.save(issuer.identity())
    fresh = issuer.identity(timedelta(days=9))
    enroller, registrar = make_enroller(store, fresh)
    assert (await enroller.ensure_member(now() + LATER)).identity == fresh
    assert registrar.asked == [("renew", None)]


async def test_a_certificate_past_its_grace_period_gives_reenrolment_instructions(
    issuer: Issuer, store: IdentityStore
):
    store.save(issuer.identity())
    too_old = EnrollmentError(
        "the certificate expired too long ago; enrol again with a token",
        code="FAILED_PRECONDITION",
    )
    enroller, _ = make_enroller(store, too_old)
    with pytest.raises(EnrollmentError, match="enrol again with a token") as refused:
        await enroller.ensure_member(now() + LATER)
    assert any(f"move {store.folder}" in note for note in refused.value.__notes__)
    assert store.load() is not None


async def test_a_worker_past_the_grace_period_reenrols_with_its_token(
    issuer: Issuer, store: IdentityStore
):
    store.save(issuer.identity())
    too_old = CallRefused("expired too long ago", reason="certificate_too_old")
    answers = (too_old, CallRefused("no uses left"), too_old, issuer.identity())
    enroller, registrar = make_enroller(store, *answers, token=TokenSource(line="new"))
    with pytest.raises(
        EnrollmentError, match=f"(?s)too long ago.*no uses left.*Keep {store.folder}"
    ):
        await enroller.ensure_member(now() + LATER)
    assert not (await enroller.ensure_member(now() + LATER)).is_new
    assert registrar.asked == [("renew", None), ("renew", "new")] * 2


async def test_a_removed_node_is_told_what_to_delete(issuer: Issuer, store: IdentityStore):
    store.save(issuer.identity())
    enroller, _ = make_enroller(store, WorkerRemoved("a:1: this node was removed from the cluster"))
    with pytest.raises(WorkerRemoved, match="was removed from the cluster") as removed:
        await enroller.ensure_member(now() + LATER)
    assert f"move {store.folder}" in str(removed.value)
    assert store.load() is not None


async def test_each_failed_round_is_reported_but_logged_once(
    issuer: Issuer, store: IdentityStore, caplog: pytest.LogCaptureFixture
):
    reported: list[str] = []
    enroller, registrar = make_enroller(
        store, issuer.identity(), on_wait=lambda e: reported.append(str(e))
    )
    registrar.failures = [EnrollmentError("a:1: can't be reached", retryable=True)] * 5
    await enroller.ensure_member(now())
    assert reported == ["a:1: can't be reached"] * 5
    assert caplog.text.count("can't be reached") == 1


def test_a_token_is_in_no_repr():
    assert "secret" not in repr(TokenSource(line="secret"))


async def test_an_identity_that_is_known_needs_no_subprocess(
    issuer: Issuer, store: IdentityStore, monkeypatch: pytest.MonkeyPatch
):
    """One that replaced it is checked in a subprocess."""
    known, newer = issuer.identity(), issuer.identity()
    asked: list[Any] = []

    async def answer(request: Any, _: Any) -> dict[str, Any]:
        asked.append(request["verb"])
        return {"identity": newer.to_json()}

    monkeypatch.setattr("zlayer_native.enrollment.registrar.run_enroll_subprocess", answer)
    assert await load_identity(store.folder, known) is None
    store.save(known)
    assert await load_identity(store.folder, known) is known
    assert asked == []
    store.save(newer)
    assert await load_identity(store.folder, known) == newer
    assert asked == ["load"]
