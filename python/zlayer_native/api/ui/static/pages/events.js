// The event log, newest first.

import { capital, command } from "../lib/format.js";
import { linkWith, shownName, whole } from "../lib/route.js";
import { html } from "../lib/view.js";
import { Card, Heading, SameInCli } from "../parts/basics.js";
import { EventTable, useEvents } from "../parts/events.js";
import { Filters, PAGE_ROWS, Search } from "../parts/table.js";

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
