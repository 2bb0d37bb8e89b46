"""Two plain charts as SVG: figures with their spread in rows, and lines on logarithmic scales.

Text and colours follow the reader's light or dark scheme; a chart has a background of its own, so
that it can be read on any page.
"""

import math
from collections.abc import Callable, Sequence
from dataclasses import dataclass
from xml.sax.saxutils import escape

WIDTH = 860
#: Pixels of a character of the text, about.
_CHARACTER = 6.4
_ROW, _TOP, _BOTTOM, _SIDE = 24, 58, 46, 16
#: Least distance of two labels.
_LABEL = 15
#: Ticks of a linear scale, about.
_TICKS = 6

#: Light and dark: background, text, faint text, grid, then the series in their order.
_SCHEMES = {
    "light": "#fcfcfb #0b0b0b #52514e #e1e0db #2a78d6 #c9480a #138a5f #4a3aa7 #b07700 #c23b7a",
    "dark": "#1a1a19 #ffffff #c3c2b7 #383835 #5598e7 #ec835a #2fb585 #a79df0 #d99a1c #e58ab6",
}
_NAMES = ("surface", "ink", "faint", "grid", *(f"s{number}" for number in range(6)))


@dataclass(frozen=True)
class Row:
    """A figure with its spread; `series` chooses the colour."""

    label: str
    figure: float
    least: float
    most: float
    text: str
    series: int = 0


@dataclass(frozen=True)
class Line:
    """Points from left to right; `series` chooses the colour."""

    label: str
    points: Sequence[tuple[float, float]]
    series: int = 0


def rows_chart(title: str, axis: str, rows: Sequence[Row], *, log: bool = False) -> str:
    """Draw a row for each figure.

    Args:
        title: what is shown.
        axis: what the axis has, with its unit.
        rows: from the top.
        log: logarithmic; otherwise the axis begins at 0.
    """
    left = _SIDE + 12 + _CHARACTER * max(len(row.label) for row in rows)
    right = WIDTH - _SIDE - _CHARACTER * max(len(row.text) for row in rows) - 12
    bottom = _TOP + _ROW * len(rows)
    ends = [end for row in rows for end in (row.least, row.most)]
    ticks = log_ticks(min(ends), max(ends)) if log else linear_ticks(max(ends))
    at = _scale(ticks[0], ticks[-1], left, right, log=log)
    parts = _frame(title, axis, bottom, left, right)
    for tick in ticks:
        parts.append(_line("grid", at(tick), _TOP, at(tick), bottom))
        parts.append(_text(at(tick), bottom + 16, number(tick), "faint", "middle"))
    for place, row in enumerate(rows):
        y = _TOP + _ROW * (place + 0.5)
        parts.append(_text(left - 12, y + 4, row.label, "ink", "end"))
        parts.append(_line(f"s{row.series}", at(row.least), y, at(row.most), y, width=2))
        parts.append(_dot(at(row.figure), y, row.series))
        parts.append(_text(right + 12, y + 4, row.text, "ink", "start"))
    return _svg(title, bottom + _BOTTOM, parts)


def lines_chart(title: str, x_axis: str, y_axis: str, lines: Sequence[Line]) -> str:
    """Draw lines with both scales logarithmic; each has its name at its right end."""
    left = _SIDE + 56.0
    right = WIDTH - _SIDE - 14 - _CHARACTER * max(len(line.label) for line in lines)
    bottom = _TOP + 300
    values = [point for line in lines for point in line.points]
    columns = sorted({x for x, _ in values})
    ticks = log_ticks(min(y for _, y in values), max(y for _, y in values))
    at_x = _scale(columns[0], columns[-1], left, right, log=True)
    at_y = _scale(ticks[0], ticks[-1], bottom, _TOP + 6, log=True)
    parts = [*_frame(title, x_axis, bottom, left, right), _text(_SIDE, _TOP - 8, y_axis, "faint")]
    for tick in ticks:
        parts.append(_line("grid", left, at_y(tick), right, at_y(tick)))
        parts.append(_text(left - 8, at_y(tick) + 4, number(tick), "faint", "end"))
    for column in columns:
        parts.append(_line("grid", at_x(column), bottom, at_x(column), bottom + 4))
        parts.append(_text(at_x(column), bottom + 16, number(column), "faint", "middle"))
    ends = [at_y(line.points[-1][1]) for line in lines]
    for line, label_y in zip(lines, apart(ends), strict=True):
        places = [(at_x(x), at_y(y)) for x, y in line.points]
        path = " ".join(f"{x:.1f},{y:.1f}" for x, y in places)
        parts.append(
            f'<polyline points="{path}" fill="none" stroke="var(--s{line.series})"'
            ' stroke-width="2"/>'
        )
        parts += [_dot(x, y, line.series) for x, y in places]
        parts.append(_text(right + 12, label_y + 4, line.label, f"s{line.series}"))
    return _svg(title, bottom + _BOTTOM, parts)


def apart(places: Sequence[float]) -> list[float]:
    """Return places for labels: in the same order, near where they belong, none over another."""
    order = sorted(range(len(places)), key=places.__getitem__)
    free = -math.inf
    found = list(places)
    for index in order:
        found[index] = max(places[index], free)
        free = found[index] + _LABEL
    return found


def log_ticks(least: float, most: float) -> list[float]:
    """Return powers of ten around both, and 2 and 5 times those where there are few."""
    first, last = math.floor(math.log10(least)), math.ceil(math.log10(most))
    steps = (1, 2, 5) if last - first <= 2 else (1,)
    every = [step * 10.0**power for power in range(first, last + 1) for step in steps]
    begin = max(tick for tick in every if tick <= least * 1.0001)
    return [tick for tick in every if begin <= tick <= most] + [
        min(tick for tick in [*every, 10.0 ** (last + 1)] if tick > most)
    ]


def linear_ticks(most: float) -> list[float]:
    """Return round numbers from 0 to at least `most`."""
    rough = most / _TICKS
    power = 10.0 ** math.floor(math.log10(rough))
    step = next(power * each for each in (1, 2, 5, 10) if power * each >= rough)
    return [step * place for place in range(math.ceil(most / step) + 1)]


def number(value: float) -> str:
    """Format a figure with three digits that count, and thousands apart."""
    if value == 0:
        return "0"
    digits = max(0, 2 - math.floor(math.log10(abs(value))))
    text = f"{value:,.{digits}f}"
    return text.rstrip("0").rstrip(".") if "." in text else text


def _scale(
    least: float, most: float, begin: float, end: float, *, log: bool
) -> Callable[[float], float]:
    by: Callable[[float], float] = math.log10 if log else float
    return lambda value: begin + (by(value) - by(least)) / (by(most) - by(least)) * (end - begin)


def _frame(title: str, axis: str, bottom: float, left: float, right: float) -> list[str]:
    return [
        f'<text x="{_SIDE}" y="26" class="title">{escape(title)}</text>',
        _text((left + right) / 2, bottom + 34, axis, "faint", "middle"),
    ]


def _text(x: float, y: float, text: str, colour: str, anchor: str = "start") -> str:
    at = f'x="{x:.1f}" y="{y:.1f}" text-anchor="{anchor}"'
    return f'<text {at} fill="var(--{colour})">{escape(text)}</text>'


def _line(colour: str, x1: float, y1: float, x2: float, y2: float, *, width: int = 1) -> str:
    return (
        f'<line x1="{x1:.1f}" y1="{y1:.1f}" x2="{x2:.1f}" y2="{y2:.1f}"'
        f' stroke="var(--{colour})" stroke-width="{width}"/>'
    )


def _dot(x: float, y: float, series: int) -> str:
    return f'<circle cx="{x:.1f}" cy="{y:.1f}" r="4.5" fill="var(--s{series})"/>'


def _svg(title: str, height: float, parts: Sequence[str]) -> str:
    light, dark = (
        "".join(f"--{name}:{colour};" for name, colour in zip(_NAMES, scheme.split(), strict=True))
        for scheme in _SCHEMES.values()
    )
    style = (
        f"svg{{{light}}}@media(prefers-color-scheme:dark){{svg{{{dark}}}}}"
        "text{font:12px system-ui,sans-serif}"
        ".title{font-size:15px;font-weight:600;fill:var(--ink)}"
    )
    head = f'<svg xmlns="http://www.w3.org/2000/svg" viewBox="0 0 {WIDTH} {height:.0f}" role="img">'
    surface = f'<rect width="{WIDTH}" height="{height:.0f}" rx="6" fill="var(--surface)"/>'
    parts = [head, f"<title>{escape(title)}</title>", f"<style>{style}</style>", surface, *parts]
    return "\n".join([*parts, "</svg>", ""])
