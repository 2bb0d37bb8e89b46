"""The advice after an upgrade has failed, with the command that goes back."""

import glob
import shlex
from collections.abc import Sequence
from pathlib import Path

from zlayer_native.cli.verbs.upgrade.machines import MachineFailed
from zlayer_native.cli.verbs.upgrade.wheel import OLDEST, Build
from zlayer_native.client.http.client import Api
from zlayer_native.errors import ApiError, ZLayerError


def go_back(wheel: Path, previous: Build | None, options: Sequence[str]) -> str:
    """Say how to return from `wheel` to the `previous` build, with these options of `upgrade`."""
    _, version, tags = wheel.name.split("-", 2)
    if previous is None or previous.version in ("", version):
        file = Path("PREVIOUS_WHEEL")
    else:
        # That release's wheel has the tag of an older Python.
        tags = tags.replace("cp315", "cp311") if previous.version == OLDEST.version else tags
        expected = wheel.with_name(f"zlayer_native-{previous.version}-{tags}")
        file = expected if expected.is_file() else _find_like(expected) or expected
    command = shlex.join(["zlayerd", "upgrade", str(file), *options])
    return f"{'' if file.is_file() else 'get the previous wheel and '}run `{command}`"


def _find_like(wheel: Path) -> Path | None:
    """Find a wheel of the same version and processor, in its folder or in the current one."""
    version = glob.escape(wheel.name.split("-")[1])
    pattern = f"zlayer_native-{version}-*linux*_{wheel.name.rpartition('_')[2]}"
    return next((file for folder in (wheel.parent, Path()) for file in folder.glob(pattern)), None)


def hints_after(error: ZLayerError, api: Api, way_back: str | None) -> list[str]:
    """Return what to do after a failure. `way_back` is None if the command was going back."""
    hints = ["remove the cause, and run the same command again to resume"]
    if way_back is not None:
        hints = [f"to go back, {way_back}", f"or {hints[0]}"]
    if isinstance(error, MachineFailed) and error.daemon.role == "server":
        try:
            api.overview_status()
        except ApiError:
            hints.append(
                "the API is down too, so pass the --addr of another server. If there is none,"
                " go back by hand on that machine, as docs/guides/upgrades.md describes, and run"
                " `systemctl restart zlayerd` there"
            )
    return hints
