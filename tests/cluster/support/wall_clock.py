"""Wall clocks of single processes that a test moves; their monotonic clocks stay real."""

import struct
import subprocess
from collections.abc import Sequence
from pathlib import Path

from tests.harness import ZLAYERD

_SOURCE = r"""
#define _GNU_SOURCE
#include <dlfcn.h>
#include <fcntl.h>
#include <semaphore.h>
#include <stdint.h>
#include <stdlib.h>
#include <sys/mman.h>
#include <sys/time.h>
#include <time.h>

static volatile int64_t *skew;
static int (*real)(clockid_t, struct timespec *);

__attribute__((constructor)) static void open_skew(void) {
    real = (int (*)(clockid_t, struct timespec *))dlsym(RTLD_NEXT, "clock_gettime");
    const char *path = getenv("ZTEST_WALL_CLOCK");
    int file = path ? open(path, O_RDONLY | O_CLOEXEC) : -1;
    if (file < 0) return;
    void *page = mmap(0, 8, PROT_READ, MAP_SHARED, file, 0);
    if (page != MAP_FAILED) skew = page;
}

int clock_gettime(clockid_t id, struct timespec *time) {
    if (!real) real = (int (*)(clockid_t, struct timespec *))dlsym(RTLD_NEXT, "clock_gettime");
    int failed = real(id, time);
    if (!failed && skew && (id == CLOCK_REALTIME || id == CLOCK_REALTIME_COARSE))
        time->tv_sec += *skew;
    return failed;
}

int gettimeofday(struct timeval *restrict time, void *restrict zone) {
    struct timespec now;
    clock_gettime(CLOCK_REALTIME, &now);
    time->tv_sec = now.tv_sec;
    time->tv_usec = now.tv_nsec / 1000;
    return 0;
}

time_t time(time_t *out) {
    struct timespec now;
    clock_gettime(CLOCK_REALTIME, &now);
    if (out) *out = now.tv_sec;
    return now.tv_sec;
}

/* Some builds of Python wait with this. The kernel compares the deadline with the real clock. */
int sem_timedwait(sem_t *restrict semaphore, const struct timespec *restrict deadline) {
    struct timespec real_deadline = *deadline;
    if (skew) real_deadline.tv_sec -= *skew;
    return sem_clockwait(semaphore, CLOCK_REALTIME, &real_deadline);
}
"""


def build(folder: Path) -> Path:
    """Compiles the library that is loaded before libc; fails where there is no C compiler."""
    source, library = folder / "wall_clock.c", folder / "wall_clock.so"
    source.write_text(_SOURCE)
    subprocess.run(
        ["cc", "-O1", "-shared", "-fPIC", "-o", str(library), str(source), "-ldl"],
        check=True,
        timeout=60,
    )
    return library


class WallClock:
    """The wall clock of the processes that are started with `program`."""

    def __init__(self, library: Path, path: Path) -> None:
        self._library = library
        self._path = path
        self._path.write_bytes(bytes(8))
        self.skew_s = 0

    def move(self, skew_s: int) -> None:
        """Sets the clock this many seconds ahead of the right time; 0 puts it right."""
        self.skew_s = skew_s
        with self._path.open("r+b") as file:
            file.write(struct.pack("=q", skew_s))

    def program(self, program: Sequence[str] = ZLAYERD) -> list[str]:
        """The program, with this clock."""
        settings = [f"LD_PRELOAD={self._library}", f"ZTEST_WALL_CLOCK={self._path}"]
        return ["env", *settings, *program]
