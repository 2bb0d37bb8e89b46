"""The instants of schedules, against `cronsim`, which follows Debian's cron."""

import itertools
import random
from collections.abc import Iterator
from datetime import datetime, timedelta
from zoneinfo import ZoneInfo

import pytest
from cronsim import CronSim

from zlayer_native._native import schedule_instants

HOUR, DAY = 3_600, 86_400
#: Zones whose rules have not changed for years: this machine's data may be older than the core's.
#: They change at 2:00, at midnight, in the south, backwards in winter, by half an hour and by two.
ZONES = [
    "Europe/Berlin",
    "America/New_York",
    "Atlantic/Azores",
    "Pacific/Chatham",
    "Europe/Dublin",
    "Australia/Lord_Howe",
    "Antarctica/Troll",
]
LINES = [
    "30 2 * * *",
    "0 0 * * *",
    "0,15,45 0-4 * * *",
    "59 1,23 * * SAT,SUN",
    "*/20 * * * *",
    "*/30 0-3 * * *",
    "10 * * * *",
    "5 */2 * * *",
]
DATES = [
    "30 2 29 2 *",
    "0 2 13 * FRI",
    "0 2 */2 * SUN",
    "30 2 L * *",
    "30 2 * 3,10 0L",
    "0 1 * * 1#5",
]


def ours(line: str, zone: str, after: int, count: int) -> list[int]:
    return [ms // 1000 for ms in schedule_instants(line, zone, after * 1000, count)]


def theirs(line: str, zone: str, after: int, count: int) -> list[int]:
    times = CronSim(line, datetime.fromtimestamp(after, ZoneInfo(zone)))
    # From within a repeated hour it names the first pass, and it names the end of a gap twice.
    later = (at for time in times if (at := int(time.timestamp())) > after)
    return [at for at, _ in itertools.islice(itertools.groupby(later), count)]


def changes(zone: str, years: range) -> Iterator[int]:
    """Yield the start of each hour during or after which the zone's clocks change."""
    info = ZoneInfo(zone)

    def differs(at: int, secs: int) -> bool:
        first, last = (datetime.fromtimestamp(one, info).utcoffset() for one in (at, at + secs))
        return first != last

    for year in years:
        begin = int(datetime(year, 1, 1, tzinfo=info).timestamp())
        for day in range(begin, begin + 365 * DAY, DAY):
            if differs(day, DAY):
                yield next(at for at in range(day, day + DAY, HOUR) if differs(at, HOUR))


def compare_around_changes(zone: str, years: range) -> None:
    found = list(changes(zone, years))
    assert len(found) == 2 * len(years)
    lines = LINES
    if zone == "Australia/Lord_Howe":
        # cronsim looks for an hour in steps of 60 minutes, and so misses times after a shift of 30.
        lines = [line for line in LINES if "*" not in line[:4] or line.endswith("* * * *")]
    for change, line in itertools.product(found, lines):
        for after in (change - 3 * HOUR, change + HOUR - 1, change + HOUR + 600):
            assert ours(line, zone, after, 14) == theirs(line, zone, after, 14), (line, after)


@pytest.mark.parametrize("zone", ZONES)
def test_instants_agree_around_changes_of_the_clocks(zone: str) -> None:
    compare_around_changes(zone, range(2027, 2427, 133))


@pytest.mark.slow
@pytest.mark.timeout(1200)
@pytest.mark.parametrize("zone", ZONES)
def test_instants_agree_around_every_change_of_400_years(zone: str) -> None:
    compare_around_changes(zone, range(2027, 2427))


def with_seconds(line: str, seconds: list[int], zone: str, minutes: list[int]) -> list[int]:
    """Spread the instants of five fields over seconds. cronsim has no such rules for six fields."""

    def is_named(at: int) -> bool:
        wall = datetime.fromtimestamp(at, ZoneInfo(zone)).replace(tzinfo=None)
        return next(CronSim(line, wall - timedelta(seconds=1))) == wall

    # Any other instant stands for times that were skipped, and has one run.
    return [at + second for at in minutes for second in (seconds if is_named(at) else [0])]


@pytest.mark.parametrize("zone", ZONES)
def test_five_and_six_fields_agree_around_changes_of_the_clocks(zone: str) -> None:
    rng, found = random.Random(zone), list(changes(zone, range(2027, 2031)))

    def field(last: int, *others: str) -> str:
        low, high = sorted(rng.sample(range(last + 1), 2))
        return rng.choice([f"{low}", f"{high}", f"{low},{high}", f"{low}-{high}", *others])

    for _ in range(100):
        minute, hour = field(59, "*/20"), field(4, "*", "2", "23")
        if zone == "Australia/Lord_Howe" and "*" in minute + hour:
            continue  # As in `compare_around_changes`.
        line = f"{minute} {hour} * * {rng.choice(['*', '*', 'SAT,SUN'])}"
        after = rng.choice(found) + 60 * rng.randrange(-240, 120) + 59
        minutes = theirs(line, zone, after, 12)
        assert ours(line, zone, after, 12) == minutes, (line, after)
        for text, seconds in [("0", [0]), ("0,45", [0, 45]), ("*/20", [0, 20, 40])]:
            expected = with_seconds(line, seconds, zone, minutes)
            assert ours(f"{text} {line}", zone, after, len(expected)) == expected, (line, after)


@pytest.mark.parametrize("line", DATES)
def test_dates_agree(line: str) -> None:
    after = 1_800_000_000
    assert ours(line, "Europe/Berlin", after, 100) == theirs(line, "Europe/Berlin", after, 100)


@pytest.mark.parametrize(
    ("line", "zone", "message"),
    [("61 * * * *", "UTC", "not a valid minute"), ("@daily", "Mars/Base", "not a time zone")],
)
def test_a_wrong_schedule_is_refused(line: str, zone: str, message: str) -> None:
    with pytest.raises(ValueError, match=message):
        schedule_instants(line, zone, 0, 1)
