"""Handler of `/api/v1/log-level`."""

from typing import Annotated, TypedDict

from pydantic import Field
from starlette.requests import Request

from zlayer_native.api.handlers import Handlers
from zlayer_native.api.messages import parsing
from zlayer_native.api.messages.answers import Json
from zlayer_native.api.messages.fields import Expected
from zlayer_native.system.log_level import EXPECTED

#: Maximum length of a level, in characters.
_LEVEL_MAX = 2048


class Level(parsing.Body):
    """A log level."""

    level: Annotated[str, Field(max_length=_LEVEL_MAX), Expected(EXPECTED)]


class LevelChanged(TypedDict):
    """The log level now in effect."""

    level: str


class LogLevels(Handlers):
    """Handler of changes of the log level."""

    async def put(self, request: Request, body: Level) -> Json[LevelChanged]:
        """Set the log level until the server restarts or reloads its configuration."""
        try:
            self._options.set_log_level(body.level)
        except ValueError as error:
            raise parsing.invalid_field("level", f"{error}; expected {EXPECTED}") from None
        return Json({"level": body.level})
