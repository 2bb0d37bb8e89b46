// All nodes: the map of the fleet, and one page of them as a table or as tiles.

import { bytes, capital, command, duration, number, sum } from "../lib/format.js";
import { fleet } from "../lib/live.js";
import { nodesChanged, sorting, useResource } from "../lib/resource.js";
import { link } from "../lib/route.js";
import { html, useState } from "../lib/view.js";
import { ActionButton, canOperateCluster } from "../parts/action.js";
import { Card, Heading, Health, Loaded, Meter, SameInCli, State, When, nodeLink } from "../parts/basics.js";
import { FleetMap, NoNodes, NodeGpus, NodeState, gpuCount } from "../parts/fleet.js";
import { NodeMap } from "../parts/load.js";
import { Filters, PAGE_ROWS, Pager, Search, Table, pageOffset } from "../parts/table.js";
import { nodeActions } from "./node_actions.js";

const STATES = ["Ready", "Suspect", "Unreachable", "Draining", "Left"];
const LABELS_SHOWN = 2;
const HOLDERS_SHOWN = 2;

/** Return the reason of a node's health, and that of its drain; "" if there is none. */
export function nodeNote(node) {
  const { reason } = node.verdict;
  return [reason && `${capital(reason)}.`, node.drain?.reason && `Reason: ${node.drain.reason}.`].filter(Boolean).join(" ");
}

/** When a node entered the state that is shown; its `since_ms` ignores a drain's start. */
export function stateSince(node) {
  return node.state === "Draining" ? Math.max(node.since_ms, node.drain?.since_ms ?? 0) : node.since_ms;
}

/** A node's labels; each links to the nodes that have it. */
export function Labels({ labels, most = Infinity }) {
  const all = Object.entries(labels).map(([key, value]) => `${key}=${value}`);
  return html`${all.slice(0, most).map((label) => html`<a class="chip" title=${label} href=${link(["nodes"], { selector: label })}>${label}</a>`)}
    ${all.length > most && html`<span class="muted">+${all.length - most}</span>`}`;
}

function usage(used, total, text) {
  if (used == null || !total) return "–";
  return html`<${Meter} parts=${[[used > 0.9 * total ? "warn" : "busy", used]]} total=${total}>${text}<//>`;
}

export const cpuUse = ({ resources, profile }) =>
  usage(resources?.cpu_millicores, profile.cpu_cores * 1000, `${number(resources?.cpu_millicores / 1000)} of ${profile.cpu_cores}`);

export const memoryUse = ({ resources, profile }) =>
  usage(resources?.memory_bytes, profile.memory_bytes, `${Math.round((100 * resources?.memory_bytes) / profile.memory_bytes)}% of ${bytes(profile.memory_bytes)}`);

const columns = (nodes) => [
  { name: "Name", sort: "name", isName: true, cell: (node) => nodeLink(node.id, node.name) },
  { name: "State", sort: "state", cell: (node) => html`<${NodeState} node=${node} />` },
  { name: "Health", cell: (node) => html`<span title=${nodeNote(node)}><${Health} health=${node.verdict.health} /></span>` },
  { name: "Since", sort: "since", kind: "muted wide", cell: (node) => html`<${When} ms=${stateSince(node)} />` },
  { name: "Heartbeat", kind: "muted wide", cell: (node) => (node.last_beat_ago_ms == null ? "–" : `${duration(node.last_beat_ago_ms)} ago`) },
  { name: "Replicas", sort: "replicas", kind: "number", cell: (node) => number(node.replicas) },
  { name: "Cores used", kind: "wide", cell: cpuUse },
  { name: "Memory used", kind: "wide", cell: memoryUse },
  nodes.some(gpuCount) && { name: "GPUs reserved", kind: "wide", cell: (node) => (gpuCount(node) ? html`<${NodeGpus} node=${node} most=${HOLDERS_SHOWN} />` : "–") },
  { name: "Devices", kind: "number wide", cell: (node) => node.inventory?.devices?.length || "–" },
  { name: "Version", sort: "version", kind: "muted wide", cell: (node) => node.profile.version },
  { name: "Labels", kind: "text wide", cell: (node) => html`<${Labels} labels=${node.labels} most=${LABELS_SHOWN} />` },
];

/** Return the column of check boxes. */
function selection(rows, chosen, setIds) {
  const ids = chosen.map((node) => node.id);
  const box = (label, isChecked, idsIfChecked, idsIfNot) => html`<input type="checkbox" aria-label=${label} checked=${isChecked}
    onChange=${({ target }) => setIds(target.checked ? idsIfChecked : idsIfNot)} />`;
  return {
    kind: "tight",
    head: html`<span class="unseen">Select</span>${box("Select all on this page", ids.length === rows.length, rows.map((node) => node.id), [])}`,
    cell: ({ id, name }) => box(`Select ${name}`, ids.includes(id), [...ids, id], ids.filter((other) => other !== id)),
  };
}

export function NodesPage({ query: { q, state, selector, view, sort = "state" } }) {
  const nodes = useResource("cluster/nodes", {
    query: { q, state, selector, ...sorting(sort), offset: pageOffset(), limit: PAGE_ROWS },
    changed: nodesChanged,
  });
  const [ids, setIds] = useState([]);
  const { items = [], counts } = nodes.data ?? {};
  const isMap = view === "map" && items.length > 0;
  // Actions apply only to the rows that are shown.
  const chosen = items.filter((node) => !isMap && ids.includes(node.id));
  const states = STATES.filter((one) => counts?.[one] || one === state);
  const all = counts && sum(Object.values(counts));
  return html`
    <${Heading} title="Nodes" />
    ${fleet.value.ids.length > 0 && html`<${Card}><${FleetMap} height=${220} /><//>`}
    <div class="row">
      <${Search} name="q" label="Filter by name or id" />
      <${Search} name="selector" label="Label selector" placeholder="Labels, such as zone=eu" />
      <${Filters} name="state" label="State"
        choices=${[["", "All", all], ...states.map((one) => [one, html`<${State} state=${one} />`, counts?.[one]])]} />
      <div class="end"><${Filters} name="view" label="View" choices=${[["", "Table"], ["map", "What runs where"]]} /></div>
      ${chosen.length > 0 && html`<div class="row end">
        <span class="muted">${chosen.length} selected</span>
        ${nodeActions(chosen).map((action) => html`<${ActionButton} key=${action.verb} action=${action} />`)}
      </div>`}
    </div>
    <${Card}><${Loaded} resource=${nodes}>${({ total, next_offset }) => html`
      ${isMap ? html`<${NodeMap} ids=${items.map((node) => node.id)} />` : html`
        <${Table} label="Nodes" columns=${[canOperateCluster() && selection(items, chosen, setIds), ...columns(items)]} rows=${items}
          rowKey=${(node) => node.id} order=${sort}>${q || state || selector ? "No node matches these filters." : html`<${NoNodes} />`}<//>`}
      <${Pager} total=${total} next=${next_offset} />`}
    <//><//>
    <${SameInCli} text=${command("node", "ls", state && ["--state", state], selector && ["--selector", selector])} />`;
}
