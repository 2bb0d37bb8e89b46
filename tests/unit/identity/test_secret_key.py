"""The key of the secrets of services."""

import pytest

from zlayer_native.errors import IdentityError
from zlayer_native.identity.secret_key import SecretKey

KEY = SecretKey(bytes(range(32)))


def test_a_value_opens_only_with_its_key_and_under_its_name() -> None:
    sealed = KEY.seal("db", b"hunter2")
    assert SecretKey(bytes(range(32))).open("db", sealed) == b"hunter2"
    with pytest.raises(IdentityError, match="damaged"):
        KEY.open("other", sealed)
    with pytest.raises(IdentityError, match="another cluster's key"):
        SecretKey(bytes(32)).open("db", sealed)


def test_equal_values_have_one_id_and_different_ciphertexts() -> None:
    one, again = (KEY.seal("db", b"hunter2") for _ in range(2))
    assert one["sealed"] != again["sealed"]
    assert one["id"] == again["id"]
    others = (KEY.seal("b", b"hunter2"), SecretKey(bytes(32)).seal("db", b"hunter2"))
    assert one["id"] not in [other["id"] for other in others]


def test_the_stored_format_does_not_change() -> None:
    assert (
        KEY.open(
            "db",
            {
                "id": "5081dd886c4293334e97a0f899482313",
                "key_id": "d66c0b3115f0e51b165ef4bf8ab49764",
                "is_text": True,
                "sealed": "Vx1orNCMy4tEwkdaHn5yQkr6dxOOYwnoRrz2wp5ZrpmFMOE=",
            },
        )
        == b"hunter2"
    )
