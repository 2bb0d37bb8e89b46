"""Finds the packages of a service in the cache, or installs them."""

import asyncio
import contextlib
import dataclasses
import os
import re
import shutil
from collections.abc import Awaitable, Callable, Mapping
from pathlib import Path
from typing import Any, NamedTuple

lazy import uv

from zlayer_native.model.workload.variables import fill
from zlayer_native.replicas.account import Ids, is_kept_apart
from zlayer_native.replicas.inherited import daemon_python
from zlayer_native.replicas.preparing.cache import Cache
from zlayer_native.replicas.preparing.default_python import Python
from zlayer_native.replicas.preparing.failure import Failure
from zlayer_native.replicas.preparing.helper import run_step
from zlayer_native.replicas.preparing.index_settings import IndexSettings, without_credentials
from zlayer_native.replicas.preparing.recipe import Recipe, hash_of
from zlayer_native.replicas.progress import Progress
from zlayer_native.system.supervision import start
lazy from zlayer_native.replicas.preparing import inexact_requirements
lazy from zlayer_native.replicas.preparing.install import Installed

#: Seconds that an installation may take: enough for large packages over a slow link.
_INSTALL_SECS = 3600
_REMIND_FIRST_SECS = 30
#: A service's variables that its installation gets, besides those that its requirements name.
_INDEX_VARIABLES = re.compile(
    r"UV_(INDEX\w*|DEFAULT_INDEX|EXTRA_INDEX_URL)|PIP_(EXTRA_)?INDEX_URL|POETRY_HTTP_BASIC_\w+"
)
_BUILD_VARIABLES = re.compile(r"SETUPTOOLS_SCM_PRETEND_VERSION\w*")


class Packages(NamedTuple):
    """A service's entries in the cache.

    Attributes:
        environment: the virtual environment.
        code: the artifact with its own packages installed; None if it has none.
        warnings: to be written to each replica's log.
    """

    environment: Path
    code: Path | None
    warnings: list[str]


class Wanted:
    """The packages that a service needs on this worker. Reads files.

    Attributes:
        family: hash of the requirements, the settings, the interpreter and the user.
        key: the cache key: `family` or, with two layers, the key of the artifact's layer.
        variables: the part of the service's `env` that the installation gets.
        secrets: the same for its `env_from_secret`.
    """

    def __init__(
        self, spec: Mapping[str, Any], tree: Path | None, ids: Ids | None, default: Python
    ) -> None:
        self.spec, self.tree, self.ids = spec, tree, ids
        self.python = os.environ.get("UV_PYTHON") or default.path
        self.uid = os.geteuid() if ids is None else ids.uid
        self.variables: dict[str, str] = {}
        self.secrets: dict[str, str] = {}
        recipe = Recipe(spec, tree)
        context = [self.python, default.version, self.uid]
        # Projects may have different secrets with the same name.
        context += filter(None, [spec.get("project")])
        if not recipe.is_exact:
            self.family = self.key = inexact_requirements.key_of(spec, recipe, context)
            return
        named = recipe.variables()
        visible = {} if is_kept_apart(spec, ids) else os.environ
        worker_variables = {name: visible[name] for name in named & visible.keys()}
        self.variables = {
            name: value
            for name, value in worker_variables.items()
            if not name.startswith("ZLAYER_")
        }
        for name, value in spec["env"].items():
            if (
                name in named
                or _INDEX_VARIABLES.fullmatch(name)
                or _BUILD_VARIABLES.fullmatch(name)
            ):
                self.variables[name] = fill(value, self.variables, strict=spec.get("strict", False))
        for name, secret in spec.get("env_from_secret", {}).items():
            if name in named or _INDEX_VARIABLES.fullmatch(name):
                self.secrets[name] = secret
                self.variables.pop(name, None)
        deciding = [fill(line, self.variables) for line in recipe.lines if "${" in line]
        deciding += [
            f"{name}={value}"
            for name, value in sorted(self.variables.items())
            if _INDEX_VARIABLES.fullmatch(name) and not name.endswith("_PASSWORD")
        ]
        settings = [IndexSettings(os.environ).described(), without_credentials(" ".join(deciding))]
        artifact = (spec.get("artifact") or {}).get("sha256")
        opaque_hash = artifact if recipe.is_opaque() else None
        self.family = self.key = hash_of(
            context, settings, self.secrets, recipe.described(), opaque_hash
        )
        if (recipe.project is not None or recipe.has_code) and not opaque_hash:
            build_variables = {
                name: value
                for name, value in spec["env"].items()
                if _BUILD_VARIABLES.fullmatch(name)
            }
            self.key = hash_of(self.family, artifact, build_variables)


def is_wanted(spec: Mapping[str, Any]) -> bool:
    """Return whether a service needs an environment."""
    name = (spec.get("artifact") or {}).get("name", "")
    return bool(spec.get("requirements") or spec.get("python_version")) or name.lower().endswith(
        ".whl"
    )


def find(cache: Cache, wanted: Wanted, fence: int) -> Packages | None:
    """Reserve the cache entries of the wanted packages for a replica; return them if all exist."""
    cache.claim(fence, wanted.key)
    if (folder := cache.find(wanted.key)) is None:
        return None
    notes = cache.notes(wanted.key)
    if "environment" not in notes:
        return Packages(folder / "venv", None, notes.get("warnings", []))
    cache.claim(fence, notes["environment"])
    if (environment := cache.find(notes["environment"])) is None:
        return None
    code = folder if notes["has_packages"] else None
    return Packages(environment / "venv", code, notes["warnings"])


async def install(
    cache: Cache, wanted: Wanted, secret: Callable[[str], Awaitable[str]], progress: Progress
) -> None:
    """Install the wanted packages into the cache.

    Calls with the same `wanted.family` (the hash of the requirements and settings) must not
    overlap.
    """
    secrets = {name: await secret(source) for name, source in wanted.secrets.items()}
    has_layers = wanted.key != wanted.family
    prefix = f"{wanted.family}-"
    key = f"{prefix}{os.urandom(4).hex()}" if has_layers else wanted.key
    known = cache.with_prefix(prefix)
    uv_folder = cache.uv_folder(wanted.uid)
    await progress.note("installing the requirements")
    with (
        cache.holding(uv_folder, *known.values()),
        cache.new_folder("scratch", 0o700) as scratch,
        cache.new_folder(key, 0o700) as target,
        cache.new_folder(wanted.key, 0o700) if has_layers else contextlib.nullcontext() as code,
    ):
        kept = ("artifact", "requirements", "extra_requirements", "exact_requirements")
        order = {
            "spec": {name: wanted.spec.get(name) for name in (*kept, "python_version", "strict")},
            "tree": wanted.tree,
            "target": target,
            "scratch": scratch,
            "cache": uv_folder,
            **({"code": code} if code else {}),
            "uv": _find_uv(),
            "python": wanted.python,
            "daemon_python": daemon_python(),
            "ids": None if wanted.ids is None else dataclasses.asdict(wanted.ids),
            "variables": wanted.variables,
            "secrets": secrets,
        }
        environments = [
            {**cache.notes(known_key), "folder": folder} for known_key, folder in known.items()
        ]
        reminder = start(_log_still_running(progress), "zlayer-install")
        try:
            async with asyncio.timeout(_INSTALL_SECS):
                arguments = {"order": order, "known": environments}
                done: Installed = await run_step("install", arguments, progress.output)
        except TimeoutError:
            raise Failure(f"uv did not finish within {_INSTALL_SECS} s", "node") from None
        finally:
            reminder.cancel()
        if code is None:
            cache.publish(key, target, done["bytes"], {"warnings": done["warnings"]})
            return
        keys = {str(folder): known_key for known_key, folder in known.items()}
        if (used := keys.get(done["environment"]["folder"])) is None:
            cache.publish(key, target, done["bytes"], done["environment"])
        notes = {"warnings": done["warnings"], "has_packages": done["has_packages"]}
        cache.publish(wanted.key, code, done["code_bytes"], {**notes, "environment": used or key})


async def _log_still_running(progress: Progress) -> None:
    """Log a sign of life now and then: uv is silent while it builds, or waits for a host."""
    waited, delay = 0, _REMIND_FIRST_SECS
    while True:
        await asyncio.sleep(delay)
        waited = delay = waited + delay
        await progress.output(f"still installing the requirements after {waited} s\n")


def _find_uv() -> str:
    with contextlib.suppress(ImportError, FileNotFoundError):
        return str(uv.find_uv_bin())
    if path := shutil.which("uv"):
        return path
    raise Failure("uv is not installed on this node: run `pip install uv`", "unsupported")
