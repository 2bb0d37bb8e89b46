// The cluster at a glance: what is wrong and why, then the figures, the fleet and the newest events.

import { everyProject } from "../lib/api.js";
import { counted, number, sum } from "../lib/format.js";
import { fleet, lost, summary } from "../lib/live.js";
import { jobsChanged, useResource } from "../lib/resource.js";
import { link } from "../lib/route.js";
import { html } from "../lib/view.js";
import { Bar, Card, Heading, Health, Reason, State, Tile, jobLink, nodeLink, serviceLink, toneOf } from "../parts/basics.js";
import { Chart } from "../parts/chart.js";
import { EventTable, useEvents } from "../parts/events.js";
import { FleetMap, GpuTile } from "../parts/fleet.js";
import { Table } from "../parts/table.js";
import { quorum } from "./servers.js";

const EVENTS = 10;
/** The map of this many nodes fits beside the charts. */
const SMALL_FLEET = 100;
const NO_POINTS = [];

function Verdict() {
  const { health } = summary.value;
  if (lost.value) return html`<${State} tone="idle">Not current<//>`;
  if (!health) return null;
  const isQuiet = health.verdict.health === "ok" && !health.findings.some(({ verdict }) => verdict.health !== "updating");
  return html`<${Health} health=${health.verdict.health}>${isQuiet ? "All well" : undefined}<//>
    <span class="muted"><${Reason} of=${health} /></span>`;
}

function Tiles({ servers, jobs }) {
  const { status, services, mode, health } = summary.value;
  const { workers } = status;
  const parts = (counts, states) => states.map((state) => [toneOf(state), counts?.[state] ?? 0]);
  const others = (counts, states) =>
    states.filter((state) => counts?.[state]).map((state) => `${number(counts[state])}\u00a0${state.toLowerCase()}`).join(", ");
  const nodeStates = ["Draining", "Suspect", "Unreachable", "Left"];
  const healths = ["updating", "unknown", "degraded", "failed", "down", "stopped"];
  const short = services ? services.replicas_wanted - services.replicas_ready : 0;
  return html`<div class="tiles">
    <${Tile} title="Nodes ready" href=${link(["nodes"])} value=${workers.Ready} of=${workers.total} note=${others(workers, nodeStates)}>
      <${Bar} parts=${parts(workers, ["Ready", ...nodeStates])} />
    <//>
    <${Tile} title="Services healthy" href=${link(["services"])} value=${services?.ok} of=${services?.total} note=${others(services, healths)}>
      <${Bar} parts=${parts(services, ["ok", ...healths])} />
    <//>
    <${Tile} title="Replicas ready" href=${link(["services"])} value=${services?.replicas_ready} of=${services?.replicas_wanted}
      note=${short > 0 && `${number(short)} not ready`}>
      <${Bar} parts=${[["ok", services?.replicas_ready ?? 0], ["warn", short]]} />
    <//>
    <${Tile} title="Jobs running" href=${link(["jobs"])} value=${jobs && (jobs.running ?? 0)} of=${jobs && sum(Object.values(jobs))}
      note=${others(jobs, ["queued", "failed"])}>
      <${Bar} parts=${[...parts(jobs, ["running", "succeeded"]), ["bad", health?.alarm_counts.job ?? 0]]} total=${jobs && sum(Object.values(jobs))} />
    <//>
    ${status.gpus && html`<${GpuTile} gpus=${status.gpus} />`}
    ${mode !== "static" && html`
      <${Tile} title="Servers" href=${link(["servers"])} value=${servers.answering ?? servers.total}
        of=${servers.answering == null ? null : servers.total} note=${servers.note}>
        <${Bar} parts=${servers.answering == null ? [["idle", servers.total]] : [["ok", servers.answering], ["bad", servers.total - servers.answering]]} />
      <//>`}
  </div>`;
}

const LINKS = {
  server: ({ id, name }) => html`<a href=${link(["servers"])}>${name || `server ${id}`}</a>`,
  node: ({ id, name }) => nodeLink(id, name),
  service: ({ name, verdict }) => serviceLink(name, { tab: verdict.alarm ? "why" : null }),
  job: ({ name }) => jobLink(name),
};

const FINDING_COLUMNS = [
  { name: "Name", isName: true, kind: "tight", cell: (finding) => LINKS[finding.kind](finding) },
  { name: "Kind", kind: "tight muted wide", cell: ({ kind }) => kind },
  { name: "Health", kind: "tight", cell: ({ kind, verdict }) => html`<${Health} kind=${kind} health=${verdict.health} />` },
  { name: "Why", kind: "text", cell: (finding) => html`<${Reason} of=${finding} />` },
];

/** Problems and changes in progress. */
function Attention() {
  const { findings = [], omitted } = summary.value.health ?? {};
  if (!findings.length) return null;
  const more = Object.entries(omitted).map(([kind, count]) => html`<a href=${link([`${kind}s`])}>${counted(count, `more ${kind}`)}</a>`);
  return html`<${Card} title="Needs attention" aside=${more}>
    <${Table} label="Needs attention" columns=${FINDING_COLUMNS} rows=${findings} rowKey=${({ kind, id, name }) => `${kind} ${id ?? name}`} />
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
  // Only a search has counts.
  const { data: jobs } = useResource("jobs", { query: { ...everyProject, sort: "name", limit: 1 }, changed: jobsChanged });
  const isSmall = fleet.value.ids.length <= SMALL_FLEET;
  const map = html`<${Card} title="Fleet" aside=${html`<a href=${link(["nodes"])}>All nodes</a>`}><${FleetMap} height=${isSmall ? 100 : 180} /><//>`;
  return html`
    <${Heading} title="Overview" state=${html`<${Verdict} />`} />
    <${Tiles} servers=${quorum(summary.value)} jobs=${jobs?.counts} />
    <${Attention} />
    ${!isSmall && map}
    <${Charts}>${isSmall && map}<//>
    <${Card} title="Recent events" aside=${html`<a href=${link(["events"])}>All events</a>`}><${EventTable} events=${events} /><//>`;
}
