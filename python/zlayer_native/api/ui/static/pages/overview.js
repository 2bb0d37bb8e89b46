// The cluster at a glance: what is wrong and why, then the figures, the fleet and the newest events.

import { path } from "../lib/api.js";
import { capital, counted, number, sum } from "../lib/format.js";
import { fleet, lost, summary } from "../lib/live.js";
import { jobsChanged, nodesChanged, serviceChanged, servicesChanged, useResource } from "../lib/resource.js";
import { link } from "../lib/route.js";
import { html } from "../lib/view.js";
import { Bar, Card, Heading, State, Tile, When, nodeLink, serviceLink, toneOf } from "../parts/basics.js";
import { Chart } from "../parts/chart.js";
import { EventTable, useEvents } from "../parts/events.js";
import { FleetMap, NodeState } from "../parts/fleet.js";
import { troubles } from "../parts/frame.js";
import { Table } from "../parts/table.js";
import { nodeNote, stateSince } from "./nodes.js";
import { quorum, useMembers } from "./servers.js";
import { firstCause } from "./service_why.js";
import { Health } from "./services.js";

const ROWS = 5;
const EVENTS = 10;
/** The map of this many nodes fits beside the charts. */
const SMALL_FLEET = 100;
const NO_POINTS = [];

function Verdict({ servers: { missing }, failedJobs }) {
  const { status, services } = summary.value;
  const { nodes: silent, services: unwell } = troubles(summary.value);
  const problems = [
    status.leader === null && "no leader",
    missing > 0 && `${counted(missing, "server")} not answering`,
    unwell > 0 && `${counted(unwell, "service")} in trouble`,
    failedJobs > 0 && `${counted(failedJobs, "job")} failed`,
    silent > 0 && `${counted(silent, "node")} not answering`,
  ].filter(Boolean);
  if (lost.value) return html`<${State} tone="idle">Not current<//>`;
  if (!problems.length) return services ? html`<${State} tone="ok">All well<//>` : null;
  const isBad = status.leader === null || services?.down > 0 || status.workers.Unreachable > 0;
  return problems.map((text) => html`<${State} tone=${isBad ? "bad" : "warn"}>${text}<//>`);
}

function Tiles({ servers, jobs }) {
  const { status, services, mode } = summary.value;
  const { workers } = status;
  const parts = (counts, states) => states.map((state) => [toneOf(state), counts?.[state] ?? 0]);
  const others = (counts, states) =>
    states.filter((state) => counts?.[state]).map((state) => `${number(counts[state])}\u00a0${state.toLowerCase()}`).join(", ");
  const nodeStates = ["Draining", "Suspect", "Unreachable", "Left"];
  const healths = ["updating", "degraded", "failed", "down", "stopped"];
  const short = services ? services.replicas_wanted - services.replicas_ready : 0;
  return html`<div class="tiles">
    <${Tile} title="Nodes ready" href=${link(["nodes"])} value=${workers.Ready} of=${workers.total} note=${others(workers, nodeStates)}>
      <${Bar} parts=${parts(workers, ["Ready", ...nodeStates])} />
    <//>
    <${Tile} title="Services healthy" href=${link(["services"])} value=${services?.ok} of=${services?.total} note=${others(services, healths)}>
      <${Bar} parts=${parts(services, ["ok", ...healths])} />
    <//>
    <${Tile} title="Replicas ready" href=${link(["services"])} value=${services?.replicas_ready} of=${services?.replicas_wanted}
      note=${short > 0 && `${number(short)} missing`}>
      <${Bar} parts=${[["ok", services?.replicas_ready ?? 0], ["warn", short]]} />
    <//>
    <${Tile} title="Jobs running" href=${link(["jobs"])} value=${jobs && (jobs.running ?? 0)} of=${jobs && sum(Object.values(jobs))}
      note=${others(jobs, ["queued", "failed"])}>
      <${Bar} parts=${parts(jobs, ["running", "succeeded", "failed", "queued", "scheduled", "cancelling", "cancelled"])} />
    <//>
    ${mode !== "static" && html`
      <${Tile} title="Servers" href=${link(["servers"])} value=${servers.answering ?? servers.total}
        of=${servers.answering == null ? null : servers.total} note=${servers.note}>
        <${Bar} parts=${[[status.leader === null ? "idle" : "ok", servers.total - servers.missing], ["bad", servers.missing]]} />
      <//>`}
  </div>`;
}

function Cause({ service }) {
  const { name } = service;
  const { data } = useResource(path`dashboard/services/${name}`, { query: { limit: 20 }, changed: serviceChanged(name) });
  const { ready, wanted } = data ?? service;
  return `${number(ready)} of ${number(wanted)} ready. ${(data && firstCause(data)) ?? ""}`;
}

/** The services, nodes and jobs that are not as they should be, or are changing; nothing if there are none. */
function Attention({ jobs }) {
  const { status: { workers }, services: counts } = summary.value;
  const serviceCount = troubles(summary.value).services + (counts?.updating ?? 0);
  const nodeCount = workers.Suspect + workers.Unreachable + workers.Draining;
  const services = useResource(serviceCount ? "dashboard/services" : null, {
    query: { health: ["down", "failed", "degraded", "updating"], sort: "health", limit: ROWS },
    changed: servicesChanged,
  });
  const nodes = useResource(nodeCount ? "dashboard/nodes" : null, {
    query: { state: ["Unreachable", "Suspect", "Draining"], sort: "state", limit: ROWS },
    changed: nodesChanged,
  });
  const rows = [
    ...(services.data?.items ?? []).map((service) => ({
      key: `service ${service.name}`,
      name: serviceLink(service.name, { tab: service.pending ? "why" : null }),
      state: html`<${Health} health=${service.health} />`,
      why: html`<${Cause} service=${service} />`,
    })),
    ...(nodes.data?.items ?? []).map((node) => ({
      key: `node ${node.id}`,
      name: nodeLink(node.id, node.name),
      state: html`<${NodeState} node=${node} />`,
      why: html`${nodeNote(node)} <span class="muted"><${When} ms=${stateSince(node)} /></span>`,
    })),
    ...(jobs?.items ?? []).map(({ name, run }) => ({
      key: `job ${name}`,
      name: html`<a href=${link(["jobs", name])}>${name}</a>`,
      state: html`<${State} state="failed">Run failed<//>`,
      why: html`${run.message ? capital(run.message) : `${number(run.failed)} of ${counted(run.count, "task")} failed`}.
        ${" "}<span class="muted"><${When} ms=${run.ended_ms} /></span>`,
    })),
  ];
  if (!rows.length) return null;
  const columns = [
    { name: "Name", isName: true, kind: "tight", cell: (row) => row.name },
    { name: "State", kind: "tight", cell: (row) => row.state },
    { name: "Why", kind: "text", cell: (row) => row.why },
  ];
  const more = html`
    ${serviceCount > ROWS && html`<a href=${link(["services"])}>${counted(serviceCount - ROWS, "more service")}</a>`}
    ${nodeCount > ROWS && html`<a href=${link(["nodes"])}>${counted(nodeCount - ROWS, "more node")}</a>`}
    ${jobs?.total > ROWS && html`<a href=${link(["jobs"], { state: "failed" })}>${counted(jobs.total - ROWS, "more job")}</a>`}`;
  return html`<${Card} title="Needs attention" aside=${more}>
    <${Table} label="Needs attention" columns=${columns} rows=${rows} rowKey=${(row) => row.key} />
  <//>`;
}

/** Only the leader counts heartbeats, and only a large fleet comes near their limit. */
function Charts({ children }) {
  const { data } = useResource("dashboard/history");
  const series = (name) => ({ times: data?.at_ms ?? NO_POINTS, values: data?.[name] ?? NO_POINTS });
  const hasBeats = summary.value.status.beats_per_second != null && fleet.value.ids.length > SMALL_FLEET;
  return html`<div class="columns charts">
    ${children}
    <${Chart} title="Nodes ready" tone="ok" isCount ...${series("ready")} />
    <${Chart} title="Replicas ready" tone="ok" isCount ...${series("replicas_ready")} />
    ${hasBeats
      ? html`<${Chart} key="beats" title="Heartbeats a second" ...${series("beats_per_second")} />`
      : html`<${Chart} key="lost" title="Nodes unreachable" tone="bad" isCount ...${series("unreachable")} />`}
  </div>`;
}

export function OverviewPage() {
  const events = useEvents({ limit: EVENTS });
  // Only the leader knows which servers answer, and then its summary says so.
  const members = useMembers(summary.value.status.role !== "leader");
  const servers = quorum(summary.value, members.data?.items);
  const { data: jobs } = useResource("dashboard/jobs", { query: { state: "failed", limit: ROWS }, changed: jobsChanged });
  const isSmall = fleet.value.ids.length <= SMALL_FLEET;
  const map = html`<${Card} title="Fleet" aside=${html`<a href=${link(["nodes"])}>All nodes</a>`}><${FleetMap} height=${isSmall ? 100 : 180} /><//>`;
  return html`
    <${Heading} title="Overview" state=${html`<${Verdict} servers=${servers} failedJobs=${jobs?.total} />`} />
    <${Tiles} servers=${servers} jobs=${jobs?.counts} />
    <${Attention} jobs=${jobs} />
    ${!isSmall && map}
    <${Charts}>${isSmall && map}<//>
    <${Card} title="Recent events" aside=${html`<a href=${link(["events"])}>All events</a>`}><${EventTable} events=${events} /><//>`;
}
