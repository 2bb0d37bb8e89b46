// The hosts and paths that lead to services.

import { everyProject } from "../lib/api.js";
import { allOption, command, counted } from "../lib/format.js";
import { servicesChanged, useResource } from "../lib/resource.js";
import { qualified } from "../lib/route.js";
import { html } from "../lib/view.js";
import { Card, Heading, Loaded, SameInCli, State, serviceLink } from "../parts/basics.js";
import { Pager, Search, Table, pageOf } from "../parts/table.js";

function standing({ endpoints, missing_middlewares: missing }) {
  const trouble = missing.length ? `The ingress lacks ${missing.join(", ")}` : !endpoints && "No endpoints";
  return html`<${State} tone=${trouble ? "bad" : "ok"}>${trouble || counted(endpoints, "endpoint")}<//>`;
}

const COLUMNS = [
  { name: "Route", isName: true, kind: "text", cell: ({ host, path }) => host + path },
  { name: "Service", cell: ({ project, service }) => serviceLink(qualified(project, service), { tab: "endpoints" }) },
  { name: "Port", kind: "muted wide", cell: ({ port }) => port },
  { name: "Middlewares", kind: "text wide", cell: ({ middlewares }) => middlewares.map((one) => html`<span class="chip">${one}</span>`) },
  { name: "State", cell: standing },
];

export const RouteTable = ({ rows, children }) =>
  html`<${Table} label="Routes" columns=${COLUMNS} rows=${rows} rowKey=${({ host, path, service }) => `${host}${path} ${service}`}>${children}<//>`;

export function RoutesPage({ query: { q = "" } }) {
  const routes = useResource("routes", { query: everyProject, changed: servicesChanged });
  return html`
    <${Heading} title="Routes" />
    <div class="row"><${Search} name="q" label="Filter by host or service" /></div>
    <${Card}><${Loaded} resource=${routes}>${({ items }) => {
      const { rows, ...pager } = pageOf(items.filter(({ host, path, service }) => `${host}${path} ${service}`.includes(q)));
      return html`
        <${RouteTable} rows=${rows}>${q ? "No route matches this filter." : html`No routes. A service declares one with <code>route</code>.`}<//>
        <${Pager} ...${pager} />`;
    }}<//><//>
    <${SameInCli} text=${command("route", "ls", allOption())} />`;
}
