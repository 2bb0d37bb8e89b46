// What runs and what waits, in the scheduler's order; what each project holds; and past usage.

import { bytes, command, number } from "../lib/format.js";
import { now } from "../lib/live.js";
import { useResource } from "../lib/resource.js";
import { link } from "../lib/route.js";
import { html, useState } from "../lib/view.js";
import { Card, Heading, Loaded, Meter, SameInCli, Sentence, When, isGenerated, jobLink } from "../parts/basics.js";
import { Filters, PAGE_ROWS, Pager, Search, Table, pageOffset } from "../parts/table.js";

const WEEK_MS = 7 * 86400000;

const byName = ({ devices, cpu_millicores, memory_bytes }) => ({ ...devices, cpu: cpu_millicores, memory: memory_bytes });
const amount = (name, count = 0) => (name === "memory" ? bytes(count) : count / 1000);
const listed = (resources) =>
  Object.entries(byName(resources)).filter(([, count]) => count).map(([name, count]) => `${name} ${amount(name, count)}`).join(", ") || "–";

/** A meter for each resource that `most` limits. */
function InUse({ held, most }) {
  const used = byName(held);
  const limits = Object.entries(byName(most)).filter(([, count]) => count != null);
  return limits.length === 0 ? "–" : limits.map(([name, count]) => html`<div key=${name}>
    <${Meter} parts=${[["busy", used[name] ?? 0]]} total=${count}><span>${name} ${amount(name, used[name])} of ${amount(name, count)}</span><//>
  </div>`);
}

const fullName = ({ project, name }) => (project === "default" ? name : `${project}..${name}`);
const pageOf = (entry) => link([entry.run ? "jobs" : "services", fullName(entry)], { run: entry.run });
const nameOf = (entry) =>
  entry.title && isGenerated(entry.name) ? jobLink(fullName(entry), entry.title, { run: entry.run }) : html`<a href=${pageOf(entry)}>${entry.name}</a>`;

const expectedStart = ({ expected_start_ms: ms }) => (ms && ms <= now() + 2000 ? "now" : html`<${When} ms=${ms} />`);

const ENTRIES = [
  { name: "Position", kind: "number tight", cell: ({ position }) => number(position) },
  { name: "Name", isName: true, cell: nameOf },
  { name: "Project", kind: "wide", cell: ({ project }) => project },
  { name: "Owner", cell: ({ owner }) => owner || "–" },
  { name: "Priority", kind: "muted wide", cell: (one) => `${one.priority ?? "service"}${one.preemptible ? ", preemptible" : ""}` },
  { name: "Each reserves", kind: "wide", cell: ({ resources }) => listed(resources) },
  { name: "Running", kind: "number", cell: ({ running }) => number(running) },
  { name: "Waiting", kind: "number", cell: ({ waiting }) => number(waiting) },
  { name: "Submitted", kind: "muted wide", cell: ({ created_ms }) => html`<${When} ms=${created_ms} />` },
  { name: "Expected start", cell: expectedStart },
  { name: "Why", kind: "text", cell: ({ reason }) => reason && html`<${Sentence} text=${reason} />` },
];

const PROJECTS = [
  { name: "Project", isName: true, cell: ({ project }) => project },
  { name: "Weight", kind: "number", cell: ({ weight }) => number(weight) },
  { name: "Reserved", cell: ({ held }) => listed(held) },
  { name: "Quota", cell: ({ held, quota }) => html`<${InUse} held=${held} most=${quota} />` },
  { name: "Waiting for nodes", kind: "wide", cell: ({ unplaced }) => listed(unplaced) },
];

const hours = (seconds = 0) => (seconds > 0 && seconds < 360 ? "< 0.1" : number(seconds / 3600));

const USAGE = [
  { name: "Project", cell: ({ project }) => project },
  { name: "Owner", isName: true, cell: ({ owner }) => owner || "–" },
  { name: "CPU hours", kind: "number", cell: ({ cpu_seconds }) => hours(cpu_seconds) },
  { name: "Memory GiB hours", kind: "number wide", cell: ({ memory_gib_seconds }) => hours(memory_gib_seconds) },
  { name: "GPU hours", kind: "number", cell: ({ device_seconds }) => hours(device_seconds.gpu) },
];

function PastUsage() {
  const [since_ms] = useState(now() - WEEK_MS);
  const usage = useResource("accounting", { query: { since_ms } });
  return html`<${Card} title="Reserved in the last 7 days"><${Loaded} resource=${usage}>${({ items }) => html`
    <${Table} label="Usage" columns=${USAGE} rows=${items} rowKey=${({ project, owner }) => `${project} ${owner}`}>Nothing was reserved.<//>`}
  <//><//>`;
}

export function QueuePage({ query: { owner, waiting } }) {
  const end = pageOffset() + PAGE_ROWS;
  // The order changes with usage, which causes no events.
  const queue = useResource("queue", { query: { owner, waiting, offset: pageOffset(), limit: PAGE_ROWS }, ageMs: 2000 });
  return html`
    <${Heading} title="Queue" />
    <div class="row">
      <${Search} name="owner" label="Owner's exact name" />
      <${Filters} name="waiting" label="State" choices=${[["", "All"], ["true", "Waiting"]]} />
    </div>
    <${Loaded} resource=${queue}>${({ items, total, projects, held, capacity }) => html`
      <${Card} title="Running and waiting" aside=${html`<span class="muted">Reserved</span><${InUse} held=${held} most=${capacity} />`}>
        <${Table} label="Queue" columns=${ENTRIES} rows=${items} rowKey=${pageOf}>
          ${owner || waiting ? "Nothing matches these filters." : "No job runs or waits."}
        <//>
        <${Pager} total=${total} next=${end < total ? end : null} />
      <//>
      <${Card} title="Projects"><${Table} label="Projects" columns=${PROJECTS} rows=${projects} rowKey=${({ project }) => project} /><//>`}
    <//>
    <${PastUsage} />
    <${SameInCli} text=${command("queue", owner && ["--owner", owner], waiting && "--waiting")} />`;
}
