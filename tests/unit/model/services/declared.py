"""Services as hypothesis makes them: plain data in the service file's form."""

from typing import Any

from hypothesis import strategies as st

NAMES = st.from_regex(r"[a-z][a-z0-9-]{0,6}[a-z0-9]", fullmatch=True)
TEXTS = st.text(st.characters(exclude_categories=["C"]), max_size=8)
DURATIONS = st.one_of(
    st.integers(1, 10**6),
    st.integers(1, 10**6).map(lambda count: f"{count}ms"),
    st.sampled_from(["1h30m", "7d", "90s", "2m"]),
)
SIZES = st.one_of(
    st.integers(0, 2**40), st.sampled_from(["512MiB", "2GB", "1024KiB", "8GiB", "0B"])
)
LOG_SIZES = st.one_of(st.integers(128 * 1024, 2**40), st.sampled_from(["512MiB", "128KiB"]))
COUNTS = st.integers(1, 1000)
DECIMALS = st.integers(0, 1000).map(lambda count: count / 1000)
WORDS = st.lists(TEXTS.filter(bool), min_size=1, max_size=4)


def block(**fields: st.SearchStrategy[Any]) -> st.SearchStrategy[dict[str, Any]]:
    """A block in which every key may be missing."""
    return st.fixed_dictionaries({}, optional=fields)


def word(*words: str) -> st.SearchStrategy[str]:
    return st.sampled_from(words)


PROBES = st.one_of(
    st.fixed_dictionaries({"exec": WORDS}),
    st.fixed_dictionaries({"tcp": st.just(True), "port": st.just("http")}),
    st.fixed_dictionaries({"http": st.just("/ready"), "port": st.just("http")}),
)
HEALTH = st.builds(
    lambda probe, times: {**probe, **times},
    PROBES,
    block(
        every=st.one_of(st.integers(1, 10**6), word("10ms", "2m")),
        timeout=DURATIONS,
        start_within=DURATIONS,
        failures=COUNTS,
    ),
)
DEVICES = st.one_of(st.integers(1, 64), st.integers(1, 999).map(lambda count: count / 1000))
OPTIONAL = {
    "replicas": st.integers(0, 1000),
    "singleton": st.booleans(),
    "user": NAMES,
    "workdir": st.just("/srv"),
    "umask": st.integers(0, 0o777).map(lambda bits: f"{bits:03o}"),
    "env": st.dictionaries(NAMES, TEXTS, max_size=3),
    "select": word("gpu=a100", "zone in (b, a),!spot"),
    "os": word("linux"),
    "arch": word("x86_64", "aarch64"),
    "place": st.builds(
        lambda place: {"over": "zone", **place},
        block(
            affinity=word("spread", "pack", "pin"),
            max_per_node=st.integers(0, 9),
            max_per_zone=st.integers(0, 9),
        ),
    ),
    "resources": block(
        cpu=DECIMALS,
        memory=SIZES,
        devices=st.dictionaries(NAMES, DEVICES, max_size=2),
        limit=word("none", "hard"),
    ),
    "health": HEALTH,
    "restart": block(
        on=word("always", "failure", "never"),
        delay=DURATIONS,
        factor=DECIMALS.map(lambda share: round(1 + share, 3)),
        max_delay=DURATIONS,
        jitter=DECIMALS,
        reset_after=DURATIONS,
        give_up=st.one_of(st.just("never"), COUNTS),
    ),
    "update": block(
        parallel=COUNTS,
        order=word("start_first", "stop_first"),
        healthy_for=DURATIONS,
        healthy_within=DURATIONS,
        max_failures=st.integers(0, 9),
        on_failure=word("rollback", "hold"),
    ),
    "stop": block(signal=word("SIGTERM", "SIGINT", "10", "40"), timeout=DURATIONS),
    "disconnect": block(
        lost_after=DURATIONS,
        stop_on_worker_after=st.one_of(st.just("never"), DURATIONS),
        replace=st.booleans(),
    ),
    "logs": block(max_bytes=LOG_SIZES, files=COUNTS, keep_stopped=DURATIONS),
}
RUNS = st.one_of(
    st.fixed_dictionaries({"exec": WORDS}),
    st.fixed_dictionaries({"python": word("shop:main", "shop.mail:Sender.run")}),
)

#: Keys that go with each way to run a service.
ANY_RUN = {
    key: value
    for key, value in OPTIONAL.items()
    if key not in ("user", "workdir", "umask", "resources", "health", "stop", "logs")
}


def declared(
    runs: st.SearchStrategy[dict[str, Any]], optional: dict[str, st.SearchStrategy[Any]]
) -> st.SearchStrategy[dict[str, Any]]:
    return st.builds(
        lambda run, rest: {**run, **rest, "ports": {"http": "auto", "admin": 8080}},
        runs,
        st.fixed_dictionaries({"name": NAMES}, optional=optional).filter(
            lambda rest: not rest.get("singleton") or rest.get("replicas", 1) < 2
        ),
    )


#: Declarations that are valid, with any selection of the optional keys.
DECLARED = st.one_of(declared(RUNS, OPTIONAL), declared(st.just({"attached": True}), ANY_RUN))
