"""The key `image_build`: how `apply --build` makes the image. Servers never get this key."""

import os
import re
from typing import Annotated

from pydantic import AfterValidator, Field

from zlayer_native.model.reporting.field_errors import field_error
from zlayer_native.model.reporting.problems import shown
from zlayer_native.model.workload.blocks import Block
from zlayer_native.model.workload.fields import Line, LocalPath, Text

_REMOTE_CONTEXT = re.compile(r"(https?|git|ssh)://|git@")


def _argument_name(name: str) -> str:
    if not re.fullmatch(r"[\w.-]+", name):
        raise field_error(f"got {shown(name)}", "a name of letters, digits, '_', '-' and '.'")
    return name


_ArgumentName = Annotated[Line, AfterValidator(_argument_name)]


class ImageBuild(Block):
    """How `apply --build` builds `image`. A string is shorthand for `context`.

    Attributes:
        context: the build's folder, relative to the service or job file, or the URL of a git
            repository.
        dockerfile: path of the Dockerfile, relative to the context; by default `Dockerfile`, or
            else `Containerfile`.
        target: the stage of the Dockerfile to build; by default the last.
        args: build arguments: `{VERSION: "1.2"}`.
        args_from_env: names of build arguments whose values come from the environment of `apply`,
            so that they appear neither in the file nor in the builder's command line.
    """

    context: LocalPath = "."
    dockerfile: LocalPath | None = None
    target: Line | None = None
    args: dict[_ArgumentName, Text] = Field(default_factory=dict)
    args_from_env: tuple[_ArgumentName, ...] = ()


def is_remote_context(context: str) -> bool:
    """Whether a context is a URL, which the builder fetches."""
    return bool(_REMOTE_CONTEXT.match(context))


def from_context(value: object) -> object:
    """Read a string as shorthand for `context`."""
    return {"context": value} if isinstance(value, str | os.PathLike) else value
