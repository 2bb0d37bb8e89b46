"""A service and a singleton whose processes record where they run. The singleton holds a flock."""

from pathlib import Path
from typing import Any

import yaml

_REPLICA = 'hostname >"$1/new-$$"; mv "$1/new-$$" "$1/$2/$$"; exec sleep 3600\n'
_SINGLETON = 'exec 9>>"$1/lock"; flock -n 9 || hostname >>"$1/twice"\n' + _REPLICA


class Witness:
    """Sees the processes of all machines, whatever the cluster says about them."""

    def __init__(self, folder: Path) -> None:
        self._folder = folder
        for name, script in (("web", _REPLICA), ("one", _SINGLETON)):
            (folder / name).mkdir(parents=True)
            (folder / f"{name}.sh").write_text(script)

    def service_file(self, replicas: int) -> str:
        """Declares `web` and `one`. Both wait for a lost machine, however long a restart takes."""
        web = self._service("web") | {"replicas": replicas, "disconnect": {"lost_after": "1h"}}
        return yaml.safe_dump_all([web, self._service("one") | {"singleton": True}])

    def _service(self, name: str) -> dict[str, Any]:
        command = ["sh", str(self._folder / f"{name}.sh"), str(self._folder), name]
        # The project's own account can't enter the test's private folder.
        return {"name": name, "exec": command, "user": "root", "update": {"healthy_for": "0s"}}

    def running(self, service: str) -> dict[int, str]:
        """The host name of each live process, by its id."""
        twice = self._folder / "twice"
        assert not twice.exists(), f"a second singleton started on {twice.read_text()}"
        started = (self._folder / service).iterdir()
        return {int(each.name): each.read_text().strip() for each in started if _lives(each.name)}

    def all(self) -> dict[int, str]:
        return self.running("web") | self.running("one")


def _lives(pid: str) -> bool:
    try:
        return Path(f"/proc/{pid}/cmdline").read_bytes() == b"sleep\x003600\x00"
    except OSError:
        return False
