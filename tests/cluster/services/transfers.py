"""Helpers for tests that move volumes between two workers."""

from typing import Any

from tests.cluster.support.operating import Operator
from zlayer_native import blocking

OTHER = {"worker-1": "worker-2", "worker-2": "worker-1"}


def connect(operator: Operator, **options: Any) -> Any:
    token = {} if "token" in options else {"token_file": operator.env["ZLAYER_TOKEN_FILE"]}
    return blocking.connect(operator.env["ZLAYER_ADDR"], **token, **options)
