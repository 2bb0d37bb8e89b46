// A small chart of a few figures over time. uPlot is loaded when the first one is shown.

import { capital, number, timeOfDay } from "../lib/format.js";
import { colour, usesUtc } from "../lib/settings.js";
import { html, useEffect, useRef, useState } from "../lib/view.js";
import { useSurface } from "./cells.js";
import { State } from "./basics.js";
import { Table } from "./table.js";

const HEIGHT = 120;
const TABLE_ROWS = 60;
const NO_POINTS = [];

function options(uPlot, width, { lines, text, unit, isCount }, onCursor) {
  const axis = { stroke: colour("--muted"), font: "11px system-ui, sans-serif", ticks: { show: false }, gap: 4 };
  const clock = (_, times, __, ___, step) => times.map((time) => timeOfDay(time * 1000).slice(0, step < 60 ? 8 : 5));
  const steps = [1, 2, 5].flatMap((digit) => [0, 1, 2, 3, 4, 5, 6, 7].map((power) => digit * 10 ** power));
  return {
    width,
    height: HEIGHT,
    padding: [8, 22, 0, 0],
    legend: { show: false },
    cursor: { y: false, drag: { x: false, y: false } },
    scales: { y: { range: (_, __, max) => [0, Math.max(max ?? 0, unit) * 1.1] } },
    axes: [
      { ...axis, size: 22, space: 64, grid: { show: false }, values: clock },
      {
        ...axis,
        size: 56,
        values: (_, ticks) => ticks.map(text),
        space: 22,
        grid: { stroke: colour("--line"), width: 1 },
        incrs: [...(isCount ? [] : [0.5]), ...steps.sort((a, b) => a - b)].map((step) => step * unit),
      },
    ],
    series: [{}, ...lines.map(({ tone, isLimit, isStepped = isCount }) => ({
      stroke: colour(isLimit ? "--edge" : "--fill", tone),
      ...(isLimit ? { dash: [4, 4] } : { fill: colour("--fill", tone).replace("rgb(", "rgba(").replace(")", ", 0.12)") }),
      width: 1.5,
      points: { show: false },
      ...(isStepped && { paths: uPlot.paths.stepped({ align: 1 }) }),
    }))],
    hooks: { setCursor: [(plot) => onCursor(plot.cursor.idx)] },
  };
}

/**
 * A line is `{name, tone, values, isStepped, isLimit}`, with a value for each of `times`, which are Unix milliseconds. Null is a gap.
 * `text` formats a value, and the axis has round multiples of `unit`.
 */
export function Chart({ title, times = NO_POINTS, lines: given, text = number, unit = 1, isCount = false }) {
  const lines = given.filter(Boolean).map((line) => ({ ...line, values: line.values ?? times.map(() => null) }));
  const box = useRef();
  const [width, colours] = useSurface(box);
  const [plot, setPlot] = useState(null);
  const [cursor, setCursor] = useState(null);
  const [hasTable, setHasTable] = useState(false);

  useEffect(() => {
    let made;
    let isWanted = width > 0;
    import("../vendor/uplot.js").then(({ default: uPlot }) => {
      if (isWanted) setPlot((made = new uPlot(options(uPlot, width, { lines, text, unit, isCount }, setCursor), [[], ...lines.map(() => [])], box.current)));
    }, () => setHasTable(true));
    return () => {
      isWanted = false;
      made?.destroy();
    };
  }, [width, colours, usesUtc.value]);
  useEffect(() => void plot?.setData([times.map((ms) => ms / 1000), ...lines.map(({ values }) => values)]), [plot, times]);

  function onKeyDown(event) {
    const step = { ArrowLeft: -1, ArrowRight: 1 }[event.key];
    if (!step || !plot || !times.length) return;
    event.preventDefault();
    const index = Math.min(Math.max((cursor ?? times.length) + step, 0), times.length - 1);
    plot.setCursor({ left: plot.valToPos(times[index] / 1000, "x"), top: 0 });
  }
  const isBlank = lines.every(({ values }) => values.filter((value) => value != null).length < 2);
  const figure = (value) => (value == null ? "–" : text(value));
  const isPointed = cursor != null && cursor < times.length;
  const columns = [
    { name: "Time", cell: (index) => timeOfDay(times[index]) },
    ...lines.map(({ name, values }) => ({ name: capital(name), kind: "number", cell: (index) => figure(values[index]) })),
  ];
  return html`<div class="card chart body">
    <figure>
      <figcaption aria-live=${isPointed ? "polite" : "off"}>
        <div class="row"><b>${title}</b><span class="muted end">${isPointed && `at ${timeOfDay(times[cursor])}`}</span></div>
        <div class="row">${lines.map(({ name, tone, values }) => html`<${State} tone=${tone}>${figure(values.at(isPointed ? cursor : -1))} ${name}<//>`)}</div>
      </figcaption>
      <div class="plot ${isBlank ? "blank" : ""}" ref=${box} role="application" tabindex="0" onKeyDown=${onKeyDown}
        onBlur=${() => plot?.setCursor({ left: -10, top: -10 })} aria-label="Chart: ${title}. Arrow keys read its values." />
    </figure>
    <details open=${hasTable} onToggle=${(event) => setHasTable(event.target.open)}>
      <summary>Show as table</summary>
      ${hasTable && html`<${Table} label=${title} columns=${columns} rowKey=${(index) => times[index]}
        rows=${[...times.keys()].slice(-TABLE_ROWS).reverse()}>No data yet.<//>`}
    </details>
  </div>`;
}
