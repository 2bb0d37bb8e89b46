"""The names in the standard library that every build of Python has."""

EVERYWHERE = {
    "fcntl": """
        F_DUPFD F_GETLK F_SETPIPE_SZ F_UNLCK F_WRLCK LOCK_EX LOCK_NB LOCK_SH fcntl flock ioctl lockf
        F_RDLCK
    """,
    "os": """
        CLD_EXITED DirEntry F_OK O_APPEND O_CLOEXEC O_CREAT O_DIRECTORY O_EXCL O_NOCTTY O_NOFOLLOW
        O_NONBLOCK O_PATH O_RDONLY O_RDWR O_TRUNC O_WRONLY P_ALL PathLike R_OK SEEK_CUR SEEK_END
        SEEK_SET ST_NOEXEC WEXITED WNOHANG WNOWAIT W_OK X_OK _exit access chdir chmod chown chroot
        close cpu_count defpath devnull dup dup2 environ error execve execvpe fchmod fchown
        fdatasync fdopen fork fsdecode fsencode fspath fstat fstatvfs fsync ftruncate get_exec_path
        get_terminal_size getcwd getegid geteuid getgid getgrouplist getgroups getloadavg getpid
        getppid getuid isatty kill killpg lchown link listdir lseek lstat major makedirs minor mkdir
        mkfifo name open openpty pardir path pathsep pipe posix_spawn pwrite read readlink
        register_at_fork rename replace rmdir scandir sched_getaffinity sep set_blocking
        set_inheritable setegid seteuid setgid setgroups setsid setuid stat stat_result statvfs
        strerror symlink sysconf umask uname unlink urandom utime waitid waitpid
        waitstatus_to_exitcode walk write
        getxattr listxattr pread setns setxattr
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
        SIGTTIN getsignal pthread_sigmask set_wakeup_fd signal strsignal valid_signals
    """,
    "socket": """
        AF_INET AF_INET6 AF_UNIX AI_PASSIVE CMSG_LEN IPPROTO_IPV6 IPPROTO_TCP IPV6_V6ONLY
        MSG_CMSG_CLOEXEC MSG_PEEK NI_NUMERICHOST NI_NUMERICSERV SHUT_RDWR SHUT_WR SOCK_CLOEXEC
        SOCK_DGRAM SOCK_SEQPACKET SOCK_STREAM SOL_SOCKET SOMAXCONN SO_KEEPALIVE SO_LINGER
        SO_REUSEADDR SO_SNDBUF TCP_INFO TCP_KEEPCNT TCP_KEEPIDLE TCP_KEEPINTVL TCP_NODELAY
        create_connection create_server gaierror getaddrinfo gethostname getnameinfo recv_fds
        send_fds socket socketpair
        IPPROTO_ICMP MSG_DONTWAIT SOCK_RAW SO_BINDTODEVICE if_nameindex if_nametoindex inet_ntoa
        IPPROTO_IP IPPROTO_RAW IPPROTO_UDP SHUT_RD SO_PEERCRED inet_aton
    """,
    "time": """
        CLOCK_BOOTTIME clock_gettime clock_gettime_ns gmtime localtime monotonic monotonic_ns
        perf_counter_ns sleep strftime thread_time time time_ns
    """,
}
ALLOWED = {f"{module}.{name}" for module, names in EVERYWHERE.items() for name in names.split()}
