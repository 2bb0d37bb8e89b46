"""Which links in a replica's paths are followed."""

import json
import os
from collections.abc import Iterator
from pathlib import Path
from typing import Any

import pytest

from tests.cluster.inside.caller import AS_ROOT, open_folder, write_tree
from zlayer_native.errors import NoLeader
from zlayer_native.replicas.account import Ids
from zlayer_native.replicas.cause import Unsupported
from zlayer_native.replicas.driver import CannotStart
from zlayer_native.replicas.storage.host_paths import HostPaths
from zlayer_native.replicas.trusted_symlinks import Reach
from zlayer_native.system.files.folders import LinkRefused

USER = Ids(1234, 1234, [44])


@pytest.fixture
def top() -> Iterator[Path]:
    with open_folder() as folder:
        yield write_tree(folder.resolve(), {"disk/file": "", "team/sub/link": "-> ../../disk"})


@AS_ROOT
@pytest.mark.parametrize(
    ("has_all_rights", "owner", "mode", "is_followed"),
    [
        (None, (0, 0), 0o755, True),
        (None, (999, 999), 0o775, True),
        (None, (1234, 0), 0o555, False),
        (None, (0, 44), 0o775, False),
        (None, (0, 0), 0o777, False),
        (None, (0, 0), 0o1777, True),
        (False, (0, 0), 0o755, True),
        (False, (999, 0), 0o755, False),
        (False, (0, 999), 0o775, False),
        (True, (0, 0), 0o755, False),
    ],
)
def test_a_root_owned_link_is_followed_only_if_replicas_cannot_write_above_it(
    top: Path, has_all_rights: bool | None, owner: tuple[int, int], mode: int, is_followed: bool
) -> None:
    os.chown(top / "team", *owner)
    (top / "team").chmod(mode)
    given = [] if has_all_rights is None else [(f"{top}/team", has_all_rights)]
    reach, path = Reach([("/", True), *given], USER), f"{top}/team/sub/link/new"
    if is_followed:
        assert reach.resolve(path) == f"{top}/disk/new"
    else:
        with pytest.raises(LinkRefused, match=f"replicas can write in {top}/team$"):
            reach.resolve(path)


@AS_ROOT
def test_a_link_of_the_replicas_account_is_refused_in_any_folder(top: Path) -> None:
    os.lchown(top / "team/sub/link", USER.uid, USER.gid)
    with pytest.raises(LinkRefused, match="belongs to the replica's account"):
        Reach([], USER).resolve(f"{top}/team/sub/link")


def test_a_link_directly_in_a_sticky_folder_and_a_link_loop_are_refused(top: Path) -> None:
    (top / "team/sub").chmod(0o1777)
    (top / "circle").symlink_to("circle")
    for name, why in (("team/sub/link", "is a link"), ("circle", "Too many levels")):
        with pytest.raises(OSError, match=why):
            Reach([], None).resolve(f"{top}/{name}")


class Servers:
    """A session whose servers give these answers in turn."""

    def __init__(self, *answers: Any) -> None:
        self.answers, self.asked = [*answers], []

    def client(self) -> Servers:
        return self

    def close(self) -> None:
        pass

    async def replica_material(self, _fence: int, wanted: Any) -> str:
        self.asked.append(wanted["allowed_paths"])
        if isinstance(answer := self.answers.pop(0), Exception):
            raise answer
        return json.dumps({"paths": answer, "more": bool(self.answers)})


async def resolved(top: Path, servers: Servers, name: str, **keys: Any) -> str:
    spec = {"workdir": f"{top}/{name}", "sandbox": True, **keys}
    found = await HostPaths(top / "guard", servers).resolve({"fence": 1, "spec": spec}, None)
    return found[spec["workdir"]]


async def test_a_link_under_any_projects_allowed_path_is_refused(top: Path) -> None:
    servers = Servers({"/nowhere": True}, {f"{top}/team": True})
    with pytest.raises(Unsupported, match="name the path that it leads to"):
        await resolved(top, servers, "team/sub/link")
    assert servers.asked == ["", "/nowhere"]


async def test_a_folder_once_given_to_a_container_stays_untrusted_after_a_restart(
    top: Path,
) -> None:
    assert await resolved(top, Servers({}), "team/sub/link") == f"{top}/disk"
    assert await resolved(top, Servers(), "team") == f"{top}/team"
    with pytest.raises(Unsupported, match=f"replicas can write in {top}/team"):
        await resolved(top, Servers({}), "team/sub/link")


async def test_a_link_is_not_trusted_just_because_the_servers_do_not_answer(top: Path) -> None:
    with pytest.raises(CannotStart) as raised:
        await resolved(top, Servers(NoLeader("no leader")), "team/sub/link")
    assert raised.value.is_early
