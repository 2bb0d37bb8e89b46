"""The files that a service gets from the caller's machine, as `files` or as `mounts`."""

import collections
import itertools
import os
import posixpath
import re
import stat
from collections.abc import Collection, Iterator
from pathlib import Path

from zlayer_native.compose import schema
from zlayer_native.compose.document import File
from zlayer_native.compose.draft import Draft, free_name, path_text
from zlayer_native.compose.reading import Project
from zlayer_native.compose.secrets import Secrets
from zlayer_native.errors import ConfigError
from zlayer_native.model.limits import SECRET_BYTES_MAX
from zlayer_native.model.packing.credentials import looks_like_credential
from zlayer_native.model.packing.mounted import visible_paths
from zlayer_native.model.packing.packing import translate_read_errors
from zlayer_native.model.workload.files import CONTENT_BYTES_MAX
from zlayer_native.model.workload.mounts import MOUNTS_MAX
from zlayer_native.system.files.decoding import decode_text, wide_encoding

#: Maximum files of a directory that are mounted individually. A service can have 64.
_FOLDER_FILES_MAX = 16
_FILES_MAX = 64
#: Bytes at the start of each shipped file that are searched for passwords.
_SEARCHED_BYTES = 1 << 20
#: Files that only keep a folder in git.
_PLACEHOLDERS = frozenset({".gitkeep", ".gitignore", ".keep"})
#: Source code and documentation, in which `password=password` is no password.
_CODE = re.compile(
    r"\.([cm]?js|[jt]sx|ts|vue|svelte|py|rb|erb|php|go|rs|java|kt|cs|exs?|html?|s?css|md|rst|map|lock)$"
    r"|(^|-)lock\.(json|yaml)$"
)
#: Folders of installed packages, whose examples and tests are full of sample passwords.
_PACKAGES = frozenset({"node_modules", "vendor", "site-packages"})
_EXECUTABLE_MODE = "0555"


class ProjectFiles:
    """Adds local files to services. A file with a password becomes a secret.

    Args:
        project: what Compose has read.
        secrets: takes the files that have passwords.
        beside: the folder of the output, if that is known. Paths are relative to it.
    """

    def __init__(self, project: Project, secrets: Secrets, beside: Path | None) -> None:
        self._project = project
        self._secrets = secrets
        self._beside = beside
        #: Bytes of each service's `files`.
        self._sizes = collections.Counter[str]()
        declared = project.model.get("secrets", {}).values()
        self._secret_files = {os.path.realpath(item["file"]) for item in declared if "file" in item}

    def add_one_by_one(self, draft: Draft, source: Path, files: list[Path], at: str) -> bool:
        """Put a file or the files of a folder into `files`, if all of them fit."""
        contents = [content for content in map(_content, files) if content is not None]
        size = self._sizes[draft.name] + sum(map(len, contents))
        room = min(_FOLDER_FILES_MAX, _FILES_MAX - len(draft.block("files")))
        if len(contents) < len(files) or len(files) > room or size > CONTENT_BYTES_MAX:
            return False
        self._sizes[draft.name] = size
        for file, content in zip(files, contents, strict=True):
            target = _target_of(file, source, at)
            draft.settings[target] = text = content.decode(errors="replace")
            if self._secrets.are_in(text) or _is_credential(content, file.name, target):
                self._add_secret(draft, file, target, content)
            else:
                _add_file(draft, target, {"from": path_text(file, self._beside), **_mode_of(file)})
        return True

    def ship(
        self,
        draft: Draft,
        source: Path,
        at: str,
        mount_points: Collection[str],
        *,
        is_writable: bool = False,
        is_chosen: bool = False,
    ) -> str | None:
        """Put a file or folder into `mounts`; if that is not possible, return why.

        Args:
            draft: the service.
            source: the local path.
            at: the path in the container.
            mount_points: the paths of all the service's mounts. What they cover is not shipped.
            is_writable: the service may change its copy.
            is_chosen: the user has asked for it, so even a large file with a password is shipped.
        """
        if len(draft.block("mounts")) == MOUNTS_MAX:
            return f"a service has at most {MOUNTS_MAX} mounts"
        try:
            texts = dict(_texts(source, at, mount_points))
            private = [file for file, text in texts.items() if self._has_password(file, text)]
        except ConfigError as error:
            return str(error)
        contents = {file: _content(file) for file in private}
        if too_large := [file for file, content in contents.items() if content is None]:
            reason = (
                f"{self._shown(too_large[0])} may have a password, and is too large for a secret"
            )
            if not is_chosen:
                return reason
            draft.note("volumes", f"warning: {reason}, so it is shipped unencrypted")
        if len(private) > _FILES_MAX - len(draft.block("files")):
            examples = ", ".join(map(self._shown, private[:3]))
            advice = "list those that it does not need in .zlayerignore"
            return f"{len(private)} files may have passwords, such as {examples}; {advice}"
        for file, text in texts.items():
            target = _target_of(file, source, at)
            if len(text) <= CONTENT_BYTES_MAX and not _CODE.search(file.name):
                draft.settings[target] = text
            if (content := contents.get(file)) is not None:
                self._add_secret(draft, file, target, content)
        if contents.get(source) is None:
            path = path_text(source, self._beside)
            draft.block("mounts")[at] = {"path": path, "writable": True} if is_writable else path
        return None

    def add_declared(self, draft: Draft, kind: schema.FileKind, name: str, at: str) -> bool:
        """Carry over one of the project's `secrets` or `configs`; False if its file is unusable."""
        declared = self._project.model[kind][name]
        for key in sorted(declared.keys() - {"name", "file", "environment", "content", "external"}):
            draft.notes.add(f"{kind}.{key}", name, "it has no such setting here")
        content = None
        origin = f"the external {kind[:-1]} {declared.get('name', name)}"
        if file := declared.get("file"):
            path = Path(file)
            if kind == "configs":
                is_added = self.add_one_by_one(draft, path, [path], at)
                return is_added or (path.exists() and self.ship(draft, path, at, ()) is None)
            content = _content(path)
            origin = f"the file {file}"
        elif variable := declared.get("environment"):
            value = self._project.variables.get(variable)
            content = value.encode() if value else None
            origin = f"the variable {variable}"
        elif "content" in declared:
            draft.settings[at] = text = declared["content"]
            size = self._sizes[draft.name] + len(text.encode())
            is_secret = self._secrets.are_in(text) or _is_credential(text.encode(), at)
            if size <= CONTENT_BYTES_MAX and not is_secret:
                self._sizes[draft.name] = size
                _add_file(draft, at, {"text": text})
                return True
            content, origin = self._secrets.real(text), f"the content of the config {name}"
        _add_file(draft, at, {"secret": self._secrets.of_file(draft, name, origin, content)})
        return True

    def _has_password(self, file: Path, text: str) -> bool:
        return (
            str(file.resolve()) in self._secret_files
            or looks_like_credential(file.name, text.encode())
            or self._secrets.are_in(text, is_code=bool(_CODE.search(file.name)))
        )

    def _add_secret(self, draft: Draft, file: Path, at: str, content: bytes) -> None:
        secret = self._secrets.of_file(draft, file.name, f"the file {file}", content)
        _add_file(draft, at, {"secret": secret, **_mode_of(file)})
        effect = "so it becomes a secret, and `apply` does not read the file"
        advice = f"after an edit, run `zlayerd secret put {secret} FILE`"
        draft.notes.add("volumes", self._shown(file), f"it has a password, {effect}: {advice}")

    def _shown(self, file: Path) -> str:
        return path_text(file, self._beside)


def files_below(path: Path) -> list[Path]:
    """Return `[path]` for a file, or the first few files below a folder.

    A folder that can't be read is listed as if it were a file.
    """
    if not os.path.isdir(path):  # noqa: PTH112 - it raises nothing.
        return [path] if os.path.lexists(path) else []
    closed: list[Path] = []
    walked = os.walk(path, onerror=lambda error: closed.append(Path(error.filename)))
    files = (
        Path(folder, name)
        for folder, folders, names in walked
        for name in (*names, *(item for item in folders if Path(folder, item).is_symlink()))
        if name not in _PLACEHOLDERS
    )
    return sorted([*itertools.islice(files, _FOLDER_FILES_MAX + 1), *closed])


def is_program(file: Path) -> bool:
    """Whether a file is an executable or a script, and so is not data."""
    try:
        if not file.is_file():
            return False
        with file.open("rb") as opened:
            start = opened.read(4)
    except OSError:
        return False
    # On a Windows drive under Linux, every file is executable.
    return start.startswith((b"#!", b"\x7fELF")) or (file.suffix == ".sh" and bool(_mode_of(file)))


def _is_credential(content: bytes, *paths: str) -> bool:
    """Whether `apply` would refuse this content in `files` under one of these names."""
    return any(looks_like_credential(path, content) for path in paths)


def _mode_of(file: Path) -> File:
    return {"mode": _EXECUTABLE_MODE} if file.stat().st_mode & stat.S_IXUSR else {}


def _target_of(file: Path, source: Path, at: str) -> str:
    return posixpath.normpath(posixpath.join(at, file.relative_to(source).as_posix()))


def _texts(source: Path, at: str, mount_points: Collection[str]) -> Iterator[tuple[Path, str]]:
    """Yield each shipped file that the project has written, with its start; empty if binary."""
    if not (source.is_dir() or source.is_file()):
        raise ConfigError("it is neither a file nor a folder")
    with translate_read_errors(source):
        for file in map(Path, sorted(visible_paths(source, at, mount_points, lambda _: None))):
            is_own = _PACKAGES.isdisjoint(file.relative_to(source).parts)
            if is_own and file.is_file() and (file == source or not file.is_symlink()):
                with file.open("rb") as opened:
                    start = opened.read(_SEARCHED_BYTES)
                yield file, _decoded(start)


def _decoded(content: bytes) -> str:
    is_binary = b"\0" in content and not wide_encoding(content)
    return "" if is_binary else decode_text(content, "replace")


def _add_file(draft: Draft, at: str, source: File) -> None:
    files = draft.block("files")
    files[free_name(posixpath.basename(at), files, signs="_.-")] = {**source, "at": at}


def _content(file: Path) -> bytes | None:
    """Return the bytes of a regular file that a secret could hold; otherwise None."""
    try:
        is_small = file.is_file() and file.stat().st_size <= SECRET_BYTES_MAX
        return file.read_bytes() if is_small else None
    except OSError:
        return None
