"""The figures of `docs/performance.md`, each with the project's target for it."""

from benches.figures import (
    Bar,
    beat_us,
    beats_by,
    beats_figure,
    beside_snapshot,
    client_commits_by,
    commits_by,
    enrolment_ms,
    jobs_by,
    kills,
    memory_kib,
    paced_cpu,
    path,
    per_python,
    probes_cpu,
    spread_of,
    watches_by,
)

NEWEST = r"etcd 3\.[7-9]\.\d+"
NEWEST_TLS = f"{NEWEST} TLS"
GRPC = "zlayer over gRPC"
RATE = "commits_per_second"

BARS = (
    # Ratios are ours divided by the other's, within a round.
    Bar(
        "heartbeats for each server CPU-second, relative to etcd 3.7",
        "at least 4.5 x",
        "heartbeats",
        beats_by(NEWEST),
        is_main=True,
    ),
    Bar(
        "heartbeats for each server CPU-second over gRPC, relative to etcd 3.7",
        "at least 2.4 x",
        "heartbeats",
        beats_by(NEWEST, GRPC),
    ),
    Bar(
        "heartbeats for each server CPU-second, relative to a bare TCP echo",
        "at least 0.71 x",
        "heartbeats",
        beats_by("echo.*"),
        is_main=True,
    ),
    Bar(
        "server CPU for a heartbeat, saturated",
        "at most 15 µs",
        "heartbeats",
        beats_figure("zlayer", beat_us),
    ),
    Bar(
        "server CPU for a heartbeat at 50 a second, with the idle server's",
        "at most 200 µs",
        "paced",
        lambda result: [beat_us(result["fleets"]["zlayer"]["paced"])],
    ),
    Bar(
        "server memory for each connected worker",
        "at most 8 KiB",
        "heartbeats",
        beats_figure("zlayer", memory_kib),
        is_main=True,
    ),
    Bar(
        "server CPU for an enrolment",
        "at most 1.6 ms",
        "heartbeats",
        beats_figure("zlayer", enrolment_ms),
    ),
    Bar(
        "renewal of one of a million leases, in Rust",
        "at most 20 ns",
        "leases",
        path("renew_ns_a_million_leases", "random"),
    ),
    Bar(
        "renewals in batches from Python, relative to a dict and a heap",
        "at least 100 x",
        "leases",
        per_python,
    ),
    Bar(
        "durable puts a second by a client, 64 in flight, relative to etcd 3.7, both with TLS",
        "at least 6 x",
        "clients-compare",
        client_commits_by(NEWEST_TLS, 64),
        is_main=True,
    ),
    Bar(
        "durable puts a second by a client, 64 in flight, relative to etcd 3.7 without TLS",
        "at least 3 x",
        "clients-compare",
        client_commits_by(NEWEST, 64),
    ),
    Bar(
        "time of one durable put by a client, relative to etcd 3.7, both with TLS: p50",
        "at most 0.65 x",
        "clients-compare",
        client_commits_by(NEWEST_TLS, 1, "p50_ms"),
        is_main=True,
    ),
    Bar(
        "commits a second in the leader's own process, 64 in flight, relative to etcd 3.7's client",
        "at least 6 x",
        "raft-compare",
        commits_by(NEWEST, 64, RATE),
    ),
    Bar(
        "time until 1,000 watchers have a change, relative to etcd 3.7: p50",
        "at most 0.5 x",
        "watches",
        watches_by(NEWEST),
        is_main=True,
    ),
    Bar(
        "time until 1,000 clients without a session have a change, relative to etcd 3.7: p50",
        "at most 0.5 x",
        "watches",
        watches_by(NEWEST, "zlayer clients"),
    ),
    *(
        Bar(
            f"commits while {phase} a snapshot of 512 MiB, relative to normal: p99",
            "at most 3 x",
            "snapshot",
            beside_snapshot(phase),
        )
        for phase in ("saving", "sending", "installing")
    ),
    Bar(
        "leader killed until writes flow again: p50",
        "at most 0.05 s",
        "failover",
        kills,
        is_main=True,
    ),
    Bar(
        "leader killed until writes flow again: p99", "at most 0.5 s", "failover", kills, share=0.99
    ),
    Bar(
        "leader's host gone until writes flow again",
        "at most 1.5 s",
        "lost-hosts",
        path("leader_host_gone_s"),
        is_main=True,
    ),
    Bar(
        "ten minutes on busy cores with a slow disk, no failure",
        "at most 0 elections",
        "elections",
        path("zlayer", "elections"),
    ),
    Bar("worker killed until it is Suspect", "at most 1 s", "lost-hosts", path("worker_killed_s")),
    Bar(
        "worker's host gone until it is Suspect, in a fleet of 1,000",
        "at most 3 s",
        "lossy-network",
        lambda result: (each for run in result["runs"] for each in run["host_gone_s"]),
    ),
    Bar(
        "false suspects among 1,000 workers at 2 % packet loss",
        "at most 0 workers",
        "lossy-network",
        path("false_suspects"),
    ),
    Bar(
        "worker's host gone until it is Suspect, in a fleet of 10,000",
        "at most 10 s",
        "lossy-ten-thousand",
        lambda result: (each for run in result["runs"] for each in run["host_gone_s"]),
        is_main=True,
    ),
    Bar(
        "10,000 workers at the default cap: server CPU",
        "at most 1 % of a core",
        "paced",
        paced_cpu,
        is_main=True,
    ),
    Bar(
        "10,000 workers: the kernel's keepalive probes",
        "at most 1.5 % of a core",
        "paced",
        probes_cpu,
        is_main=True,
    ),
    Bar(
        "10,000 workers back after the loss of their server",
        "at most 8 s",
        "reconnect-storm",
        path("all_back_s"),
    ),
    Bar("idle server: memory (PSS)", "at most 60 MB", "idle", path("server", "pss_mb")),
    Bar("idle server: heap", "at most 55 MB", "idle", path("server", "heap_mb")),
    Bar("idle server: CPU", "at most 1 % of a core", "idle", path("server", "cpu_percent")),
    Bar("idle worker: memory (PSS)", "at most 26 MB", "idle", path("worker", "pss_mb")),
    Bar(
        "placement on 10,000 nodes: 1 service of 100,000 replicas",
        "at most 50 ms",
        "placement",
        path("shapes", "1x100000", "ms"),
    ),
    Bar(
        "placement on 10,000 nodes: 1,000 services of 100",
        "at most 150 ms",
        "placement",
        path("shapes", "1000x100", "ms"),
    ),
    Bar(
        "placement on 10,000 nodes: 100,000 services of 1",
        "at most 500 ms",
        "placement",
        path("shapes", "100000x1", "ms"),
    ),
    Bar(
        "one change on 10,000 nodes: p50", "at most 0.3 ms", "placement", path("one_change_p50_ms")
    ),
    Bar("one change on 10,000 nodes: p99", "at most 2 ms", "placement", path("one_change_p99_ms")),
    Bar(
        "scale up by one, until its process's first byte: p50",
        "at most 10 ms",
        "dispatch",
        path("scale", "first_byte_p50_ms"),
        is_main=True,
    ),
    Bar(
        "scale up by one, until its process's first byte: p99",
        "at most 50 ms",
        "dispatch",
        path("scale", "first_byte_p99_ms"),
    ),
    Bar(
        "100,000 assignments to 10,000 workers, acknowledged",
        "at most 10 s",
        "dispatch",
        path("fleet", "acknowledged_ms", by=1000),
    ),
    Bar(
        "100,000 assignments to 10,000 workers: server CPU",
        "at most 3.5 s",
        "dispatch",
        path("fleet", "server_cpu_seconds"),
    ),
    Bar(
        "server memory for each watch of assignments",
        "at most 2 KiB",
        "dispatch",
        path("fleet", "server_rss_bytes_per_watch", by=1024),
    ),
    Bar(
        "1,000 replicas on one worker, all running",
        "at most 3 s",
        "dispatch",
        path("replicas", "running_ms", by=1000),
    ),
    Bar(
        "guard with 1,000 replicas: private memory",
        "at most 6 MiB",
        "dispatch",
        path("replicas", "guard", "private_bytes", by=1 << 20),
    ),
    Bar(
        "short tasks a second, 4 at a time, relative to HyperQueue",
        "at least 2.5 x",
        "jobs",
        jobs_by("hyperqueue"),
        is_main=True,
    ),
    Bar(
        "the same, relative to `xargs -P 4`",
        "at least 0.5 x",
        "jobs",
        jobs_by("xargs"),
        is_main=True,
    ),
    *(
        Bar(
            f"separate runs a second through `zl.connect()`, 4 at a time, relative to {name}",
            f"at least {bar} x",
            "separate-runs",
            jobs_by(other, "connect"),
        )
        for other, name, bar in (
            ("nomad", "Nomad", 20),
            ("slurm", "Slurm", 10),
            ("array", "an array", 0.25),
        )
    ),
    Bar(
        "`zlayerd run -- true`, more than `zlayerd status`",
        "at most 100 ms",
        "jobs",
        spread_of("run", "more_than_status_ms"),
    ),
    Bar(
        "a job of 1,000,000 tasks, acknowledged",
        "at most 100 ms",
        "jobs",
        spread_of("declare", "acknowledged_ms"),
    ),
    Bar(
        "server memory for that job",
        "at most 16 MiB",
        "jobs",
        spread_of("declare", "server_growth_mib"),
    ),
    Bar(
        "a service's change beside 100,000 waiting tasks, relative to none",
        "at most 1.2 x",
        "jobs",
        spread_of("queue", "with_over_without"),
    ),
    Bar(
        "dashboard with 10,000 workers and 1,000 services: first paint",
        "at most 1,000 ms",
        "dashboard",
        path("first_paint_median_ms"),
    ),
    Bar(
        "its largest answer", "at most 256 KiB", "dashboard", path("largest_answer_bytes", by=1024)
    ),
    Bar(
        "a tab's heap",
        "at most 50 MB",
        "dashboard",
        path("largest_heap_bytes", by=1e6),
    ),
    Bar(
        "CPU of the server's event loop for 20 open tabs",
        "at most 5 % of a core",
        "dashboard",
        path("event_loop_cpu_percent_of_tabs"),
    ),
    Bar("`import zlayer_native`", "at most 20 ms", "startup", path("import_zlayer_native_ms")),
    Bar("`zlayerd --help`", "at most 120 ms", "startup", path("zlayerd_help_ms")),
)
