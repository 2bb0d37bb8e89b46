"""Asks skopeo for the configuration of an image. It downloads no layers."""

import json
import re
import shutil
import subprocess
from typing import cast

from zlayer_native.compose.images import ImageConfig
from zlayer_native.errors import ConfigError
from zlayer_native.model.scalars.image_reference import (
    IMAGE_LOOKUP_SECS,
    for_podman,
    is_on_loopback,
)

#: The reason for each pattern in skopeo's error. The error is not shown: it may have a signed URL.
_REASONS = {
    "unauthorized|denied": "its registry wants a `docker login`, or does not have it",
    "(manifest|name) unknown": "its registry does not have it",
    "pinging": "its registry can't be reached",
}


def read_config(reference: str, arch: str) -> ImageConfig:
    """Return the `config` of an image; of a multi-architecture image, the one for `arch`.

    Raises:
        ConfigError: the image can't be read. The message is only the reason, for use in a note.
    """
    if (program := shutil.which("skopeo")) is None:
        raise ConfigError("skopeo is not installed")
    try:
        image = for_podman(reference)
    except ValueError as error:
        raise ConfigError(str(error)) from None
    command = [program, "--override-os=linux", f"--override-arch={arch}", "inspect"]
    command += ["--tls-verify=false"] if is_on_loopback(image) else []
    try:
        done = subprocess.run(  # noqa: S603 - no shell is involved
            [*command, "--config", "--raw", f"docker://{image}"],
            input="",
            capture_output=True,
            encoding="utf-8",
            errors="replace",
            timeout=IMAGE_LOOKUP_SECS,
            check=False,
        )
    except subprocess.TimeoutExpired:
        raise ConfigError(f"its registry did not answer in {IMAGE_LOOKUP_SECS} s") from None
    except OSError as error:
        raise ConfigError(f"skopeo can't be run: {error.strerror}") from None
    if done.returncode != 0:
        reasons = (reason for words, reason in _REASONS.items() if re.search(words, done.stderr))
        raise ConfigError(next(reasons, f"`skopeo inspect docker://{image}` says why"))
    try:
        return cast("ImageConfig", dict(json.loads(done.stdout).get("config") or {}))
    except AttributeError, RecursionError, TypeError, ValueError:
        raise ConfigError("its configuration is malformed") from None
