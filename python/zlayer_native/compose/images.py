"""The configurations of a project's images. Each is read once."""

from collections.abc import Callable, Container, Mapping, Sequence
from concurrent.futures import Future, ThreadPoolExecutor
from typing import Any, TypedDict

from zlayer_native.compose import schema
from zlayer_native.compose.draft import Draft
from zlayer_native.compose.reading import STAND_IN
from zlayer_native.errors import ConfigError


class ImageConfig(TypedDict, total=False):
    """The keys that are read from an image's `config`. Their values have not been validated."""

    Env: Any
    Healthcheck: Any
    Shell: Any


#: Returns the configuration of an image for an architecture, or raises `ConfigError`.
type ReadConfig = Callable[[str, str], ImageConfig]
type _Lookup = Future[ImageConfig]

_LOOKUPS_AT_ONCE = 8


class Images:
    """Reads the images of Compose's `services`. Without `read_config`, every lookup fails.

    The services in `built` have no image yet.
    """

    def __init__(
        self,
        services: Mapping[str, schema.Service],
        read_config: ReadConfig | None,
        built: Container[str] = (),
    ) -> None:
        self._built = built
        self._services = services
        self._read_config = read_config
        self._lookups: dict[tuple[str, str], _Lookup] = {}

    def look_up(self, drafts: Sequence[Draft]) -> list[tuple[Draft, _Lookup]]:
        """Pair each service with its finished lookup, whose `result` may raise `ConfigError`."""
        with ThreadPoolExecutor(_LOOKUPS_AT_ONCE) as pool:
            for image in {*map(self._image_of, drafts)} - self._lookups.keys():
                self._lookups[image] = pool.submit(self._read, *image)
        return [(draft, self._lookups[self._image_of(draft)]) for draft in drafts]

    def _read(self, image: str, arch: str) -> ImageConfig:
        if not image:
            raise ConfigError("it has not been built yet")
        if STAND_IN.search(image):
            raise ConfigError("it has no name in a registry")
        if self._read_config is None:
            raise ConfigError("--offline")
        return self._read_config(image, arch)

    def _image_of(self, draft: Draft) -> tuple[str, str]:
        service = self._services[draft.name]
        arch = (service.get("platform") or "").partition("/")[2].partition("/")[0]
        image = None if draft.name in self._built else service.get("image")
        return image or "", arch or "amd64"
