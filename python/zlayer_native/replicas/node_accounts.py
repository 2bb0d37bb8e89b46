"""Chooses the account of each replica on this node, so that projects are kept apart."""

import dataclasses
import os
import sys
from collections.abc import Mapping
from pathlib import Path
from typing import Any

from zlayer_native.model.generated.session import NewReplica
from zlayer_native.model.scalars.projects import DEFAULT, local_name
from zlayer_native.replicas.account import Account, Ids, account_of
from zlayer_native.replicas.cause import Unsupported
from zlayer_native.replicas.project_account import project_account
from zlayer_native.replicas.workdir import closed_folder, let_users_through, make_home
lazy from zlayer_native.replicas.storage.anchors import closed_folders

#: The uid of `default` in a user namespace that lacks the project's, as in an LXC container.
_NOBODY = 65534


@dataclasses.dataclass(frozen=True)
class NodeAccounts:
    """The accounts that this node gives to replicas. Its methods block.

    Attributes:
        folder: the guard's folder.
        data_dir: the outermost ancestor of `folder` whose mode may be changed.
        user: `services.user`.
        separates_projects: `services.project_accounts`.
    """

    folder: Path
    data_dir: Path
    user: str | None = None
    separates_projects: bool = True

    def of(self, replica: NewReplica, sharers: Mapping[str, int | None] = {}) -> Account:
        """Return the account of a replica that runs on the host or in a sandbox.

        Args:
            replica: the assignment.
            sharers: the uids of the running replicas that share a volume with it and name no user,
                by their names. None stands for the worker's uid.

        Raises:
            Unsupported: the account is missing, or this node can't keep the project apart.
        """
        spec, assigned = replica["spec"], replica.get("project_account")
        project = spec.get("project") or DEFAULT
        self.check_may_run(replica)
        name = spec["user"] or (self.user if project == DEFAULT else None)
        if name or assigned is None or not self.separates_projects:
            return account_of(name or self.user)
        uid = assigned["uid"]
        if project == DEFAULT and not _is_mapped(uid):
            uid = _NOBODY
        if obstacle := self._why_not_switch(uid):
            self._refuse_untrusted(replica, obstacle)
            return account_of(self.user)
        # A volume has one owner, so switching now would lock the running replica out of it.
        if other := next((name for name, used in sharers.items() if used != uid), None):
            warning = (
                f"it keeps the node's account, because it shares a volume with {local_name(other)}:"
                " to switch to the project's, stop all users of that volume, then start them"
            )
            return dataclasses.replace(account_of(self.user), warning=warning)
        account = project_account(project, uid, make_home(self.folder, uid))
        if account.ids is not None:
            _check_python(spec, account.ids)
        return account

    def check_may_run(self, replica: NewReplica) -> None:
        """Raise `Unsupported` if a replica's project is not trusted, and this node is not root."""
        if os.geteuid() != 0:
            self._refuse_untrusted(replica, "it does not run as root")

    def _refuse_untrusted(self, replica: NewReplica, obstacle: str) -> None:
        assigned = replica.get("project_account")
        if self.separates_projects and assigned is not None and not assigned["trusted"]:
            raise Unsupported(
                f"this node can't give the project its own account, because {obstacle}. To let it"
                f" read the node's keys: `zlayerd project update {replica['spec']['project']}"
                " --trusted`"
            )

    def _why_not_switch(self, uid: int) -> str:
        """Open the way to the replicas' folders; return what keeps programs from using a uid."""
        if os.geteuid() != 0:
            return "it does not run as root"
        if not _is_mapped(uid):
            return f"its user namespace lacks the uid {uid}"
        closed = closed_folder(self.data_dir)
        if closed is None:
            make_home(self.folder, uid)
            closed = let_users_through(self.folder, self.data_dir, always=True)
        return "" if closed is None else f"{closed} needs `chmod a+x`"


def _is_mapped(uid: int) -> bool:
    """Return whether this process's user namespace has a number both as a uid and as a gid."""

    def is_in(table: str) -> bool:
        try:
            lines = Path("/proc/self", table).read_text().splitlines()
        except FileNotFoundError:  # The kernel has no user namespaces.
            return True
        ranges = (map(int, line.split()) for line in lines)
        return any(first <= uid < first + count for first, _, count in ranges)

    return is_in("uid_map") and is_in("gid_map")


def _check_python(spec: Mapping[str, Any], ids: Ids) -> None:
    """Raise `Unsupported` if a replica needs the node's Python, and its account can't reach it."""
    is_function = "python" in spec["run"] and not spec.get("sandbox")
    if not (is_function or spec.get("requirements") or spec.get("python_version")):
        return
    for prefix in (sys.prefix, sys.base_prefix):
        if closed := closed_folders(f"{os.path.realpath(prefix)}/bin", ids):
            raise Unsupported(
                f"its account can't run this node's Python, because it can't enter {closed[0]}:"
                " install zlayer-native and its Python where every account can read them, such as"
                " in /opt/zlayer"
            )
