// Reserved and used resources: over time, and as a map of what runs on each node.

import { bytes, counted, number } from "../lib/format.js";
import { useResource } from "../lib/resource.js";
import { html } from "../lib/view.js";
import { ofNode } from "./action.js";
import { Loaded, jobLink, nodeLink, serviceLink } from "./basics.js";
import { Chart } from "./chart.js";
import { NodeState } from "./fleet.js";

const MAP_AGE_MS = 3000;
const HUES_MAX = 1000;

const thousandths = (count) => number(count / 1000);

/** `key` is the prefix of a resource's columns in a history, and `of` reads the resource from amounts. */
const RESOURCES = [
  { key: "cpu", title: "CPU cores", text: thousandths, unit: 1000, of: (amounts) => amounts.cpu_millicores },
  { key: "memory", title: "Memory", text: bytes, unit: 2 ** 30, of: (amounts) => amounts.memory_bytes },
  { key: "gpu", title: "GPUs", text: thousandths, unit: 1000, of: (amounts) => amounts.devices.gpu },
];

/** A chart for each resource of a history; GPUs only if there were some. */
export const LoadCharts = ({ history }) => RESOURCES
  .filter(({ key }) => key !== "gpu" || history?.gpu_capacity?.some(Boolean))
  .map(({ key, title, text, unit }) => html`<${Chart} key=${key} title=${title} times=${history?.at_ms} text=${text} unit=${unit} lines=${[
    key !== "gpu" && { name: "used", tone: "ok", values: history?.[`${key}_used`] },
    { name: "reserved", tone: "busy", isStepped: true, values: history?.[`${key}_reserved`] },
    { name: "offered", tone: "idle", isStepped: true, isLimit: true, values: history?.[`${key}_capacity`] },
  ]} />`);

export const TasksChart = ({ title = "Tasks", history }) => html`<${Chart} title=${title} times=${history?.at_ms} isCount lines=${[
  { name: "running", tone: "busy", values: history?.tasks_running },
  { name: "waiting", tone: "warn", values: history?.tasks_waiting },
]} />`;

const hues = new Map();

/** Return the style that gives a service or job the same colour on every node. Successive hues are a golden angle apart. */
function colourOf(name) {
  if (hues.size > HUES_MAX) hues.clear();
  if (!hues.has(name)) hues.set(name, 255 + hues.size * 137.5);
  return { "--fill": `oklch(0.68 0.13 ${hues.get(name)})` };
}

/** The reservations of one resource, coloured by their holders, above a line for the measured use. */
function Gauge({ resource: { title, text, of }, load: { resources, work } }) {
  const [capacity, reserved = 0, used] = [resources.capacity, resources.reserved, resources.used].map((amounts) => (amounts ? of(amounts) : undefined));
  if (!capacity) return null;
  const width = (amount) => `${(100 * amount) / Math.max(capacity, reserved)}%`;
  const holders = work.filter((entry) => of(entry.reserved));
  return html`<div class="gauge">
    <span class="row">${title}<span class="muted end">${used != null && `${text(used)} used, `}${text(reserved)} of ${text(capacity)} reserved</span></span>
    <span class="bar" aria-hidden="true"><span class="idle" style=${{ width: width(reserved) }}>
      ${holders.map((entry) => html`<i title=${entry.name} style=${{ ...colourOf(entry.name), width: `${(100 * of(entry.reserved)) / reserved}%` }} />`)}
    </span></span>
    ${used != null && html`<i class="used ok" style=${{ width: width(used) }} />`}
  </div>`;
}

/** Another project's work is named `project NAME`, and has no page. */
const workLink = ({ name, title }) => (name.includes(" ") ? name : title == null ? serviceLink(ofNode(name)) : jobLink(ofNode(name), title));

const NodeTile = ({ load }) => html`<li>
  <div class="row"><b>${nodeLink(load.id, load.name)}</b><span class="end"><${NodeState} node=${load} /></span></div>
  ${RESOURCES.map((resource) => html`<${Gauge} resource=${resource} load=${load} />`)}
  <ul>
    ${load.work.map((entry) => html`<li key=${entry.name} style=${colourOf(entry.name)}>
      ${workLink(entry)}<span class="muted end">${counted(entry.count, entry.title == null ? "replica" : "task")}</span>
    </li>`)}
  </ul>
  ${load.work_omitted > 0 && nodeLink(load.id, `${number(load.work_omitted)} more`)}
  ${!load.work.length && html`<span class="muted">Nothing runs here.</span>`}
</li>`;

/** A tile for each of these nodes. */
export function NodeMap({ ids }) {
  const loads = useResource("dashboard/nodes/load", { query: { node_id: ids }, ageMs: MAP_AGE_MS });
  return html`<${Loaded} resource=${loads}>${({ items }) => (items.length
    ? html`<ul class="node-map body" aria-label="What runs on each node">${items.map((load) => html`<${NodeTile} key=${load.id} load=${load} />`)}</ul>`
    : html`<p class="empty">The load is unknown. It needs a leader of version 0.5.0 or later.</p>`)}
  <//>`;
}
