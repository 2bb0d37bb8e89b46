"""The cost of a paced fleet: which samples and counters are probes, and what they add."""

import os
import time
from typing import Any

import pytest

from benches.figures import paced_costs, probes_cpu
from benches.keepalive_probes import is_of_a_probe, probes_in
from benches.paced import cpu_seconds


def test_the_probes_of_several_namespaces_are_added_up() -> None:
    netstat = "TcpExt: TW TCPKeepAlive\nTcpExt: 9 {}\nIpExt: InOctets\nIpExt: 7\n"
    assert probes_in(netstat.format(3) + netstat.format(40)) == 43


@pytest.mark.parametrize(
    ("stack", "expected"),
    [
        ("__dev_queue_xmit tcp_keepalive_timer handle_softirqs", True),
        ("__dev_queue_xmit tcp_send_dupack net_rx_action handle_softirqs", True),
        ("tcp_v4_rcv net_rx_action __dev_queue_xmit tcp_sendmsg", False),
        ("tcp_get_info tcp_getsockopt", False),
    ],
)
def test_a_probe_and_its_answer_count_and_a_heartbeat_does_not(stack: str, expected: bool) -> None:
    assert is_of_a_probe(stack) is expected


def test_the_clock_of_a_process_is_its_cpu_time() -> None:
    assert time.process_time() <= cpu_seconds(os.getpid()) <= time.process_time()


def test_probes_add_to_the_cost_of_a_heartbeat_if_they_were_sampled() -> None:
    result: dict[str, Any] = {
        "probe_us": 2,
        "runs": {
            "zlayer": [{"cpu_percent": 0.5, "probes_per_second": 5000}],
            "274068e": [{"cpu_percent": 2, "probes_per_second": 5000}],
        },
        "fleets": {"zlayer": {"paced": {"heartbeats_per_second": 50}}},
    }
    assert list(probes_cpu(result)) == [1]
    costs = paced_costs(result, "zlayer")
    assert (costs["beat_us"], costs["beat_with_probes_us"]) == (100, 300)
    assert paced_costs({**result, "probe_us": None}, "zlayer")["beat_with_probes_us"] is None
