// The event log, newest first: its page, and the table that other pages show.

import { capital, command, dateTime, words } from "../lib/format.js";
import { useResource } from "../lib/resource.js";
import { linkWith, shownName, whole } from "../lib/route.js";
import { html } from "../lib/view.js";
import { Card, Heading, Loaded, SameInCli, State, When, isGenerated, jobLink, nodeLink, serviceLink } from "../parts/basics.js";
import { Filters, PAGE_ROWS, Search, Table } from "../parts/table.js";

const CLASSES = ["liveness", "services", "membership", "audit"];

export function EventsPage({ query }) {
  const { q, kind, node_id, service } = query;
  const before = whole(query.before);
  const events = useEvents({ q, kind, node_id, service, class: query.class, before, limit: PAGE_ROWS });
  const older = events.data?.next_before;
  const narrowed = [["node_id", "Node"], ["service", "Service"], ["kind", "Type"]].filter(([key]) => query[key]);
  const isFiltered = q || query.class || narrowed.length > 0;
  return html`
    <${Heading} title="Events" />
    <div class="row">
      <${Search} name="q" label="Filter by name, detail or actor" placeholder="Filter by text" />
      <${Filters} name="class" label="Class" choices=${[["", "All"], ...CLASSES.map((name) => [name, capital(name)])]} />
      <div class="filters row">${narrowed.map(([key, name]) => html`
        <a href=${linkWith({ [key]: null, before: null })} aria-current="true" title="Remove this filter">${name} ${key === "service" ? shownName(query[key]) : query[key]} ×</a>`)}
      </div>
    </div>
    <${Card}>
      <${EventTable} events=${events} isFull>${isFiltered ? "No event matches these filters." : "Nothing has happened yet."}<//>
      ${(before != null || older != null) && html`<div class="pager row">
        <span class="end" />
        ${before != null && html`<a href=${linkWith({ before: null })}>Newest</a>`}
        ${older != null && html`<a href=${linkWith({ before: older })}>Older</a>`}
      </div>`}
    <//>
    <${SameInCli} text=${command("events", "--follow", query.class && ["--class", query.class], kind && ["--type", kind], node_id && ["--node", node_id])} />`;
}

/** Return the resource of the events that match `query`, newest first. */
export function useEvents(query) {
  const matches = (event) =>
    ["service", "node_id", "class"].every((key) => !query[key] || String(event[key]) === String(query[key]));
  const changed = (update) => !query.before && (update.events_skipped > 0 || update.events.some(matches));
  return useResource("dashboard/events", { query, changed });
}

/** `sbatch` stores a job's files as secrets with such names. */
const isJobFile = ({ kind, detail }) => kind.startsWith("secret_") && /^([a-z0-9-]+\.\.)?job-[0-9a-f]{32}\b/.test(detail);

/** The log records changes of jobs under the kinds of services and secrets. `jobs` are the names that belong to jobs. */
function label(event, jobs = []) {
  if (isJobFile(event)) return event.kind === "secret_changed" ? "Job file stored" : "Job file removed";
  const isOfJob = event.kind.startsWith("service_") && (jobs.includes(event.service) || isGenerated(event.service));
  return isOfJob ? words(event.kind).replace("service", "Job") : undefined;
}

function subject(event) {
  if (event.kind.startsWith("run_")) return jobLink(event.service);
  if (event.service) return serviceLink(event.service);
  const isGone = event.kind === "removed" || /^(client|server)_/.test(event.kind);
  return event.node_id && !isGone ? nodeLink(event.node_id, event.node_name) : event.node_name;
}

function detail({ kind, reason, detail, text: shown = detail, folded }) {
  const isNews = reason && ["suspect", "unreachable"].includes(kind) && !detail.startsWith(reason);
  const text = [isNews && words(reason), shown].filter(Boolean).join(": ");
  return folded ? `${text} (and ${folded} more changes)` : text;
}

/** `isFull` adds the exact time and the actor. `highlights` shows only that many events, and none about the files of jobs. */
export function EventTable({ events, hasSubject = true, isFull = false, highlights, children = "Nothing has happened yet." }) {
  const columns = [
    isFull && { name: "Time", kind: "tight muted wide", cell: (event) => dateTime(event.at_ms) },
    { name: "When", kind: "tight muted", cell: (event) => html`<${When} ms=${event.at_ms} />` },
    { name: "Event", kind: "tight", cell: (event) => html`<${State} state=${event.kind}>${label(event, events.data.jobs)}<//>` },
    hasSubject && { name: "Of", kind: "tight", cell: subject },
    { name: "Detail", kind: "text", cell: detail },
    isFull && { name: "By", kind: "tight muted wide", cell: (event) => event.actor },
  ];
  return html`<${Loaded} resource=${events}>${({ items }) => html`
    <${Table} label="Events" columns=${columns} rows=${highlights ? items.filter((event) => !isJobFile(event)).slice(0, highlights) : items}
      rowKey=${(event) => event.revision}>${children}<//>`}
  <//>`;
}
