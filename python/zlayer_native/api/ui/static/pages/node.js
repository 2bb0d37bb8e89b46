// One node: its state, its load, its machine, what runs on it and its events.

import { path } from "../lib/api.js";
import { bytes, command, counted, dateTime, duration, number } from "../lib/format.js";
import { jobsChanged, nodesChanged, servicesChanged, useResource } from "../lib/resource.js";
import { link, shownName } from "../lib/route.js";
import { html } from "../lib/view.js";
import { ActionButton, ofNode } from "../parts/action.js";
import { Card, Command, Facts, Heading, Loaded, Notice, SameInCli, Sentence, State, When, jobLink, serviceLink, toneOf } from "../parts/basics.js";
import { NodeGpus, NodeState, gpuCount } from "../parts/fleet.js";
import { LoadCharts, TasksChart } from "../parts/load.js";
import { PAGE_ROWS, Pager, Table, laneState, pageOffset } from "../parts/table.js";
import { EventTable, useEvents } from "./events.js";
import { nodeActions } from "./node_actions.js";
import { Labels, cpuUse, memoryUse, nodeNote, stateSince } from "./nodes.js";

const EVENTS = 15;
/** The node starts a process and a container for its checks, so they are fetched rarely. */
const CHECKS_AGE_MS = 60000;

/** A replica of a job has a `run`, and a `task` unless it is between two. */
function replicaLink({ service, slot, title, run, task }) {
  const name = ofNode(service);
  if (!run) return serviceLink(name, {}, `${shownName(name)}.${slot}`);
  return html`${jobLink(name, title, { run })}${task != null && html` <span class="muted">task ${task}</span>`}`;
}

const REPLICA_COLUMNS = [
  { name: "Name", isName: true, kind: "text", cell: replicaLink },
  { name: "State", cell: ({ state, run, task }) => html`<${State} state=${run ? laneState(state, task) : state} />` },
  { name: "Version", kind: "number wide", cell: ({ version }) => version },
  { name: "Restarts", kind: "number wide", cell: ({ restarts }) => number(restarts) },
  { name: "Detail", kind: "text", cell: ({ detail }) => detail },
  { name: "Output", kind: "tight", cell: ({ service, slot, run, task }) =>
    html`<a href=${link([run ? "jobs" : "services", ofNode(service)], run ? { run, tab: "logs", task } : { tab: "logs", slot })}>Logs</a>` },
];

const listed = (names) => names.map((name) => shownName(ofNode(name))).join(", ");

function Note({ node }) {
  const note = nodeNote(node);
  const pinned = node.draining ? (node.pinned_services ?? []) : [];
  const volumes = node.draining ? (node.volumes_in_use ?? []) : [];
  return note && html`<${Notice} tone=${node.verdict.alarm ? toneOf(node.verdict.health) : "busy"}>
    ${note}
    ${node.drain?.by && html` Started by ${node.drain.by}, <${When} ms=${node.drain.since_ms} />.`}
    ${node.state === "Suspect" && node.lease_remaining_ms != null && ` Its lease ends in ${duration(node.lease_remaining_ms)}.`}
    ${pinned.length > 0 && ` Pinned replicas ${node.drain?.keep_serving ? "hold up the drain" : "stop, and do not move"}: ${listed(pinned)}.`}
    ${volumes.length > 0 && ` Volumes hold up the drain: ${listed(volumes)}.`}
  <//>`;
}

const membership = (node) => [
  ["Id", `${node.id} (${node.role})`],
  ["In this state since", html`${dateTime(stateSince(node))} <span class="muted">(<${When} ms=${stateSince(node)} />)</span>`],
  ["Last heartbeat", node.last_beat_ago_ms != null && `${duration(node.last_beat_ago_ms)} ago`],
  ["Lease left", node.lease_remaining_ms != null && duration(node.lease_remaining_ms)],
  ["Address", node.ip ?? node.address],
  ["Enrolled", node.enrolled_ms > 0 && dateTime(node.enrolled_ms)],
  ["Certificate expires", node.certificate_not_after_ms && html`<${When} ms=${node.certificate_not_after_ms} />`],
  ["Grants", node.grants?.join(", ")],
];

const coresAndMemory = ({ cpu_millicores, memory_bytes }) => `${counted(cpu_millicores / 1000, "core")}, ${bytes(memory_bytes)}`;

const machine = ({ profile, inventory, labels, ...node }) => [
  ["System", [profile.os, profile.arch].filter(Boolean).join(" ")],
  ["Version", profile.commit ? `${profile.version}+${profile.commit}` : profile.version],
  ["Cores used", cpuUse({ ...node, profile })],
  ["Memory used", memoryUse({ ...node, profile })],
  ["GPUs reserved", gpuCount({ inventory }) > 0 && html`<${NodeGpus} node=${{ ...node, inventory }} most=${Infinity} />`],
  ["Offered", inventory ? coresAndMemory(inventory) : "This node runs no replicas"],
  ["Reserved", node.reserved && coresAndMemory(node.reserved)],
  ["Ports", inventory?.ports && `${inventory.ports.first}–${inventory.ports.last}`],
  ["Devices", inventory?.devices?.length > 0 && inventory.devices.map(({ kind, id }) => html`<span class="chip" title=${id}>${kind} ${id}</span>`)],
  ["Labels", Object.keys(labels).length > 0 && html`<${Labels} labels=${labels} />`],
];

const CHECK_COLUMNS = [
  { name: "Check", isName: true, cell: ({ name }) => name },
  { name: "Result", cell: ({ status }) => html`<${State} state=${status} tone=${status === "failed" ? "bad" : "warn"} />` },
  { name: "Detail", kind: "text", cell: ({ detail, fix }) => html`<${Sentence} text=${detail} />${fix && html`<${Command} text=${fix} />`}` },
];

function Checks({ id }) {
  const checks = useResource(path`cluster/nodes/${id}/checks`, { ageMs: CHECKS_AGE_MS });
  return html`<${Card} title="Checks"><${Loaded} resource=${checks}>${({ items, unavailable }) => html`
    <${Table} label="Checks" columns=${CHECK_COLUMNS} rows=${items.filter(({ status }) => status !== "ok")} rowKey=${({ name }) => name}>
      ${unavailable ? `The checks are not known: ${unavailable}.` : `All ${items.length} checks of this machine have passed.`}
    <//>`}
  <//><//>`;
}

function Replicas({ id }) {
  const replicas = useResource(path`dashboard/nodes/${id}/replicas`, {
    query: { offset: pageOffset(), limit: PAGE_ROWS },
    changed: (update) => servicesChanged(update) || jobsChanged(update),
  });
  return html`<${Card} title="Replicas and tasks"><${Loaded} resource=${replicas}>${({ items, total, next_offset }) => html`
    <${Table} label="Replicas" columns=${REPLICA_COLUMNS} rows=${items} rowKey=${({ service, fence, slot }) => `${service} ${slot} ${fence}`}>Nothing runs here.<//>
    <${Pager} total=${total} next=${next_offset} />`}
  <//><//>`;
}

/** Waiting tasks belong to no node, so their chart is the cluster's. */
function Charts({ id }) {
  const { data: history } = useResource(path`dashboard/nodes/${id}/history`);
  const { data: ofCluster } = useResource("dashboard/history");
  return html`<div class="charts"><${LoadCharts} history=${history} /><${TasksChart} title="Tasks in the cluster" history=${ofCluster} /></div>`;
}

function Events({ id }) {
  const events = useEvents({ project: null, node_id: id, limit: EVENTS });
  return html`<${Card} title="Events" aside=${html`<a href=${link(["events"], { node_id: id })}>All of this node</a>`}>
    <${EventTable} events=${events} hasSubject=${false} isFull />
  <//>`;
}

export function NodePage({ name: id }) {
  const resource = useResource(path`cluster/nodes/${id}`, { changed: (update) => nodesChanged(update) || servicesChanged(update) });
  const node = resource.data;
  return html`
    <${Heading} parent="Nodes" title=${node?.name ?? id} state=${node && html`<${NodeState} node=${node} />`}>
      ${node && nodeActions([node]).map((action) => html`<${ActionButton} key=${action.verb} action=${action} />`)}
    <//>
    <${Loaded} resource=${resource}>${() => html`
      <${Note} node=${node} />
      ${node.inventory && html`<${Charts} id=${id} />`}
      <${Replicas} id=${id} />
      <div class="columns">
        <${Card} title="Membership"><${Facts} facts=${membership(node)} /><//>
        <${Card} title="Machine"><${Facts} facts=${machine(node)} /><//>
      </div>
      ${node.inventory && node.connected && html`<${Checks} id=${id} />`}
      <${Events} id=${id} />
      <${SameInCli} text=${command("node", "inspect", node.name)} />`}
    <//>`;
}
