"""What the backends of a serving process and of a guest have in common."""

import contextlib
from abc import ABC, abstractmethod
from collections.abc import Iterator

from zlayer_native._bridge.requests import Requests
from zlayer_native.client.http.client import Api
from zlayer_native.client.remote.remote_backend import RemoteBackend
from zlayer_native.errors import ApiError


class FolderBackend(RemoteBackend, ABC):
    """The backend of `connect` for a `Cluster`, which is open as long as its core is."""

    def __init__(self, api: Api, core: Requests) -> None:
        self._core = core
        super().__init__(api)

    @property
    def state(self) -> str:
        """The state of the core, such as `open`."""
        return self._core.state

    def check(self) -> None:
        """Raise `Closed` after the cluster's `close`, and `ForkedProcess` in a forked child."""
        self._core.check_open()

    @contextlib.contextmanager
    def errors(self) -> Iterator[None]:
        """Raise the errors that the other calls of a `Cluster` raise."""
        try:
            with super().errors():
                yield
        except ApiError as error:
            if (own_error := self._cluster_error(error)) is None:
                raise
            raise own_error from None

    @abstractmethod
    def _cluster_error(self, error: ApiError) -> Exception | None:
        """Return the error to raise in place of one that only `connect` has, if there is one."""
