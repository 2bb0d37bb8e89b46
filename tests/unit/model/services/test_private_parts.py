"""What `services:read` and support bundles leave out of a declaration."""

from zlayer_native.model.workload.private_parts import without_private_parts


def test_urls_lose_their_credentials():
    declared = {
        "artifact": {"url": "https://me:word@example.com/a.tgz?Signature=abc", "sha256": "00"},
        "requirements": ["redis>=5", "app @ git+https://token@example.com/app.git@v1"],
    }
    assert without_private_parts(declared) == {
        "artifact": {"url": "https://example.com/a.tgz", "sha256": "00"},
        "requirements": ["redis>=5", "app @ git+https://example.com/app.git@v1"],
    }
    assert "word" in declared["artifact"]["url"], "the original is unchanged"
