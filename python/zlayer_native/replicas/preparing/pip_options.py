"""Makes uv choose packages as pip would. uv reads neither pip's settings nor all of its options.

There is one exception. pip takes the highest version on any index, so anybody can replace a private
package by publishing its name. Here a package comes from the first index that has its name.
"""

import os
import re
from collections.abc import Mapping, Sequence
from typing import Any, NamedTuple

from zlayer_native.replicas.preparing.index_settings import (
    IndexSettings,
    indexes_of,
    pip_variables,
)

#: Options in requirements files that uv ignores, or that the worker's settings would override.
FILE_OPTIONS = re.compile(
    r"(?:^|\s)(?:(-i|--index-url|--trusted-host)[\s=]*(\S+)|(--pre|--require-hashes|--hash)\b(?!-))"
)
_EXTRA_INDEX = re.compile(r"--extra-index-url[\s=]*[\"']?(\w+://[^\s\"']+)")
_PYPI = re.compile(r"https?://([^/]*@)?(test\.)?pypi\.(python\.)?org(/|$)")
_VARIABLES = {
    "index-url": "UV_DEFAULT_INDEX",
    "extra-index-url": "UV_EXTRA_INDEX_URL",
    "client-cert": "SSL_CLIENT_CERT",
    "retries": "UV_HTTP_RETRIES",
    "keyring-provider": "UV_KEYRING_PROVIDER",
    "uploaded-prior-to": "UV_EXCLUDE_NEWER",
    "build-constraint": "UV_BUILD_CONSTRAINT",
}
#: pip options that affect what is installed, but can't be passed to uv.
_UNSUPPORTED = {"prefer-binary", "ignore-requires-python", "no-build-isolation", "use-deprecated"}
_UNSUPPORTED |= {"config-settings", "global-option", "requirement", "all-releases", "only-final"}
_UV_DEFAULT, _UV_EXTRA = ("UV_DEFAULT_INDEX", "UV_INDEX_URL"), ("UV_INDEX", "UV_EXTRA_INDEX_URL")


class Translation(NamedTuple):
    """The variables and arguments for uv.

    Attributes:
        variables: for all its commands.
        index_arguments: for the commands that may use an index.
        arguments: for the commands that resolve requirements; includes `index_arguments`.
        needs_hashes: every package must have a hash.
        has_own_index: the worker, rather than the project, decides where packages come from.
        has_ordered_indexes: there are several indexes, and no setting says how uv chooses one.
        ignored: the settings of pip that have no effect.
    """

    variables: dict[str, str]
    index_arguments: list[str]
    arguments: list[str]
    needs_hashes: bool
    has_own_index: bool
    has_ordered_indexes: bool
    ignored: list[str]


def translate(
    worker: IndexSettings,
    of_service: Mapping[str, str],
    lines: Sequence[str],
    of_project: Sequence[Mapping[str, Any]],
) -> Translation:
    """Combine the settings. The artifact's index has the highest priority, the worker's the lowest.

    Args:
        worker: the worker's settings.
        of_service: the variables that the service gives to the installation.
        lines: the lines of the requirements files, with variables substituted.
        of_project: the uv settings in the artifact.
    """
    pip = dict(worker.pip)
    variables = dict(worker.variables)
    service_pip = pip_variables(of_service)
    hosts = [*variables.get("UV_INSECURE_HOST", "").split(), *pip.get("trusted-host", "").split()]
    if "index-url" in service_pip or any(map(of_service.get, _UV_DEFAULT)):
        _remove(variables, *_UV_DEFAULT)
    elif any(map(variables.get, _UV_DEFAULT)) or indexes_of(worker.uv, default=True):
        _remove(pip, "index-url", "no-index")
    pip |= service_pip
    variables |= of_service
    if indexes_of(of_project, default=True):
        _remove(variables, *_UV_DEFAULT)
        _remove(pip, "index-url", "extra-index-url")
    uv_settings = [*of_project, *worker.uv]
    for option, value, flag in (match for line in lines for match in FILE_OPTIONS.findall(line)):
        if option == "--trusted-host":
            hosts.append(value)
        elif flag:
            pip["pre" if flag == "--pre" else "require-hashes"] = "yes"
        else:  # As in pip, it replaces all of the worker's indexes.
            _remove(variables, *_UV_DEFAULT, *_UV_EXTRA)
            _remove(pip, "extra-index-url")
            pip["index-url"] = value.strip("\"'")
            if indexes_of(worker.uv, default=False):
                variables["UV_NO_CONFIG"] = "1"
                uv_settings = []
    # Indexes that are configured for uv keep their order.
    tables = [
        *uv_settings,
        *(table["pip"] for table in uv_settings if isinstance(table.get("pip"), dict)),
    ]
    has_rule = indexes_of(uv_settings, default=False) or any(
        "index-strategy" in table for table in tables
    )
    ordered: list[str] = []
    if not (has_rule or any(map(variables.get, _UV_EXTRA))):
        ordered = _private_indexes_first(worker, variables, pip, lines)
        variables["UV_EXTRA_INDEX_URL"] = " ".join(ordered)
    elif indexes_of(of_project, default=False):
        _remove(pip, "extra-index-url")  # It would take priority over the project's indexes.
    for option, name in _VARIABLES.items():
        if option in pip and (option != "keyring-provider" or pip[option] == "subprocess"):
            # For equal versions pip prefers the last index, and uv the first.
            variables.setdefault(name, " ".join(reversed(pip[option].split())))
    links = ",".join(filter(None, (variables.get("UV_FIND_LINKS"), *find_links(pip))))
    variables |= {"UV_FIND_LINKS": links, "UV_INSECURE_HOST": " ".join(hosts)}
    if seconds := re.match(r"[1-9]\d*", pip.get("timeout", "")):
        variables.setdefault("UV_HTTP_TIMEOUT", seconds[0])
    if proxy := pip.get("proxy"):
        variables |= dict.fromkeys(
            ("HTTP_PROXY", "HTTPS_PROXY", "http_proxy", "https_proxy"), proxy
        )
    enabled = {name for name, value in pip.items() if re.fullmatch(r"(?i)y|yes|t|true|on|1", value)}
    index_arguments = ["--no-index"] if "no-index" in enabled else []
    arguments = [
        *index_arguments,
        *(f"--constraints={item}" for item in pip.get("constraint", "").split()),
    ]
    for option in ("only-binary", "no-binary"):
        arguments += [
            f"--{option}={item}" for item in pip.get(option, "").replace(",", " ").split()
        ]
    if "pre" in enabled:
        arguments.append("--prerelease=allow")
    if "no-deps" in enabled:
        arguments.append("--no-deps")
    has_worker_index = any(map(variables.get, (*_UV_DEFAULT, "UV_FIND_LINKS"))) or any(
        indexes_of([table], default=True) or table.get("find-links") for table in worker.uv
    )
    return Translation(
        {name: value for name, value in variables.items() if value},
        index_arguments,
        arguments,
        "require-hashes" in enabled,
        has_worker_index and not indexes_of(of_project, default=True),
        bool(ordered) and "UV_INDEX_STRATEGY" not in variables,
        sorted(_UNSUPPORTED & pip.keys()),
    )


def _private_indexes_first(
    worker: IndexSettings,
    variables: Mapping[str, str],
    pip: Mapping[str, str],
    lines: Sequence[str],
) -> list[str]:
    """Return the indexes that uv searches before its default one; none without an extra index.

    PyPI comes last, after the worker's default index, which is usually a mirror of it.
    """
    extra = [match[1] for match in map(_EXTRA_INDEX.match, lines) if match]
    extra += reversed(pip.get("extra-index-url", "").split())
    default = _default_index(variables, pip)
    general = _default_index(worker.variables, worker.pip).rstrip("/")
    ordered = sorted(
        filter(None, [*extra, default]),
        key=lambda url: (bool(_PYPI.match(url)), url.rstrip("/") == general),
    )
    return ordered[:-1] if ordered[-1:] == [default] else ordered


def _default_index(variables: Mapping[str, str], pip: Mapping[str, str]) -> str:
    return next(filter(None, map(variables.get, _UV_DEFAULT)), pip.get("index-url", ""))


def find_links(pip: Mapping[str, str]) -> list[str]:
    """Return pip's `find-links` without missing folders, which would make uv fail."""
    places = map(os.path.expanduser, pip.get("find-links", "").split())
    paths = {link: link.removeprefix("file://") for link in places}
    return [link for link, path in paths.items() if not path.startswith("/") or os.access(path, 0)]


def _remove(settings: dict[str, str], *names: str) -> None:
    for name in names:
        settings.pop(name, None)
