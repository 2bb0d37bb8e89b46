"""The folders and the uv setup of one installation. Runs in the helper process."""

import base64
import contextlib
import os
import re
from collections.abc import Callable, Iterable, Mapping
from pathlib import Path
from typing import Any, NotRequired, TypedDict
from urllib.parse import unquote

from zlayer_native.model.workload.variables import fill
from zlayer_native.replicas.preparing import trees
from zlayer_native.replicas.preparing.failure import Failure
from zlayer_native.replicas.preparing.index_settings import IndexSettings
from zlayer_native.replicas.preparing.pip_options import translate
from zlayer_native.replicas.preparing.recipe import Recipe
from zlayer_native.replicas.preparing.uv_command import Uv

_GIT_LOGIN = re.compile(r"git\+(https?://)([^/\s]+)@([^/\s]+)")
_WITHOUT_URL = re.compile(r"^(?!-|.*://).*", re.MULTILINE)
#: Without a limit, git waits for ever for a host that has stopped answering.
_DEFAULTS = {"GIT_HTTP_LOW_SPEED_LIMIT": "1", "GIT_HTTP_LOW_SPEED_TIME": "60"}
_DEFAULTS |= {"UV_PYTHON_DOWNLOADS": "never"}
#: A dummy `pyproject.toml`, which stops uv from searching the worker's parent folders for a
#: workspace and settings.
_BOUNDARY = b'[project]\nname = "none"\nversion = "0"\n[tool.uv]\n'


class Order(TypedDict):
    """The daemon's request for an installation."""

    #: The service's `artifact`, and its keys that describe the environment.
    spec: dict[str, Any]
    #: The unpacked artifact, which is only read.
    tree: str | None
    #: Empty folders: for the environment, for the artifact's own packages, and for temporary files.
    target: str
    code: NotRequired[str]
    scratch: str
    #: The cache of uv.
    cache: str
    uv: str
    #: The node's default interpreter, and the daemon's, which a service may also ask for.
    python: str
    daemon_python: str
    #: `uid`, `gid` and `groups` of the replica; None for this process's own.
    ids: dict[str, Any] | None
    #: The service's variables for the installation: the plain ones, and the secret ones.
    variables: dict[str, str]
    secrets: dict[str, str]


class Installation:
    """A copy of the artifact that builds may write to, a home folder, and uv set up for both.

    Args:
        order: the daemon's request.
        recipe: what to install.
        around: the folder that gets the copy.
        output: receives uv's output.
    """

    def __init__(
        self, order: Order, recipe: Recipe, around: Path, output: Callable[[str], None]
    ) -> None:
        self.order, self.recipe, self.output = order, recipe, output
        self.scratch, self.source = Path(order["scratch"]), around.resolve() / "source"
        #: Matches the path or URL of `source` in uv's output. It differs for each installation.
        self.source_pattern = rf"\S*/{re.escape(around.name)}/source"
        self.settings = IndexSettings(os.environ)
        self._service_variables = order["variables"] | order["secrets"]
        #: Warnings for each replica's log.
        self.warnings: list[str] = []
        #: The one among them that says that the node lacks the Python that a file asks for.
        self.python_warning: str | None = None
        self._logins: dict[str, str] = {}
        self.uv = Uv(order["uv"], order["ids"], output, order["secrets"].values())
        self.uv.workdir = self.source
        owner = None if (ids := order["ids"]) is None else [ids["uid"], ids["gid"]]
        self.source.mkdir()
        if order["tree"] is not None:
            trees.copy(order["tree"], str(self.source), owner)
        if owner is not None:
            for folder in (
                self.source,  # First: once the user owns `around`, it could replace this.
                around,
                self.scratch,
                Path(order["target"]),
                order["cache"],
            ):
                os.lchown(folder, *owner)
        self.fixed = {"UV_CACHE_DIR": order["cache"], "UV_NO_PROGRESS": "1", "UV_NO_WRAP": "1"}
        self.fixed |= {"HOME": order["scratch"], "TMPDIR": order["scratch"], "NO_COLOR": "1"}
        self.fixed |= {"GIT_CEILING_DIRECTORIES": str(around)}
        files = {self.scratch / name: data for name, data in self.settings.files.items()}
        if ids is None:
            files |= {self.scratch / name: data for name, data in self.settings.git_files.items()}
        if trusted := self.settings.trusted():
            files[self.scratch / "trusted.pem"] = trusted
            self.fixed["SSL_CERT_FILE"] = str(self.scratch / "trusted.pem")
        self.write(
            files | {folder / "pyproject.toml": _BOUNDARY for folder in (around, self.scratch)}
        )
        self.translated = translate(self.settings, {}, (), ())

    def write(self, files: Mapping[Path, bytes]) -> None:
        """Write files with the rights of the replica's user, who owns their folders."""
        with trees.as_user(self.order["ids"]):
            for path, data in files.items():
                path.parent.mkdir(parents=True, exist_ok=True)
                with contextlib.suppress(OSError):
                    if path.read_bytes() == data:
                        continue
                    path.unlink()  # A large file is a hard link to the shared copy.
                path.write_bytes(data)

    def use(self, variables: Mapping[str, str]) -> None:
        """Give uv these variables, and those that it always gets."""
        self.uv.variables = {**_DEFAULTS, **variables, **self.fixed}

    def follow_pip(self, lines: Iterable[str]) -> None:
        """Configure uv to choose packages as pip would, for requirements with these lines."""
        if self.settings.problem:
            raise Failure(f"pip's settings can't be read: {self.settings.problem}", "node")
        filled = [fill(line, self._service_variables) for line in lines]
        self.translated = translate(
            self.settings, self._service_variables, filled, self.recipe.uv_settings()
        )
        variables = self.translated.variables
        for number, (url, header) in enumerate(
            self._logins.items(), int(variables.get("GIT_CONFIG_COUNT", 0))
        ):
            variables[f"GIT_CONFIG_KEY_{number}"] = f"http.{url}.extraHeader"
            variables[f"GIT_CONFIG_VALUE_{number}"] = header
            variables["GIT_CONFIG_COUNT"] = str(number + 1)
        self.use(variables)

    def for_uv(self, text: str) -> str:
        """Rewrite requirements for uv.

        uv expands variables only in URLs and paths, so the others are filled in here. uv would pass
        the login of a git URL in git's arguments, so that is moved to git's variables.
        """

        def moved(match: re.Match[str]) -> str:
            scheme, login, host = match.groups()
            user, _, password = unquote(fill(login, self._service_variables)).partition(":")
            encoded = base64.b64encode(f"{user}:{password}".encode()).decode()
            self._logins[f"{scheme}{fill(host, self._service_variables)}"] = (
                f"Authorization: Basic {encoded}"
            )
            return f"git+{scheme}{host}"

        text = _WITHOUT_URL.sub(lambda line: fill(line[0], self.order["variables"]), text)
        return _GIT_LOGIN.sub(moved, text)

    def make_venv(self, python: str) -> Path:
        """Make the empty environment `TARGET/venv`."""
        venv = Path(self.order["target"], "venv")
        create = ("venv", "--quiet", "--no-project", f"--python={python}", str(venv))
        self.uv.run(*create, blame="unsupported", workdir=self.scratch)
        return venv
