"""The package uses nothing of `os`, `socket` and their like that a build of CPython may lack.

What these modules have depends on the C library that Python was built against. Before you add a
name below, check that glibc 2.17 and musl 1.2 both have it; `tests/programs/test_conda.py` looks
for each in conda-forge's Python. Otherwise add the call to `_bridge/syscalls.py`, or write the
constant's number.
"""

from __future__ import annotations

import ast
import re
from collections.abc import Iterator

from tests.builds import ROOT

EVERYWHERE = {
    "fcntl": """
        F_DUPFD F_GETLK F_SETPIPE_SZ F_UNLCK F_WRLCK LOCK_EX LOCK_NB LOCK_SH fcntl flock ioctl lockf
    """,
    "os": """
        CLD_EXITED DirEntry F_OK O_APPEND O_CLOEXEC O_CREAT O_DIRECTORY O_EXCL O_NOCTTY O_NOFOLLOW
        O_NONBLOCK O_PATH O_RDONLY O_RDWR O_TRUNC O_WRONLY P_ALL PathLike R_OK SEEK_CUR SEEK_SET
        ST_NOEXEC WEXITED WNOHANG WNOWAIT W_OK X_OK _exit access chdir chmod chown chroot close
        cpu_count defpath devnull dup dup2 environ error execve execvpe fchmod fchown fdatasync
        fdopen fork fsdecode fsencode fspath fstat fstatvfs fsync get_exec_path get_terminal_size
        getcwd getegid geteuid getgid getgrouplist getgroups getloadavg getpid getppid getuid isatty
        kill killpg lchown link listdir lseek lstat major makedirs minor mkdir mkfifo name open
        openpty pardir path pathsep pipe posix_spawn pwrite read readlink register_at_fork rename
        replace rmdir scandir sched_getaffinity sep set_blocking set_inheritable setegid seteuid
        setgid setgroups setsid setuid stat stat_result statvfs strerror symlink sysconf umask uname
        unlink urandom utime waitid waitpid waitstatus_to_exitcode walk write
    """,
    "resource": """
        RLIMIT_CORE RLIMIT_DATA RLIMIT_NOFILE RLIM_INFINITY getrlimit setrlimit
    """,
    "select": """
        POLLIN POLLOUT poll select
    """,
    "signal": """
        SIGALRM SIGCHLD SIGCONT SIGHUP SIGINT SIGKILL SIGPIPE SIGQUIT SIGSTOP SIGTERM SIGUSR1
        SIGUSR2 SIGWINCH SIGXFSZ SIG_BLOCK SIG_DFL SIG_IGN SIG_SETMASK Signals default_int_handler
        getsignal pthread_sigmask set_wakeup_fd signal strsignal valid_signals
    """,
    "socket": """
        AF_INET AF_INET6 AF_UNIX AI_PASSIVE CMSG_LEN IPPROTO_IPV6 IPPROTO_TCP IPV6_V6ONLY
        MSG_CMSG_CLOEXEC MSG_PEEK NI_NUMERICHOST NI_NUMERICSERV SHUT_RDWR SHUT_WR SOCK_CLOEXEC
        SOCK_DGRAM SOCK_SEQPACKET SOCK_STREAM SOL_SOCKET SOMAXCONN SO_KEEPALIVE SO_LINGER
        SO_REUSEADDR SO_SNDBUF TCP_INFO TCP_KEEPCNT TCP_KEEPIDLE TCP_KEEPINTVL TCP_NODELAY
        create_connection create_server gaierror getaddrinfo gethostname getnameinfo recv_fds
        send_fds socket socketpair
        IPPROTO_ICMP MSG_DONTWAIT SOCK_RAW SO_BINDTODEVICE if_nameindex inet_ntoa
    """,
    "time": """
        CLOCK_BOOTTIME clock_gettime clock_gettime_ns gmtime localtime monotonic monotonic_ns
        perf_counter_ns sleep strftime time time_ns
    """,
}
#: Used only on Windows, where every build has them.
OF_WINDOWS = {"os.O_BINARY", "os.O_NOINHERIT", "signal.SIGBREAK"}
ALLOWED = {f"{module}.{name}" for module, names in EVERYWHERE.items() for name in names.split()}
_IMPORT = re.compile(rf"\b(import|from) ({'|'.join(EVERYWHERE)})\b")


def used_in(source: str) -> Iterator[str]:
    nodes = list(ast.walk(ast.parse(source))) if _IMPORT.search(source) else []
    imports = (alias for node in nodes if isinstance(node, ast.Import) for alias in node.names)
    modules = {alias.asname or alias.name: alias.name for alias in imports}
    for node in nodes:
        match node:
            case ast.ImportFrom(module=module) if module in EVERYWHERE:
                yield from (f"{module}.{alias.name}" for alias in node.names)
            case ast.Attribute(value=ast.Name(id=name)) if modules.get(name) in EVERYWHERE:
                yield f"{modules[name]}.{node.attr}"


def test_every_way_to_name_a_function_is_seen():
    source = "import os, time as clock\nfrom socket import A\nos.memfd_create(clock.B, signal.own)"
    assert set(used_in(source)) == {"socket.A", "os.memfd_create", "time.B"}


def test_the_package_uses_only_what_every_build_has():
    unknown = {
        f"{path.relative_to(ROOT)}: {name}"
        for path in (ROOT / "python").rglob("*.py")
        for name in set(used_in(path.read_text())) - ALLOWED - OF_WINDOWS
    }
    assert not unknown, __doc__
