"""The path checks that all unpackers share."""

import pytest

from zlayer_native.system.archives.member_paths import follow_link, safe_parts


@pytest.mark.parametrize("name", ["/etc/passwd", "..", "a/../b", "a\0b"])
def test_an_unsafe_name_has_no_parts(name: str) -> None:
    assert safe_parts(name) is None


def test_empty_components_and_dots_are_dropped() -> None:
    assert safe_parts("./a//..b/") == ("a", "..b")


@pytest.mark.parametrize(
    ("links", "depth", "expected"),
    [
        ({"a/link": "../b"}, 0, "inside"),
        ({"a/link": "../b"}, 1, "outside"),
        ({"a/link": "/b"}, 0, "outside"),
        ({"a/link": "up/..", "a/up": ".."}, 0, "outside"),
        ({"a/link": "other", "a/other": "link"}, 0, "loop"),
    ],
)
def test_a_link_is_followed_through_other_links(
    links: dict[str, str], depth: int, expected: str
) -> None:
    targets = {tuple(name.split("/")): target for name, target in links.items()}
    assert follow_link(("a", "link"), targets, depth) == expected
