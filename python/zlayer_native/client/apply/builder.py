"""Runs the user's Podman or Docker, with its own cache and logins. All calls block."""

from __future__ import annotations

import collections
import os
import re
import shutil
import subprocess
from collections.abc import Callable, Sequence
from pathlib import Path
from typing import NamedTuple

from zlayer_native.errors import ConfigError, ZLayerError
from zlayer_native.model.scalars.image_reference import is_on_loopback
from zlayer_native.system.files.deletion import temporary_folder

#: The variable that names the program to build with.
BUILDER_VARIABLE = "ZLAYERD_BUILDER"
#: Lines of the builder's output that an error repeats, and the longest line that is read at once.
_LAST_LINES, _LINE_BYTES_MAX = 15, 4096
_DIGEST = r"sha256:[0-9a-f]{64}"


class BuildInputs(NamedTuple):
    """Everything that decides what a build produces."""

    context: str
    dockerfile: str | None
    target: str | None
    #: Each is `NAME=VALUE`, or `NAME` for a variable of the environment.
    args: tuple[str, ...]
    platform: str | None


class Builder:
    """The installed builder. `show` gets each line of its output.

    Raises:
        ConfigError: none is installed.
    """

    def __init__(self, show: Callable[[str], None]) -> None:
        self._show = show
        chosen = os.environ.get(BUILDER_VARIABLE)
        installed = filter(None, map(shutil.which, [chosen] if chosen else ["podman", "docker"]))
        if (program := next(installed, None)) is None:
            problem = (
                f"{BUILDER_VARIABLE} names {chosen}, which is not installed"
                if chosen
                else "neither podman nor docker is installed"
            )
            raise ConfigError(
                f"images can't be built, because {problem}: install Podman or Docker, or push the"
                " images from another machine and apply without --build"
            )
        self._program = program
        self._name = Path(program).stem
        self._is_podman = "podman" in Path(program).resolve().name

    def build(self, inputs: BuildInputs, images: Sequence[str]) -> str:
        """Build one image under all of these names, and return its architecture, such as `amd64`.

        Raises:
            ZLayerError: the build has failed.
        """
        options = [f"--tag={image}" for image in images]
        options += [f"--build-arg={argument}" for argument in inputs.args]
        named = {"file": inputs.dockerfile, "target": inputs.target, "platform": inputs.platform}
        options += [f"--{name}={value}" for name, value in named.items() if value]
        if self._is_podman:  # Its own format has no place for HEALTHCHECK and SHELL.
            options.append("--format=docker")
        self._run(f"building {images[0]}", "build", *options, inputs.context)
        inspect = ("image", "inspect", "--format=arch={{.Architecture}}", images[0])
        lines = self._run(f"inspecting {images[0]}", *inspect, is_shown=False)
        return self._find(r"(?m)^arch=(\w+)$", lines, f"architecture of {images[0]}")

    def push(self, image: str) -> str:
        """Push an image, and return its digest in the registry.

        Raises:
            ZLayerError: the push has failed.
        """
        activity, wanted = f"pushing {image}", f"digest of {image}"
        if not self._is_podman:
            return self._find(f"digest: ({_DIGEST})", self._run(activity, "push", image), wanted)
        # Docker and the nodes also accept a registry without TLS there.
        options = ["--tls-verify=false"] if is_on_loopback(image) else []
        with temporary_folder() as folder:
            file = folder / "digest"
            file.touch()
            self._run(activity, "push", *options, f"--digestfile={file}", image)
            return self._find(f"({_DIGEST})", file.read_text(errors="replace"), wanted)

    def _find(self, pattern: str, text: str, wanted: str) -> str:
        if not (matches := re.findall(pattern, text)):
            raise ZLayerError(f"{self._name} did not report the {wanted}; nothing was deployed")
        return str(matches[-1])

    def _run(self, activity: str, *arguments: str, is_shown: bool = True) -> str:
        """Run the builder, and return the last lines of its output."""
        last_lines = collections.deque[str](maxlen=_LAST_LINES)
        try:
            process = subprocess.Popen(  # noqa: S603 - no shell is involved
                [self._program, *arguments],
                stdin=subprocess.DEVNULL,
                stdout=subprocess.PIPE,
                stderr=subprocess.STDOUT,
                # An attestation has the time of the build, so every build would get a new digest.
                env={**os.environ, "BUILDX_NO_DEFAULT_ATTESTATIONS": "1"},
            )
        except OSError as error:
            raise ZLayerError(f"{self._program} can't be run: {error.strerror}") from None
        with process:
            try:
                while process.stdout and (raw := process.stdout.readline(_LINE_BYTES_MAX)):
                    if line := raw.decode(errors="replace").rstrip():
                        last_lines.append(line)
                        if is_shown:
                            self._show(line)
            except BaseException:
                process.terminate()
                raise
        if process.returncode != 0:
            summary = (
                f"{activity} failed, and nothing was deployed; {self._name} exited with"
                f" {process.returncode}{', and its last output was:' * bool(last_lines)}"
            )
            raise ZLayerError("\n  ".join([summary, *last_lines]))
        return "\n".join(last_lines)
