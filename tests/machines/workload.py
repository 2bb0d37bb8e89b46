"""What must survive: a database, a task that saves its work on SIGTERM, and stored values."""

import contextlib
import itertools
import subprocess
import threading
from collections.abc import Callable, Iterator

import httpx

from tests.machines.machine import Machine
from tests.machines.operating import Operator

#: A cut in `initdb` would leave a folder that is neither empty nor a database, hence the `mv`.
_DATABASE = """
PATH=$(echo /usr/lib/postgresql/*/bin):$PATH
cd "$VOLUME_DATA"
test -e db || { rm -rf new; initdb --no-sync --auth=trust --locale=C new; mv new db; sync; }
exec postgres -D db -h "127.0.0.1,$REPLICA_ADDRESS" -k '' -c shared_buffers=8MB -c jit=off
"""
#: Its progress is in memory, and only the trap writes it.
_TASK = """
cd "$VOLUME_STATE"
step=$(cat checkpoint 2>/dev/null || echo 0)
trap 'echo $step > new; sync new; mv new checkpoint; echo "saved $step" >> log; sync; exit' TERM
step=$((step + 1))
echo "began $step in $(cat /proc/sys/kernel/random/boot_id)" >> log
sync log
while :; do sleep 5 & wait; step=$((step + 1)); done
"""
#: Seconds between writes that leave the processors to the step under test.
GENTLY = 0.1
_STATE = "/srv/training"
_WRITES_PER_ROUND = 20


class Workload:
    """Runs on one worker."""

    def __init__(self, guest: Machine, operator: Operator) -> None:
        self._guest, self._operator = guest, operator
        self._numbers = itertools.count(1)
        #: The numbers whose writes were acknowledged.
        self.rows: list[int] = []
        self.values: list[int] = []

    def start(self) -> None:
        self._guest.sh(f"install -d -o zlayer-apps {_STATE}")
        self._operator.wait_ready(self._guest.name)
        here = {"place": {"node": self._operator.nodes()[self._guest.name]["id"]}}
        database = {
            "exec": ["sh", "-ec", _DATABASE],
            "user": "postgres",
            "singleton": True,
            "ports": {"sql": 5432},
            "volumes": {"data": {}},
            "stop": {"signal": "SIGINT"},
        }
        self._operator.put("/services/db", database | here)
        task = {"exec": ["sh", "-c", _TASK], "volumes": {"state": {"host": _STATE}}}
        self._operator.put("/jobs/train", task | here)
        self.wait_running()
        assert self._sql("create table rows (n integer primary key)").returncode == 0

    def wait_running(self) -> None:
        """Waits until the database answers, and the task has begun since the last boot."""
        self._operator.wait_ready(self._guest.name)
        self._guest.until(lambda: self._sql("select 1").returncode == 0, self._describe)
        boot = self._guest.sh("cat /proc/sys/kernel/random/boot_id").strip()
        self._guest.until(lambda: any(boot in line for line in self.task_log()), self._describe)

    def _describe(self) -> object:
        return [self._operator.get(path) for path in ("/services/db", "/jobs/train")]

    def task_log(self) -> list[str]:
        return self._guest.run(f"cat {_STATE}/log").stdout.splitlines()

    def database_start(self) -> str:
        """Returns when the running PostgreSQL was started."""
        done = self._sql("select pg_postmaster_start_time()")
        assert done.returncode == 0, done.stderr
        return done.stdout

    def _psql(self, port: int) -> list[str]:
        address = f"postgresql://postgres@127.0.0.1:{port}?sslmode=disable"
        return ["psql", "-X", "-qAt", "-v", "ON_ERROR_STOP=1", address]

    def _sql(self, query: str) -> subprocess.CompletedProcess[str]:
        with self._guest.loopback(5432) as port:
            command, secs = [*self._psql(port), "-c", query], self._guest.patience
            return subprocess.run(command, capture_output=True, text=True, timeout=secs)

    @contextlib.contextmanager
    def writing(self, pause: float = 0.0) -> Iterator[None]:
        """Writes rows and values during the block, which begins once both are under way."""
        ended = threading.Event()

        def counts() -> tuple[int, int]:
            return len(self.rows) - before[0], len(self.values) - before[1]

        def goes_on(writer: int) -> bool:
            # The quicker writer would take all of an emulated machine from the other.
            while counts()[writer] >= _WRITES_PER_ROUND > min(counts()) and not ended.is_set():
                ended.wait(0.1)
            return not ended.wait(pause)

        def repeat(writer: int, write: Callable[[Callable[[], bool]], None]) -> None:
            while not ended.is_set():
                with contextlib.suppress(httpx.HTTPError, ConnectionError):
                    write(lambda: goes_on(writer))
                ended.wait(2 * self._guest.poll_interval)

        before = len(self.rows), len(self.values)
        writers = enumerate((self._insert, self._put))
        threads = [threading.Thread(target=repeat, args=one) for one in writers]
        for thread in threads:
            thread.start()
        try:
            self._guest.until(lambda: min(counts()) >= _WRITES_PER_ROUND, counts)
            yield
        except BaseException:
            self._guest.cut_power()  # A write that waits for its answer ends with it.
            raise
        finally:
            ended.set()
            for thread in threads:
                thread.join()

    def wait_for_writes(self) -> None:
        """Waits, while writing, until further rows and values have been acknowledged."""
        rows, values = len(self.rows) + 1, len(self.values) + 1
        self._guest.until(
            lambda: len(self.rows) > rows and len(self.values) > values, self._describe
        )

    def _insert(self, goes_on: Callable[[], bool]) -> None:
        pipes = {"stdin": subprocess.PIPE, "stdout": subprocess.PIPE, "stderr": subprocess.DEVNULL}
        with (
            self._guest.loopback(5432) as port,
            subprocess.Popen(self._psql(port), text=True, **pipes) as psql,
        ):
            while goes_on():
                number = next(self._numbers)
                # psql prints the result only when the statement's transaction has committed.
                print(f"insert into rows values ({number}) returning n;", file=psql.stdin)
                psql.stdin.flush()
                if psql.stdout.readline() != f"{number}\n":
                    return
                self.rows.append(number)

    def _put(self, goes_on: Callable[[], bool]) -> None:
        with self._operator.client() as client:
            while goes_on():
                number = next(self._numbers)
                client.put(f"/values/n/{number}", json={"value": "eA=="}).raise_for_status()
                self.values.append(number)

    def check_nothing_is_lost(self) -> None:
        """Waits until all is back, and looks for every acknowledged row and value."""
        self.wait_running()
        rows = self._sql("select n from rows")
        assert rows.returncode == 0, rows.stderr
        assert set(self.rows) - set(map(int, rows.stdout.split())) == set()
        keys = [""]
        while page := self._operator.get("/values", prefix="n/", after=keys[-1])["items"]:
            keys += [item["key"] for item in page]
        assert {f"n/{number}" for number in self.values} - set(keys) == set()
