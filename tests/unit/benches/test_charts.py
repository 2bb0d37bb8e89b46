"""Charts of the documentation: scales, labels, and what is drawn."""

import xml.etree.ElementTree as ET

import pytest

from benches.charts import (
    Line,
    Row,
    apart,
    linear_ticks,
    lines_chart,
    log_ticks,
    number,
    rows_chart,
)

SVG = "{http://www.w3.org/2000/svg}"


@pytest.mark.parametrize(
    ("least", "most", "ticks"),
    [
        (30, 400, [20, 50, 100, 200, 500]),
        (1, 1, [1, 2]),
        (0.02, 9000, [0.01, 0.1, 1, 10, 100, 1000, 10_000]),
    ],
)
def test_logarithmic_ticks_enclose_the_figures(least: float, most: float, ticks: list[float]):
    assert log_ticks(least, most) == pytest.approx(ticks)


def test_linear_ticks_are_round_and_reach_the_most() -> None:
    assert linear_ticks(67_013) == [0, 20_000, 40_000, 60_000, 80_000]


@pytest.mark.parametrize(
    ("value", "text"),
    [
        (0, "0"),
        (0.0481, "0.0481"),
        (27.74, "27.7"),
        (64.0, "64"),
        (67_013.1, "67,013"),
        (100, "100"),
    ],
)
def test_figures_have_three_digits_that_count(value: float, text: str) -> None:
    assert number(value) == text


def test_labels_at_one_place_are_moved_apart_in_their_order() -> None:
    assert apart([100, 10, 101]) == [100, 10, 115]


def test_a_row_has_its_figure_between_the_ends_of_its_spread() -> None:
    chart = ET.fromstring(rows_chart("a & b", "x", [Row("one", 5, 2, 9, "5 ms")]))
    (dot,) = chart.iter(f"{SVG}circle")
    (spread,) = (line for line in chart.iter(f"{SVG}line") if line.get("stroke-width") == "2")
    ends = [float(str(spread.get(end))) for end in ("x1", "x2")]
    assert ends[0] < float(str(dot.get("cx"))) < ends[1]
    texts = [text.text for text in chart.iter(f"{SVG}text")]
    assert {"a & b", "one", "5 ms"} <= set(texts)


def test_equal_ratios_are_equally_far_on_logarithmic_scales() -> None:
    lines = [Line("all", [(1, 10), (10, 100), (100, 1000)])]
    chart = ET.fromstring(lines_chart("t", "x", "y", lines))
    first, second, third = (
        (float(str(dot.get("cx"))), float(str(dot.get("cy")))) for dot in chart.iter(f"{SVG}circle")
    )
    assert second[0] - first[0] == pytest.approx(third[0] - second[0], abs=0.2)
    assert first[1] - second[1] == pytest.approx(second[1] - third[1], abs=0.2)
    assert first[1] > second[1]
