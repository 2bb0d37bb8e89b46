// All services, those in trouble first.

import { everyProject } from "../lib/api.js";
import { allOption, command, number, sum } from "../lib/format.js";
import { servicesChanged, sorting, useResource } from "../lib/resource.js";
import { html } from "../lib/view.js";
import { Card, Heading, Health, Loaded, Meter, Reason, SameInCli, serviceLink } from "../parts/basics.js";
import { Filters, PAGE_ROWS, Pager, Search, Table, pageOffset } from "../parts/table.js";

const HEALTHS = ["ok", "updating", "unknown", "degraded", "failed", "down", "stopped"];

const note = (service) => html`<${Reason} of=${service} /> ${service.pending > 0 && serviceLink(service.name, { tab: "why" }, html`<u>Why?</u>`)}`;

const COLUMNS = [
  { name: "Name", sort: "name", isName: true, cell: ({ name }) => serviceLink(name) },
  { name: "Health", sort: "health", cell: (one) => html`<${Health} kind="service" health=${one.verdict.health} />` },
  { name: "Ready", sort: "ready", cell: (one) => html`<${Meter} parts=${[["ok", one.serving]]} total=${one.wanted}>${number(one.serving)} of ${number(one.wanted)}<//>` },
  { name: "Version", sort: "version", kind: "number wide", cell: ({ version }) => version },
  { name: "Kind", kind: "muted wide", cell: ({ kind }) => (kind === "per_node" ? "on each node" : kind) },
  { name: "Status", kind: "text", cell: note },
];

export function ServicesPage({ query: { q, health, sort = "health" } }) {
  const services = useResource("services", {
    query: { ...everyProject, q, health, ...sorting(sort), offset: pageOffset(), limit: PAGE_ROWS },
    changed: servicesChanged,
  });
  const counts = services.data?.counts;
  const healths = HEALTHS.filter((one) => counts?.[one] || one === health);
  const all = counts && sum(Object.values(counts));
  return html`
    <${Heading} title="Services" />
    <div class="row">
      <${Search} name="q" label="Filter by name" />
      <${Filters} name="health" label="Health"
        choices=${[["", "All", all], ...healths.map((one) => [one, html`<${Health} kind="service" health=${one} />`, counts?.[one]])]} />
    </div>
    <${Card}><${Loaded} resource=${services}>${({ items, total, next_offset }) => html`
      <${Table} label="Services" columns=${COLUMNS} rows=${items} rowKey=${({ name }) => name} order=${sort}>
        ${q || health ? "No service matches these filters." : html`No services yet. Start one with <code>zlayerd service apply -f FILE</code>.`}
      <//>
      <${Pager} total=${total} next=${next_offset} />`}
    <//><//>
    <${SameInCli} text=${command("service", "ls", allOption())} />`;
}
