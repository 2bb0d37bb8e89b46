// The cluster at a glance: what is wrong and why, then the load, what runs where, and the newest events.

import { everyProject } from "../lib/api.js";
import { counted, inState, number, sum } from "../lib/format.js";
import { fleet, lost, summary } from "../lib/live.js";
import { jobsChanged, useResource } from "../lib/resource.js";
import { link } from "../lib/route.js";
import { html } from "../lib/view.js";
import { Bar, Card, Heading, Health, Reason, Sentence, State, Tile, jobLink, nodeLink, serviceLink, toneOf } from "../parts/basics.js";
import { Chart } from "../parts/chart.js";
import { FleetMap, GpuTile } from "../parts/fleet.js";
import { LoadCharts, NodeMap, TasksChart } from "../parts/load.js";
import { Table } from "../parts/table.js";
import { EventTable, useEvents } from "./events.js";
import { quorum } from "./servers.js";

const EVENTS = 10;
const SMALL_FLEET = 100;
const NODE_TILES = 12;

function Verdict() {
  const { health } = summary.value;
  if (lost.value) return html`<${State} tone="idle">Not current<//>`;
  if (!health) return null;
  const isOk = health.verdict.health === "ok";
  if (isOk && health.findings.some(({ verdict }) => verdict.health !== "updating")) {
    return html`<${Health} health="ok" tone="warn">No alarm, but see below<//>`;
  }
  return html`<${Health} health=${health.verdict.health}>${isOk ? "All well" : undefined}<//>
    <span class="muted"><${Sentence} text=${health.verdict.reason} /></span>`;
}

function Tiles({ servers, jobs }) {
  const { status, services, mode, health } = summary.value;
  const { workers } = status;
  const parts = (counts, states) => states.map((state) => [toneOf(state), counts?.[state] ?? 0]);
  const others = (counts, states) =>
    states.filter((state) => counts?.[state]).map((state) => inState(counts[state], state)).join(", ");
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
function Charts({ isLarge }) {
  const { data: history } = useResource("dashboard/history");
  const line = (name, tone, column = name) => ({ name, tone, values: history?.[column] });
  const chart = (title, ...lines) => html`<${Chart} key=${title} title=${title} times=${history?.at_ms} isCount lines=${lines} />`;
  return html`<div class="charts">
    <${LoadCharts} history=${history} />
    <${TasksChart} history=${history} />
    ${chart("Replicas", line("ready", "ok", "replicas_ready"), { ...line("wanted", "idle", "replicas_wanted"), isLimit: true })}
    ${chart("Nodes", line("ready", "ok"), line("unreachable", "bad"))}
    ${isLarge && summary.value.status.beats_per_second != null && chart("Heartbeats", line("a second", "busy", "beats_per_second"))}
  </div>`;
}

/** What runs on the first nodes that have not left. A larger fleet also gets a square for each node. */
function Fleet() {
  const { ids, letters } = fleet.value;
  const shown = [];
  for (let index = 0; index < ids.length && shown.length < NODE_TILES; index++) if (letters[index] !== "L") shown.push(ids[index]);
  const isCut = shown.length === NODE_TILES && ids.length > NODE_TILES;
  return html`<${Card} title="What runs where" aside=${html`<a href=${link(["nodes"], { view: "map" })}>All nodes</a>`}>
    ${(isCut || !shown.length) && html`<${FleetMap} height=${ids.length > SMALL_FLEET ? 180 : 100} />`}
    ${shown.length > 0 && html`<${NodeMap} ids=${shown} />`}
  <//>`;
}

export function OverviewPage() {
  const events = useEvents({ limit: 3 * EVENTS });
  // Only a search has counts.
  const { data: jobs } = useResource("jobs", { query: { ...everyProject, sort: "name", limit: 1 }, changed: jobsChanged });
  return html`
    <${Heading} title="Overview" state=${html`<${Verdict} />`} />
    <${Tiles} servers=${quorum(summary.value)} jobs=${jobs?.counts} />
    <${Attention} />
    <${Charts} isLarge=${fleet.value.ids.length > SMALL_FLEET} />
    <${Fleet} />
    <${Card} title="Recent events" aside=${html`<a href=${link(["events"])}>All events</a>`}><${EventTable} events=${events} highlights=${EVENTS} /><//>`;
}
