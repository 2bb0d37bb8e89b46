"""Makes random calls on a `RaftLog` while another file fills its disk, and compares with a list."""

import contextlib
import random
import shutil
from collections import Counter
from pathlib import Path

import zlayer_native as zl


class Model:
    """A log on a small disk, and what it must contain. A call that fails must change nothing."""

    def __init__(self, disk: Path, seed: int) -> None:
        self.disk = disk
        self.random = random.Random(seed)
        self.log = zl.RaftLog(disk / "log")
        self.first_index = 1
        self.entries: list[tuple[int, bytes]] = []
        self.vote: tuple[int, int | None] = (0, None)

    def append(self) -> None:
        sizes = self.random.choices([0, 10, 3_000, 400_000], k=self.random.randint(1, 4))
        added = [(self.vote[0], self.random.randbytes(size)) for size in sizes]
        self.log.append_many(added, index=self.first_index + len(self.entries))
        self.entries += added

    def truncate(self) -> None:
        kept = self.random.randint(0, len(self.entries))
        self.log.truncate_after(self.first_index + kept - 1)
        del self.entries[kept:]

    def purge(self) -> None:
        count = self.random.randint(0, len(self.entries))
        self.log.purge_through(self.first_index + count - 1)
        self.first_index += count
        del self.entries[:count]

    def save_vote(self) -> None:
        vote = (self.vote[0] + 1, self.random.randrange(5))
        self.log.save_vote(*vote)
        self.vote = vote

    def backup(self) -> None:
        target = self.disk / "backup"
        assert not target.exists(), "a failed backup has left its folder"
        self.log.backup(target)
        self.check(zl.RaftLog(target, read_only=True))
        shutil.rmtree(target)

    def reopen(self) -> None:
        self.check(zl.RaftLog(self.disk / "log", read_only=True))
        self.log.close()
        self.log = zl.RaftLog(self.disk / "log")

    def fill_disk(self) -> None:
        with (self.disk / "other").open("ab", buffering=0) as other, contextlib.suppress(OSError):
            while True:
                other.write(bytes(1 << 20))

    def free_disk(self) -> None:
        (self.disk / "other").unlink(missing_ok=True)

    def check(self, log: zl.RaftLog) -> None:
        assert (log.first_index, log.vote) == (self.first_index, self.vote)
        assert log.read() == self.entries


def check_against_a_list(disk: str, seed: int, steps: int) -> None:
    model = Model(Path(disk), seed)
    weights = {"append": 12, "truncate": 2, "purge": 2, "free_disk": 2}
    weights |= dict.fromkeys(("save_vote", "backup", "reopen", "fill_disk"), 1)
    failures: Counter[str] = Counter()
    for name in model.random.choices([*weights], [*weights.values()], k=steps):
        try:
            getattr(model, name)()
        except zl.RaftLogFailed as error:
            if error.is_final or not (model.disk / "other").exists():
                raise
            failures[name] += 1
        model.check(model.log)
    assert "append" in failures, "the disk was never full"
    assert failures.keys() <= {"append", "backup"}, failures
