// What a waiting version or a run needs, with a link to each need's log.

import { path } from "../lib/api.js";
import { jobsChanged, useResource } from "../lib/resource.js";
import { html } from "../lib/view.js";
import { Card, Health, Reason, State, serviceLink, verdictOf } from "./basics.js";
import { Table } from "./table.js";

/** Each row costs a request to the leader. */
const LIVE_MAX = 10;

/** A need has a name and a number; only the response shows whether that is a job's run or a service's version. */
function Standing({ name, run }) {
  const job = useResource(path`jobs/${name}`, { query: { run: run || null, max_lanes: 0 }, changed: jobsChanged });
  const service = useResource(job.problem ? path`dashboard/services/${name}` : null, { query: { limit: 1 } }).data;
  const own = job.data?.run;
  if (own) return html`<${State} state=${own.state} /> <span class="chip">run ${own.run}</span> <${Reason} of=${own} />`;
  return service && html`<${Health} kind="service" health=${verdictOf(service).health} /> <${Reason} of=${service} />`;
}

/** `awaited` has the run or the version of each need by its name. The page of a service leads on to a job of that name. */
export function Needs({ awaited = {} }) {
  const rows = Object.entries(awaited).map(([name, run], at) => ({ name, run, at }));
  const columns = [
    { name: "Name", isName: true, kind: "tight", cell: ({ name, run }) => serviceLink(name, { run }) },
    { name: "State", kind: "text", cell: (one) => one.at < LIVE_MAX && html`<${Standing} ...${one} />` },
    { name: "Output", kind: "tight", cell: ({ name, run }) => serviceLink(name, { tab: "logs", run }, "Logs") },
  ];
  return rows.length > 0 && html`<${Card} title="Needs"><${Table} label="Needs" columns=${columns} rows=${rows} rowKey=${({ name }) => name} /><//>`;
}
