"""Limits that Python, the command line, HTTP and gRPC share; mirrors the core's `state::limits`."""

from zlayer_native.model.generated.constants import LIMITS

#: Maximum bytes of a key, or of a lock's name.
KEY_BYTES_MAX = LIMITS["key_bytes_max"]

#: Maximum bytes of a value.
VALUE_BYTES_MAX = LIMITS["value_bytes_max"]

#: Maximum bytes of a request that writes values.
REQUEST_BYTES_MAX = LIMITS["request_bytes_max"]

#: Maximum bytes of a request that carries a transaction.
TRANSACTION_BYTES_MAX = LIMITS["transaction_bytes_max"]

#: Maximum bytes of a server's response.
ANSWER_BYTES_MAX = LIMITS["answer_bytes_max"]
