"""The record of the periods that have been won."""

import json
import random

from zlayer_native.library.recipes.once import with_span


def winners(periods):
    spans, won = [], []
    for period in periods:
        if (more := with_span(spans, (period, period + 1))) is not None:
            spans = json.loads(json.dumps(more))
            won.append(period)
    return won, spans


def test_no_period_is_won_twice_in_any_order_and_the_record_stays_small():
    won, spans = winners(random.Random(1).choices(range(500), k=3000))
    assert len(won) == len(set(won)) > 64
    assert len(spans) <= 64


def test_periods_of_a_clock_that_was_ahead_block_no_earlier_period():
    periods = [*range(10**6, 10**6 + 1000), *range(0, 3000, 3)]
    assert winners(periods)[0] == periods
