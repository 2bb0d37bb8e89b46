"""Reads the worker's settings for package indexes, so that uv gets them under any user."""

import configparser
import contextlib
import importlib.util
import os
import re
import sys
import tomllib
from collections.abc import Iterable, Mapping
from pathlib import Path
from typing import Any

from zlayer_native.replicas.preparing.recipe import table_of
from zlayer_native.system.files import presence

#: Variables of the worker that uv, git and compilers get.
_PASSED = re.compile(
    r"(?i:(HTTPS?|ALL|NO)_PROXY)|SSL_(CERT_FILE|CERT_DIR|CLIENT_CERT)|GIT_(SSH|SSL|CONFIG|HTTP)\w*"
    r"|SSH_AUTH_SOCK|PATH|LANG|LC_ALL|LD_LIBRARY_PATH|XDG_CONFIG_DIRS|UV_\w+"
    r"|CC|CXX|(C|CXX|CPP|LD)FLAGS|PKG_CONFIG_PATH|(CUDA|CARGO|RUSTUP)_HOME"
)
#: uv variables that are withheld, because they would bypass the cache's control.
_WITHHELD = re.compile(
    r"UV_(CACHE_DIR|LINK_MODE|SYSTEM_PYTHON|PYTHON|PROJECT\w*|WORKING_DIR\w*|CONFIG_FILE|LOCKED"
    r"|FROZEN|VENV_\w+)"
)
_SYSTEM_CAS = ["/etc/ssl/certs/ca-certificates.crt", "/etc/pki/tls/certs/ca-bundle.crt"]
_SYSTEM_CAS += ["/etc/ssl/ca-bundle.pem", "/etc/ssl/cert.pem"]
_CREDENTIALS = re.compile(r"(?<=://)[^/\s]*@")


def without_credentials(text: str) -> str:
    """Remove users and passwords from the URLs in a text."""
    return _CREDENTIALS.sub("", text)


class IndexSettings:
    """The uv and pip settings in the worker's environment and files.

    Attributes:
        variables: the environment for uv.
        files: files for uv's home folder, by relative path.
        git_files: the same for git, for replicas that run as the worker's own user.
        uv: the worker's `uv.toml` files.
        pip: pip's options by their long names.
        problem: why one of pip's files can't be read; empty if all can.
    """

    def __init__(self, environ: Mapping[str, str]) -> None:
        self._environ = environ
        self.variables = {
            name: value
            for name, value in environ.items()
            if _PASSED.fullmatch(name) and not _WITHHELD.fullmatch(name)
        }
        home = Path(environ.get("HOME") or "/")
        config = Path(environ.get("XDG_CONFIG_HOME") or home / ".config")
        shared = [
            Path(folder) for folder in (environ.get("XDG_CONFIG_DIRS") or "/etc/xdg").split(":")
        ]
        user_uv = Path(environ.get("UV_CONFIG_FILE") or config / "uv/uv.toml")
        places = {".config/uv/uv.toml": user_uv, ".netrc": environ.get("NETRC") or home / ".netrc"}
        self.files = {name: data for name, path in places.items() if (data := _read(path))}
        git_names = (".gitconfig", ".git-credentials", ".config/git/config")
        self.git_files = {name: data for name in git_names if (data := _read(home / name))}
        self.uv: list[dict[str, Any]] = []
        for path in (user_uv, *(folder / "uv/uv.toml" for folder in (*shared, Path("/etc")))):
            with contextlib.suppress(ValueError):  # uv reports it.
                self.uv.append(tomllib.loads(_read(path).decode()))
        self.pip: dict[str, str] = {}
        self.problem = ""
        named = environ.get("PIP_CONFIG_FILE", "")
        user_files = (
            []
            if presence.is_file(Path(named))
            else [home / ".pip/pip.conf", config / "pip/pip.conf"]
        )
        if named != os.devnull:
            system = [*(folder / "pip/pip.conf" for folder in shared), Path("/etc/pip.conf")]
            self._read_pip([*system, *user_files, Path(sys.prefix, "pip.conf"), Path(named)])
        self.pip |= pip_variables(environ)

    def trusted(self) -> bytes:
        """Return the certificates that pip trusts: the system's, and its own or certifi's."""
        system = self._environ.get("SSL_CERT_FILE")
        system_cas = _read(system) if system else next(filter(None, map(_read, _SYSTEM_CAS)), b"")
        given = [self._environ.get(name) for name in ("REQUESTS_CA_BUNDLE", "CURL_CA_BUNDLE")]
        files = [Path(path).expanduser() for path in (self.pip.get("cert"), *given) if path]
        if not (system or files) and (certifi := importlib.util.find_spec("certifi")):
            files.append(Path(str(certifi.origin)).with_name("cacert.pem"))
        files += [inner for path in files if presence.is_dir(path) for inner in path.iterdir()]
        return b"\n".join(dict.fromkeys(filter(None, (system_cas, *map(_read, files)))))

    def described(self) -> str:
        """Return the settings that decide which packages are installed, without passwords."""
        uv_variables = {
            name: value
            for name, value in self.variables.items()
            if name.startswith("UV_") and not name.endswith(("_PASSWORD", "_USERNAME", "_TOKEN"))
        }
        named = f"{self.pip.get('constraint', '')} {uv_variables.get('UV_CONSTRAINT', '')}".split()
        settings = [
            sorted(uv_variables.items()),
            sorted(self.pip.items()),
            self.uv,
            [*map(_read, named)],
        ]
        return without_credentials(str(settings))

    def _read_pip(self, files: list[Path]) -> None:
        parser = configparser.RawConfigParser(strict=False)
        parser.optionxform = _option_name  # type: ignore[method-assign,assignment]
        for file in files:
            try:
                parser.read_string(_read(file).decode("utf-8-sig", errors="replace"))
            except configparser.Error as error:  # Its text may quote a password.
                line = getattr(error, "lineno", None) or getattr(error, "errors", [[1]])[0][0]
                self.problem = f"{file}, line {line}: expected [global], or name = value"
        for section in filter(parser.has_section, ("global", "install")):
            self.pip |= {name: value.strip() for name, value in parser.items(section) if value}


def pip_variables(environ: Mapping[str, str]) -> dict[str, str]:
    """Return the pip options that `PIP_*` variables set."""
    variables = {
        name: value for name, value in environ.items() if name.startswith("PIP_") and value
    }
    return {_option_name(name[4:]): value for name, value in variables.items()}


def indexes_of(tables: Iterable[Mapping[str, Any]], *, default: bool) -> list[str]:
    """Return the URLs of the default indexes in uv's settings, or of the non-default ones."""
    urls: list[object] = []
    for table in tables:
        for section in (table, table_of(table, "pip")):
            plain = section.get("index-url" if default else "extra-index-url") or []
            urls += plain if isinstance(plain, list) else [plain]
        listed = table.get("index")
        for index in map(table_of, listed if isinstance(listed, list) else ()):
            if bool(index.get("default")) == default:
                urls.append(index.get("url"))
    return [*map(str, urls)]


def _option_name(written: str) -> str:
    name = written.lower().replace("_", "-").removeprefix("--")
    return name.replace("default-timeout", "timeout")


def _read(path: str | Path) -> bytes:
    try:
        return Path(path).read_bytes()
    except OSError:
        return b""
