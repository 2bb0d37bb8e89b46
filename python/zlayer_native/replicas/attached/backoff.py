"""Restart delays of an attached replica; mirrors `rust/zlayer-guard/src/policy/backoff.rs`."""

import random
from collections.abc import Callable

from zlayer_native.model.generated.spec import Restart


class Backoff:
    """Delays between the runs of one replica.

    Args:
        policy: the block `restart` of the spec.
        draw: returns a random number in 0..1.
    """

    def __init__(
        self,
        policy: Restart,
        draw: Callable[[], float] = random.random,
    ) -> None:
        self._policy = policy
        self._draw = draw
        #: Consecutive short runs; a long one resets the backoff.
        self._streak = 0

    def next_secs(self, ran_secs: float, *, has_failed: bool) -> float | None:
        """Return the seconds until the next run; None if there is none.

        Args:
            ran_secs: length of the run that has ended.
            has_failed: whether the run ended with an error.
        """
        policy = self._policy
        if policy["on"] == "never" or (policy["on"] == "failure" and not has_failed):
            return None
        if ran_secs * 1000 >= policy["reset_after_ms"]:
            self._streak = 0
        if policy["give_up_after"] is not None and self._streak >= policy["give_up_after"]:
            return None
        delay = float(policy["delay_ms"])
        for _ in range(self._streak):
            if delay == 0 or delay >= policy["max_delay_ms"]:
                break
            delay *= policy["factor_thousandths"] / 1000
        self._streak += 1
        jitter = policy["jitter_thousandths"] / 1000 * (2 * self._draw() - 1)
        return float(min(delay, policy["max_delay_ms"]) * (1 + jitter) / 1000)
