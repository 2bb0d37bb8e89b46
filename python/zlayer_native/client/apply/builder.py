"""Runs the user's Podman or Docker, with its own cache and logins. All calls block."""

import collections
import functools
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


class Built(NamedTuple):
    """An image in the builder's storage."""

    #: Unlike a tag, its id can't be moved to another image by a build that runs at the same time.
    id: str
    #: Such as `amd64`.
    arch: str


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

    def build(self, inputs: BuildInputs, images: Sequence[str]) -> Built:
        """Build one image under all of these names.

        Raises:
            ZLayerError: the build has failed.
        """
        options = [f"--tag={image}" for image in images]
        options += [f"--build-arg={argument}" for argument in inputs.args]
        named = {"file": inputs.dockerfile, "target": inputs.target, "platform": inputs.platform}
        options += [f"--{name}={value}" for name, value in named.items() if value]
        if self._is_podman:  # Its own format has no place for HEALTHCHECK and SHELL.
            options.append("--format=docker")
        elif self._has_buildx:  # A builder in a container would keep the result to itself.
            options.append("--load")
        activity = f"building {images[0]}"
        image_id = self._run_for_digest(activity, "build", "--iidfile", *options, inputs.context)
        lines = self._inspect(image_id, "arch={{.Architecture}}")
        arch = self._find(r"(?m)^arch=(\w+)$", lines, f"architecture of {images[0]}")
        return Built(image_id, arch)

    def push(self, built: Built, image: str) -> str:
        """Push an image to a name, and return its digest in the registry.

        Raises:
            ZLayerError: the push has failed.
        """
        activity = f"pushing {image}"
        if self._is_podman:
            # Docker and the nodes also accept a registry without TLS there.
            options = ["--tls-verify=false"] if is_on_loopback(image) else []
            arguments = (*options, built.id, f"docker://{image}")
            return self._run_for_digest(activity, "push", "--digestfile", *arguments)
        # Docker pushes only by tag, so check afterwards which image the tag had.
        self._run(activity, "tag", built.id, image)
        output = self._run(activity, "push", image)
        digest = self._find(f"digest: ({_DIGEST})", output, f"digest of {image}")
        if digest not in self._inspect(built.id, "{{.RepoDigests}}"):
            raise ZLayerError(
                f"another build took the name {image} during the push, and nothing was deployed:"
                " apply again"
            )
        return digest

    @functools.cached_property
    def _has_buildx(self) -> bool:
        """Whether `docker build` is buildx. The legacy builder has no `--load`, and needs none."""
        help_text = self._run("asking for options", "build", "--help", is_shown=False)
        return "--load" in help_text

    def _inspect(self, image_id: str, template: str) -> str:
        arguments = ("image", "inspect", f"--format={template}", image_id)
        return self._run(f"inspecting {image_id}", *arguments, is_shown=False)

    def _run_for_digest(self, activity: str, command: str, option: str, *arguments: str) -> str:
        """Run a command, and return the digest that it writes to the file of `option`."""
        with temporary_folder() as folder:
            file = folder / "digest"
            self._run(activity, command, f"{option}={file}", *arguments)
            written = file.read_text(errors="replace") if file.exists() else ""
        return self._find(f"({_DIGEST})", written, f"result of {activity}")

    def _find(self, pattern: str, text: str, wanted: str) -> str:
        if not (matches := re.findall(pattern, text)):
            raise ZLayerError(f"{self._name} did not report the {wanted}; nothing was deployed")
        return str(matches[-1])

    def _run(self, activity: str, *arguments: str, is_shown: bool = True) -> str:
        """Run the builder, and return its output; only the last lines, if it is shown."""
        last_lines = collections.deque[str](maxlen=_LAST_LINES if is_shown else None)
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
