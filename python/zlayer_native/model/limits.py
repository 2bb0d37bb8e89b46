"""Limits that Python, the command line, HTTP and gRPC share; mirrors the core's `state::limits`."""

from zlayer_native.model.generated.constants import LIMITS

#: Maximum bytes of a key, or of a lock's name.
KEY_BYTES_MAX = LIMITS["key_bytes_max"]

#: Shortest and longest TTL of a lock, in milliseconds.
LOCK_TTL_MS_MIN, LOCK_TTL_MS_MAX = LIMITS["lock_ttl_ms_min"], LIMITS["lock_ttl_ms_max"]

#: Maximum bytes of a value.
VALUE_BYTES_MAX = LIMITS["value_bytes_max"]

#: Longest TTL of a key, in milliseconds.
VALUE_TTL_MS_MAX = LIMITS["value_ttl_ms_max"]

#: Maximum number of keys that one read may name.
READ_KEYS_MAX = LIMITS["read_keys_max"]

#: Maximum bytes of a secret.
SECRET_BYTES_MAX = LIMITS["secret_bytes_max"]

#: Maximum number of keys in the store.
VALUES_MAX = LIMITS["values_max"]

#: Maximum bytes of all keys and values in the store.
VALUES_BYTES_MAX = LIMITS["values_bytes_max"]

#: Maximum bytes of a request, unless it writes values.
REQUEST_BYTES_MAX = LIMITS["request_bytes_max"]

#: Maximum bytes of a request that carries a transaction.
TRANSACTION_BYTES_MAX = LIMITS["transaction_bytes_max"]

#: Maximum bytes of a server's response.
ANSWER_BYTES_MAX = LIMITS["answer_bytes_max"]

#: Maximum number of permits of a semaphore.
PERMITS_MAX = LIMITS["permits_max"]

#: Maximum bytes of the name of a work queue, and of `once`.
NAME_BYTES_MAX = LIMITS["queue_name_bytes_max"]

#: Maximum number of attempts at an item of a work queue.
ITEM_ATTEMPTS_MAX = LIMITS["item_attempts_max"]
