"""The program of `cp` for an image, which may have neither a shell nor tar.

Arguments: `FOLDER from PATH [EXCLUDED…]`, or `FOLDER to PATH NAME`, where FOLDER is the container's
folder. The archives are those of `streams/copying.py`. It enters the container's root with no more
rights than the replica has, and must load no code from then on: the image would supply it.
"""

import contextlib
import ctypes
import json
import os
import sys
import tarfile
import tempfile
from pathlib import Path

if __name__ == "__main__":
    sys.path.insert(0, str(Path(__file__).parents[3]))

from zlayer_native.system.archives import listing, packing
from zlayer_native.system.archives.bounded_member import BoundedMember
from zlayer_native.system.files import presence
from zlayer_native.system.files.deletion import try_delete_tree
from zlayer_native.system.files.folders import Folder
from zlayer_native.system.processes.lazy_imports import load_lazy_standard_modules

#: `_LINUX_CAPABILITY_VERSION_3`, and the bits of CAP_DAC_OVERRIDE and CAP_FOWNER.
_CAPABILITIES_VERSION, _ROOT_CAPABILITIES = 0x20080522, 0b1010
_BUFFER_BYTES = 128 << 10


def _enter(folder: str) -> None:
    bundle = Path("/proc", Path(folder, "started").readlink(), "cwd")
    process = json.loads((bundle / "config.json").read_bytes())["process"]
    main, user = Path("/proc", (bundle / "pid").read_text().strip()), process["user"]
    libc, is_root = ctypes.CDLL(None, use_errno=True), os.geteuid() == 0
    os.chdir(main / "root")
    if not is_root:
        _check(libc.setns(os.open(main / "ns/user", os.O_RDONLY), 0))
    _finish_loading()
    os.chroot(".")
    if is_root:
        os.setgroups(user["additionalGids"])
        os.setgid(user["gid"])
        os.setuid(user["uid"])
    capabilities = _ROOT_CAPABILITIES if user["uid"] == 0 else 0
    header, sets = (
        (ctypes.c_uint32 * 2)(_CAPABILITIES_VERSION),
        (ctypes.c_uint32 * 6)(capabilities, capabilities),
    )
    _check(libc.capset(header, sets))
    os.umask(user["umask"])
    os.chdir(process["cwd"])


def _finish_loading() -> None:
    """Load what the copy needs, and prevent all later loading of code."""
    load_lazy_standard_modules()
    sys.meta_path.clear()
    # Looking up accounts would make the C library load the image's modules.
    vars(tarfile).update(pwd=None, grp=None)


def _check(result: int) -> None:
    if result:
        raise OSError(ctypes.get_errno(), os.strerror(ctypes.get_errno()), "the container")


def _send(path: str, *excluded: str) -> int:
    if not presence.exists(Path(path)):
        sys.exit(f"{path.removeprefix('./')}: no such file or folder in {Path.cwd()}")
    real = Path(path).resolve()
    with Folder(real.parent) as root:
        return packing.write_copy(root, real.name, listing.Excludes(excluded))


def _receive(path: str, name: str) -> None:
    to = Path(path, name) if presence.is_dir(Path(path)) or path.endswith("/") else Path(path)
    folder = to if presence.is_dir(to) else to.parent
    if not presence.is_dir(folder):
        sys.exit(f"there is no folder {folder}")
    try:
        stage = Path(tempfile.mkdtemp(prefix=".zlayer-", dir=folder))
    except OSError as error:
        sys.exit(f"cannot write in {folder}: {error.strerror}")
    try:
        with tarfile.open(
            fileobj=sys.stdin.buffer, mode="r|", bufsize=_BUFFER_BYTES, tarinfo=BoundedMember
        ) as archive:
            # The caller may write wherever the replica may, and the files become the replica's.
            vars(archive).update(
                extraction_filter=lambda member, _: member, chown=lambda *_, **__: None
            )
            archive.extractall(stage)  # noqa: S202
        if not any(presence.exists(stage / last) for last in ("complete", "partial")):
            sys.exit("the copy was cut short")
        for torn in stage.glob("torn/*"):
            (stage / "data" / os.fsdecode(torn.read_bytes())).unlink()
        _merge(stage / "data", to)
    finally:
        try_delete_tree(stage)


def _merge(source: Path, to: Path) -> None:
    if presence.is_symlink(source) or not (presence.is_dir(source) and presence.is_dir(to)):
        source.replace(to)
        return
    with contextlib.suppress(OSError):
        source.chmod(0o700)
    for entry in [*source.iterdir()]:
        _merge(entry, to / entry.name)


if __name__ == "__main__":
    try:
        try:
            _enter(sys.argv[1])
        except FileNotFoundError, ProcessLookupError:
            sys.exit("its program is not running")
        if sys.argv[2] == "from":
            sys.exit(_send(*sys.argv[3:]))
        else:
            _receive(*sys.argv[3:])
    except OSError as error:
        sys.exit(f"{error.filename2 or error.filename or sys.argv[3]}: {error.strerror or error}")
    except tarfile.TarError as error:
        sys.exit(str(error))
