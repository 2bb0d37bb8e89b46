// The CPU and memory that the replicas of a service or the tasks of a job use, beside what they asked for.

import { bytes, command } from "../lib/format.js";
import { useResource } from "../lib/resource.js";
import { html, useMemo, useRef } from "../lib/view.js";
import { Card, Loaded, SameInCli, nodeLink } from "./basics.js";
import { Pager, Table, pageOf } from "./table.js";

const SAMPLE_MS = 3000;
const SAMPLES_MAX = 60;

const cores = (count) => String(Number(count.toFixed(2)));

/** A line of `values`, in which null is a gap, and a dashed one at `asked`. The top is at least `least`. */
function Spark({ values, asked, least }) {
  const top = Math.max(...values, asked, least);
  const place = (value, index) => `${index / Math.max(values.length - 1, 1)},${1 - value / top}`;
  const line = values.map((value, index) => (value == null ? "" : `${values[index - 1] == null ? "M" : "L"}${place(value, index)}h0`));
  return html`<svg class="spark" viewBox="0 0 1 1" preserveAspectRatio="none" aria-hidden="true">
    ${asked > 0 && html`<path class="asked" d="M${place(asked, 0)}h1" />`}<path d=${line.join("")} />
  </svg>`;
}

const figure = (name, field, text, least) => ({
  name,
  cell({ [field]: used, [`asked_${field}`]: asked, samples }) {
    return html`<span class="meter ${asked > 0 && used > asked ? "warn" : "busy"}">
      <${Spark} values=${samples.map((sample) => sample[field])} asked=${asked} least=${least} />
      <span>${used == null ? "–" : text(used)}${asked > 0 && html`<span class="muted"> of ${text(asked)}</span>`}</span>
    </span>`;
  },
});

/** Return each item by a key, with its samples so far. During an update, two replicas have one name. */
function withSamples(items, before) {
  const rows = new Map();
  for (const item of items) {
    let key = `${item.name} ${item.node_id}`;
    while (rows.has(key)) key += "+";
    const { cpu, memory_bytes } = item;
    rows.set(key, { ...item, key, samples: [...(before.get(key)?.samples ?? []), { cpu, memory_bytes }].slice(-SAMPLES_MAX) });
  }
  return rows;
}

/** `noun` is the word for the parts of the service or job `name`: replicas or tasks. */
export function Usage({ name, noun }) {
  const resource = useResource("usage", { query: { name }, ageMs: SAMPLE_MS });
  const kept = useRef(new Map());
  const all = useMemo(() => [...(kept.current = withSamples(resource.data?.items ?? [], kept.current)).values()], [resource.data]);
  const { rows, ...pager } = pageOf(all);
  const columns = [
    { name: noun, isName: true, cell: (row) => row.name },
    { name: "Node", kind: "wide", cell: ({ node_id, node }) => nodeLink(node_id, node) },
    figure("CPU cores", "cpu", cores, 0.1),
    figure("Memory", "memory_bytes", bytes, 1),
    rows.some(({ gpus }) => gpus) && { name: "GPUs", kind: "number", cell: ({ gpus }) => gpus },
    rows.some(({ detail }) => detail) && { name: "Detail", kind: "text", cell: ({ detail }) => detail },
  ];
  return html`
    <${Card} title="In use now" aside=${html`<span class="muted">The dashed line is what was asked for</span>`}>
      <${Loaded} resource=${resource}>${() => html`
        <${Table} label="Usage" columns=${columns} rows=${rows} rowKey=${({ key }) => key}>No ${noun.toLowerCase()} is running.<//>
        <${Pager} ...${pager} />`}
      <//>
    <//>
    <${SameInCli} text=${command("top", name)} />`;
}
