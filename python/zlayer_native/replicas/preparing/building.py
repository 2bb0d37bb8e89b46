"""Finds the result of a service's `build` in the cache, or runs the build."""

import asyncio
import dataclasses
import os
import re
from collections.abc import Awaitable, Callable, Mapping
from pathlib import Path
from typing import Any

from zlayer_native.model.workload.variables import fill, referenced_variables
from zlayer_native.replicas.account import Account
from zlayer_native.replicas.inherited import only_utf8, worker_variables
from zlayer_native.replicas.preparing.cache import Cache
from zlayer_native.replicas.preparing.environments import Packages
from zlayer_native.replicas.preparing.failure import Failure
from zlayer_native.replicas.preparing.helper import run_step
from zlayer_native.replicas.preparing.recipe import hash_of
from zlayer_native.replicas.progress import Progress

#: Seconds that a build may take, the same as an installation.
_BUILD_SECS = 3600
#: Variables of the worker that tell package managers how to reach their registries.
_NETWORK_VARIABLES = re.compile(
    r"(?i:(HTTPS?|ALL|NO)_PROXY|NPM_CONFIG_(REGISTRY|CAFILE))|SSL_CERT_(FILE|DIR)"
    r"|NODE_EXTRA_CA_CERTS|GOPROXY"
)


class Build:
    """The build that a service needs on this worker.

    It gets only `PATH` and the service's variables that its command names. So changing other
    variables needs no new build, and services with the same code share one.

    Attributes:
        key: the cache key. The entry has the folder `source`, and `packages` if the artifact has
            any.
    """

    def __init__(
        self,
        spec: Mapping[str, Any],
        tree: Path | None,
        packages: Packages | None,
        account: Account,
    ) -> None:
        named = referenced_variables(spec["build"]) | {"PATH"}
        secrets = spec.get("env_from_secret", {})
        self._declared = {name: spec["env"][name] for name in sorted(named & spec["env"].keys())}
        self._secrets = {name: secrets[name] for name in sorted(named & secrets.keys())}
        self._account, self._is_strict = account, spec.get("strict", False)
        self._inputs = {
            "command": spec["build"],
            "tree": tree and str(tree),
            "environment": str(packages.environment) if packages else None,
            "code": str(packages.code) if packages and packages.code else None,
            "ids": None if account.ids is None else dataclasses.asdict(account.ids),
        }
        if tree is None:
            files = spec["files"].items()
            self._inputs["files"] = {
                name: file["content"] for name, file in files if "content" in file
            }
        if (root := account.root) is not None:
            self._inputs["root"] = root._asdict() | {"user": dataclasses.asdict(root.user)}
        self.key = hash_of(self._inputs, self._declared, self._secrets, spec.get("project"))

    async def run(
        self, cache: Cache, secret: Callable[[str], Awaitable[str]], progress: Progress
    ) -> Path:
        """Build, and return the new entry."""
        secrets = {name: await secret(value) for name, value in self._secrets.items()}
        base = {
            name: value for name, value in os.environ.items() if _NETWORK_VARIABLES.fullmatch(name)
        }
        # An image lacks the worker's files, so drop paths.
        if self._account.root and self._account.root.layers:
            base = {name: value for name, value in base.items() if not value.startswith("/")}
        base |= only_utf8(worker_variables()) | self._account.variables | secrets
        strict, declared = self._is_strict, self._declared.items()
        variables = base | {name: fill(value, base, strict=strict) for name, value in declared}
        await progress.note("running the build")
        with (
            cache.new_folder("scratch", 0o700) as scratch,
            cache.new_folder(self.key, 0o700) as target,
        ):
            order = self._inputs | {"target": target.resolve(), "scratch": scratch}
            order |= {"variables": variables, "hidden": [*secrets.values()], "strict": strict}
            try:
                async with asyncio.timeout(_BUILD_SECS):
                    size = await run_step("build", {"order": order}, progress.output)
            except TimeoutError:
                message = f"the build did not finish within {_BUILD_SECS} s"
                raise Failure(message, "version") from None
            cache.publish(self.key, target, size)
        return target
