"""The lines that `zlayerd dev` prints when its output is not a terminal."""

from zlayer_native.cli.verbs.daemons import dev

STATUS = {
    "workers": {"Ready": 1, "total": 1},
    "beats_per_second": 1,
    "ttl_ms": 5000,
    "max_heartbeats_per_second": 50,
}


def test_a_successor_with_the_same_name_and_state_is_printed_once(capsys):
    slot = {"name": "demo.0", "node_name": "a", "state": "healthy"}
    old = {**slot, "fence": 1, "ports": {"http": 20000}}
    new = {**slot, "fence": 2, "ports": {}}
    dev._watch_plain(dev._View([], replicas, STATUS) for replicas in ([old], [old, new], [new]))
    assert capsys.readouterr().out.splitlines()[:-1] == [
        "demo.0: healthy on a, http://127.0.0.1:20000/",
        "demo.0: healthy on a, no HTTP port",
    ]
