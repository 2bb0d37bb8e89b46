// All jobs, each with its newest run.

import { everyProject } from "../lib/api.js";
import { allOption, command, duration, number, sum } from "../lib/format.js";
import { now } from "../lib/live.js";
import { jobsChanged, sorting, useResource } from "../lib/resource.js";
import { html } from "../lib/view.js";
import { Card, Heading, Health, Loaded, Meter, Reason, SameInCli, State, When, jobLink } from "../parts/basics.js";
import { Filters, PAGE_ROWS, Pager, Search, Table, pageOffset } from "../parts/table.js";

const STATES = ["running", "queued", "scheduled", "succeeded", "failed", "cancelling", "cancelled"];

export const taskParts = (run) => [["ok", run.succeeded], ["bad", run.failed], ["busy", run.running]];

export const Progress = ({ run }) => html`<${Meter} parts=${taskParts(run)} total=${run.count}>
  <span>${number(run.succeeded)} of ${number(run.count)}${run.failed > 0 && html`<span class="ink bad">, ${number(run.failed)} failed</span>`}</span>
<//>`;

/** Return how long a run has taken so far, without the waits for its retries. */
export function runTime({ started_ms, ended_ms, earlier_ms = 0 }) {
  if (!started_ms && !earlier_ms) return "–";
  const ms = earlier_ms + (started_ms ? (ended_ms ?? now()) - started_ms : 0);
  return ended_ms && ms < 2000 ? `${number(ms)} ms` : duration(ms);
}

const COLUMNS = [
  { name: "Name", sort: "name", isName: true, cell: ({ name, title }) => jobLink(name, title) },
  { name: "Owner", kind: "muted wide", cell: ({ owner }) => owner || "–" },
  { name: "Health", cell: (job) => html`<${Health} health=${job.verdict.health} />` },
  { name: "Newest run", sort: "state", cell: ({ run }) => html`<${State} state=${run?.state ?? "scheduled"} />` },
  { name: "Tasks done", cell: ({ run }) => (run ? html`<${Progress} run=${run} />` : "–") },
  { name: "Started", sort: "activity", kind: "muted wide", cell: ({ run }) => html`<${When} ms=${run?.started_ms} />` },
  { name: "Took", kind: "number muted wide", cell: ({ run }) => runTime(run ?? {}) },
  { name: "Next run", kind: "muted wide", cell: ({ next_run_ms }) => html`<${When} ms=${next_run_ms} />` },
  { name: "Status", kind: "text", cell: (job) => html`<${Reason} of=${job} />` },
];

export function JobsPage({ query: { q, state, sort = "activity" } }) {
  const jobs = useResource("jobs", {
    query: { ...everyProject, q, state, ...sorting(sort), offset: pageOffset(), limit: PAGE_ROWS },
    changed: jobsChanged,
  });
  const counts = jobs.data?.counts;
  const states = STATES.filter((one) => counts?.[one] || one === state);
  const all = counts && sum(Object.values(counts));
  return html`
    <${Heading} title="Jobs" />
    <div class="row">
      <${Search} name="q" label="Filter by name or command" />
      <${Filters} name="state" label="State"
        choices=${[["", "All", all], ...states.map((one) => [one, html`<${State} state=${one} />`, counts?.[one]])]} />
    </div>
    <${Card}><${Loaded} resource=${jobs}>${({ items, total, next_offset }) => html`
      <${Table} label="Jobs" columns=${COLUMNS} rows=${items} rowKey=${({ name }) => name} order=${sort}>
        ${q || state ? "No job matches these filters." : html`No jobs yet. Start one with <code>zlayerd job apply -f FILE</code> or <code>zlayerd run -- COMMAND</code>.`}
      <//>
      <${Pager} total=${total} next=${next_offset} />`}
    <//><//>
    <${SameInCli} text=${command("job", "ls", allOption())} />`;
}
